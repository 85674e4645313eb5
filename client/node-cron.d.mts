export * from './dist/node-cron/index.js';
