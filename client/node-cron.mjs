/** The same code for ES modules. */
export * from './dist/node-cron/index.js';
