/** What every SDK has, but a client that `scripts/check-client` checks may lack. */
export const LOCK_CAPABILITIES = {
  terms: 'several names in one lock, a namespace, a value, and a minimum and maximum hold',
  shared: 'read locks',
  permits: 'semaphores, also with weights and a changing limit',
  holders: 'the command holders',
  revocation: 'the event revoked',
  causes: 'the cause of a loss, in the field how',
  campaign: 'leader election',
  contend: 'the command contend, with hundreds of waiters in one process',
} as const;

export type LockCapability = keyof typeof LOCK_CAPABILITIES;

/**
 * What only some clients have. Every SDK schedules jobs whose ticks are recorded. `unrecordedTicks` include tick locks
 * and the tolerance, and `runScheduled` is the public call for a single tick.
 */
export type Capability =
  LockCapability | ('session' | 'unrecordedTicks' | 'runScheduled' | 'once' | 'partitions' | 'preferFirst');

/** How to start a client's worker. */
export interface WorkerProgram {
  /** The job is appended as the last argument. */
  readonly command: readonly [string, ...string[]];
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly transport: 'grpc' | 'http';
  readonly lacks: readonly Capability[];
}
