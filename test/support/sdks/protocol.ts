// The messages between the conformance suite and its workers. test/e2e/sdks/README.md describes them.

/** What a worker does. Times are in seconds. */
export interface Job {
  readonly command?: 'hold' | 'outstay' | 'campaign' | 'steps' | 'holders' | 'contend' | 'partitions';
  readonly names?: readonly string[];
  readonly name?: string;
  readonly namespace?: string;
  readonly shared?: boolean;
  readonly permits?: number;
  readonly weight?: number;
  readonly resizable?: boolean;
  readonly value?: string;
  readonly ttl?: number;
  readonly keptTtl?: number;
  readonly wait?: number;
  readonly maxHold?: number;
  readonly holdLeast?: number;
  readonly tasks?: number;
  readonly rounds?: number;
  readonly file?: string;
  readonly partitions?: number;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
  readonly fromEnv?: boolean;
  readonly preferFirst?: boolean;
  readonly lingers?: boolean;
  readonly declares?: boolean;
}

/** A worker's argument. */
export type FullJob = Job &
  Required<Pick<Job, 'command' | 'names' | 'name' | 'ttl' | 'wait'>> & {
    readonly sdk: string;
    readonly servers: readonly string[];
  };

/** A line of a worker's input. */
export type Step = { readonly escapes?: boolean } & (
  | WriteStep
  | { readonly step: 'lock'; readonly name: string }
  | { readonly step: 'close'; readonly grace: number }
  | { readonly step: 'release' }
  | TickStep
  | OnceStep
);

export interface WriteStep {
  readonly step: 'write';
  readonly database: string;
  /** Writes for the sender of this sequencer, which must hold `name`, instead of under the worker's lease. */
  readonly sequencer?: string;
  readonly isSemaphore?: boolean;
  readonly name?: string;
  readonly namespace?: string;
}

export interface TickStep {
  readonly step: 'tick';
  readonly name: string;
  readonly at?: number;
  readonly every?: number;
  readonly tolerance: number;
  readonly ttl?: number;
  readonly within?: number;
  readonly since?: number;
  readonly ifUnknown?: 'retry';
  readonly work?: 'fail' | 'hang';
}

/** A step that the worker does not wait for. */
export type BackgroundStep =
  | RunStep
  | ScheduleStep
  | { readonly step: 'act'; readonly name: string; readonly act: Act }
  | { readonly step: 'end'; readonly name: string };

export interface RunStep {
  readonly step: 'run';
  readonly name: string;
  readonly server: string;
  readonly at: number;
  readonly within: number;
  readonly ttl: number;
  readonly grace: number;
  readonly maxHold?: number;
  readonly ifUnknown?: 'retry';
  readonly nestjs?: boolean;
}

export interface ScheduleStep {
  readonly step: 'schedule';
  readonly name: string;
  readonly server?: string;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly every?: number;
  readonly tolerance?: number;
  readonly ttl?: number;
  readonly maxHold?: number;
  readonly within?: number;
  readonly since?: number;
  readonly ifUnknown?: 'retry';
  readonly omitsCatchUp?: boolean;
  readonly grace?: number;
  readonly work?: 'fail' | 'acts';
  readonly lasts?: number;
}

export type Act = 'return' | 'throw' | 'close' | 'leave' | 'cancel' | 'await-revocation' | 'await-loss' | 'await-stop';

export interface OnceStep {
  readonly step: 'once';
  readonly key: string;
  readonly fingerprint?: unknown;
  readonly work?: 'final' | 'nothing-done' | 'fail';
  readonly result?: unknown;
  readonly id?: string;
  readonly ifUnknown?: 'retry' | 'done';
  readonly wait?: number;
}

export type Outcome =
  | ('ok' | 'held' | 'lost' | 'unavailable' | 'refused' | 'cancelled' | 'closed')
  | ('ran' | 'claimed' | 'overlap' | 'late')
  | ('final' | 'nothing-done' | 'failed' | 'in-progress' | 'reused' | 'unknown' | 'missing');

/** A line of a worker's output. Each kind has only some of the fields. */
export interface WorkerEvent {
  readonly event:
    | 'held'
    | 'revoked'
    | 'stopped'
    | 'lost'
    | 'started'
    | 'holders'
    | 'owned'
    | 'freed'
    | 'acted'
    | 'error'
    | 'closed'
    | 'done'
    | 'ended';
  readonly name: string;
  readonly token: string;
  readonly leaseId: string;
  readonly sequencer: string;
  readonly slots: readonly number[];
  readonly trustedAt: number;
  readonly validUntil: number;
  readonly at: number;
  readonly holders: readonly unknown[];
  readonly partition: string;
  readonly outcome: Outcome;
  readonly message: string;
  readonly how: string;
  readonly result: unknown;
  readonly id: string;
  readonly replayed: boolean;
}
