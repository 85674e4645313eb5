export * from './dist/grpc/index.js';
