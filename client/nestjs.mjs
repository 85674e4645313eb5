/** The same code for ES modules. */
export * from './dist/nestjs/index.js';
