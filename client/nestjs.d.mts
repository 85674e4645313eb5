export * from './dist/nestjs/index.js';
