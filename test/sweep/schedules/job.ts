import type { SimProcess } from '#support/sim-process.js';
import type { Client } from '../../../client/src/client.js';
import { HoldfastError } from '../../../client/src/errors.js';
import { tickKey } from '../../../client/src/jobs/tick-key.js';
import type { Lease } from '../../../client/src/locks/lease.js';
import { leaseName } from '../../../client/src/once/once.js';
import { type ResourceKey, resourceKey } from '../../../server/src/core/names.js';
import type { Route } from './client.js';
import type { Oracle } from './oracle.js';
import { RECOVERY_MS } from './payment.js';
import type { Run } from './run.js';
import { revoke, type Servers } from './servers.js';

/**
 * What a replica's function does. With `cancel`, it throws after its call was cancelled, and so has no outcome. With
 * `linger`, it returns after two TTLs, even if it has lost its lease.
 */
export type Task = 'return' | 'throw' | 'cancel' | 'linger';

/** The job has the name that the event `revoke` concerns. */
const JOB = 'a';
const RUN_LOCK = resourceKey('default', JOB);
const WORK_MS = 50;
const TOLERANCE_MS = 500;
/** Exceeds the tolerance, so that a rival waits for the run lock at once, and not first for the tick lock. */
const LATE_MS = 1_000;
/** Outlasts every fault. */
const WINDOW_MS = 120_000;
const THROWN = new Error('the report failed');
/** The events that close a replica, and their grace periods. */
const CLOSES = { close: 0, drain: 2_000 };

/**
 * How a replica can differ. `retry` repeats a run whose outcome is unknown. `timely` comes within the tolerance, so the
 * replicas ask for the tick lock. `short` has a window that ends before a slow message arrives.
 */
export type JobTrait = 'retry' | 'timely' | 'short';

/** One start of the job's function. */
interface Start {
  readonly who: string;
  readonly atMs: number;
  /** Follows the table of outcomes in client/src/jobs/README.md. */
  state: 'running' | 'interrupted' | 'finished';
}

/**
 * One owed tick of a job. Checks that its function starts only under the run lock and within the window, and again only
 * with `retry` after an unknown outcome (S7), that callers are told the truth, and that the record matches the runs.
 */
export class Job {
  readonly #clock: SimProcess;
  #atMs: number | undefined;
  #latest: Start | undefined;
  /** Whether a caller has been told that the tick is finished. */
  #isReported = false;
  /** `revoke --now` frees a lock before its holder can know. */
  #isRunLockForced = false;
  /** The replicas that have closed without a grace period, or while a fault could use it up. */
  readonly #cutShort = new Set<string>();

  constructor(
    private readonly run: Run,
    private readonly oracle: Oracle,
    private readonly servers: Servers,
  ) {
    this.#clock = run.newProcess('job');
  }

  /** Plays a replica that calls for the tick once. Its process exits as soon as a close has returned. */
  async replica(client: Client, route: Route, task: Task, trait?: JobTrait): Promise<void> {
    const { run } = this;
    for (const [event, finishWithinMs] of Object.entries(CLOSES)) {
      run.events.set(`${event}-${client.name}`, async () => {
        if (finishWithinMs === 0 || run.schedule.size > 1) this.#cutShort.add(client.name);
        await client.close({ finishWithinMs });
        route.cut();
      });
    }
    run.events.set('revoke-run', () => this.#revokeNow(RUN_LOCK));
    run.events.set('revoke-key', () =>
      this.#revokeNow(resourceKey('default', leaseName(tickKey(JOB, this.#atMs ?? 0)))),
    );
    const answer = await this.#call(client, task, trait);
    if (client.closing.aborted || trait === 'short' || ['ran', 'threw', 'claimed'].includes(answer)) return;
    const isUnknown = answer === 'OUTCOME_UNKNOWN' || answer === 'LEASE_LOST';
    if (!isUnknown) run.fail(`tick given up: ${client.name} got ${answer} within the window`);
    else if (trait === 'retry' && this.#latest?.who === client.name) run.fail(`tick not retried: got ${answer}`);
  }

  #revokeNow(lock: ResourceKey): Promise<void> {
    this.#isRunLockForced ||= lock === RUN_LOCK;
    this.run.losses.allow(this.run.ttlMs);
    return revoke(this.servers.at(1), lock, { now: true });
  }

  /** Returns `ran`, `threw`, the reason of a skip or the code of an error. */
  async #call(client: Client, task: Task, trait?: JobTrait): Promise<string> {
    const { run } = this;
    this.#atMs ??= Math.floor(this.#clock.wallMs()) - (trait === 'timely' ? 0 : LATE_MS);
    const atMs = this.#atMs;
    const withinMs = trait === 'short' ? LATE_MS + TOLERANCE_MS : WINDOW_MS;
    const catchUp = { withinMs, since: new Date(0), ifUnknown: trait === 'retry' ? 'retry' : 'fail' } as const;
    const cancellation = new AbortController();
    const options = { toleranceMs: TOLERANCE_MS, catchUp, signal: cancellation.signal };
    const { closing } = client;
    let own: Start | undefined;
    const work = async (lease: Lease): Promise<void> => {
      if (this.#clock.wallMs() >= atMs + withinMs) run.fail(`run after the window: ${client.name}`);
      const start = this.#start(client.name, lease, trait === 'retry');
      own = start;
      run.choose(`${client.name} works: ${task}`);
      await run.sleep(task === 'linger' ? 2 * run.ttlMs : WORK_MS);
      if (task === 'cancel') cancellation.abort();
      const throws = task === 'throw' || task === 'cancel';
      // Reading `closing.aborted` or `revoked` would count as seeing the stop, which interrupts even a run that returns.
      const isDisturbed = throws && (cancellation.signal.aborted || closing.reason !== undefined || lease.revoked);
      start.state = lease.isLive && !isDisturbed ? 'finished' : 'interrupted';
      if (throws) throw THROWN;
    };
    const answer = await client.runTick(JOB, atMs, Infinity, options, work).then(
      (outcome) => (outcome.ran ? 'ran' : outcome.reason),
      (error: unknown) => {
        if (error === THROWN) return 'threw';
        if (error instanceof HoldfastError && error.code !== 'INVALID_ARGUMENT') return error.code;
        throw error;
      },
    );
    run.note(`${client.name} gets ${answer}`);
    if (answer === 'ran' && (own === undefined || own !== this.#latest))
      run.fail(`wrong answer: ${client.name} got ran, but the latest run is not its own`);
    const concerned = own ?? this.#latest;
    if (answer === 'OUTCOME_UNKNOWN' && concerned !== undefined && !this.#mayBeUnknown(concerned))
      run.fail(`outcome not recorded: ${client.name} got ${answer}`);
    // After its window, a call also skips a tick that another is still running.
    if (answer === 'ran' || (answer === 'claimed' && this.#clock.wallMs() < atMs + withinMs)) {
      if (this.#latest?.state !== 'finished')
        run.fail(`tick lost: ${client.name} got ${answer} without a finished run`);
      this.#isReported = true;
    }
    return answer;
  }

  #start(who: string, lease: Lease, mayRetry: boolean): Start {
    const { run } = this;
    const earlier = this.#latest;
    if (lease.remainingMs() <= 0) run.fail(`run without a lease: ${who}`);
    if (earlier !== undefined && (!mayRetry || this.#isReported || !this.#mayBeUnknown(earlier)))
      run.fail(`tick ran twice: ${earlier.who} and ${who}`);
    if (earlier?.who === who && earlier.state === 'running') run.fail(`two runs at once: ${who}`);
    const remainingMs = (): number => (this.#isRunLockForced ? 0 : lease.remainingMs());
    this.oracle.add({ who, resources: [RUN_LOCK], token: lease.token, isShared: false, remainingMs });
    this.#latest = { who, atMs: run.world.nowMs, state: 'running' };
    return this.#latest;
  }

  /** A finished run can lack its record only if its client may have lost the key's lease or closed too early. */
  #mayBeUnknown({ atMs, state, who }: Start): boolean {
    return state !== 'finished' || this.#cutShort.has(who) || this.run.losses.appliesSince(atMs);
  }

  /** Lets a new replica without `retry` call for the tick, after the faults have ended. */
  async checkRecord(connect: () => Promise<Client>): Promise<void> {
    const { run } = this;
    run.isArmed = false;
    await run.sleep(Math.max(0, run.disturbedMs - run.world.nowMs) + RECOVERY_MS);
    const latest = this.#latest;
    const answer = await this.#call(await connect(), 'return');
    if (latest === undefined) {
      if (answer !== 'ran') run.fail(`tick stranded: its function never began, and a new replica got ${answer}`);
    } else if (latest.state !== 'finished') {
      if (answer !== 'OUTCOME_UNKNOWN') run.fail(`unknown outcome not reported: a new replica got ${answer}`);
    } else if (answer !== 'claimed' && !this.#cutShort.has(latest.who))
      run.fail(`outcome not recorded: a new replica got ${answer}`);
  }
}
