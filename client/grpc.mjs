/** The same code for ES modules. */
export * from './dist/grpc/index.js';
