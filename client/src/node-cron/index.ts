/**
 * Runs each tick of node-cron's `distributed` tasks on one replica: `cron.setRunCoordinator(runCoordinator(client))`.
 *
 * @module @holdfast/client/node-cron
 */
export { type CronTaskContext, type HoldfastRunCoordinator, runCoordinator } from './run-coordinator.js';
