/**
 * A NestJS module that provides the `Client`, and decorators that run methods under a lease.
 *
 * @module @holdfast/client/nestjs
 */
export { currentLease, Locked, Scheduled, type ScheduledOptions } from './decorators.js';
export { HoldfastModule, type HoldfastModuleAsyncOptions, type HoldfastModuleOptions } from './module.js';
