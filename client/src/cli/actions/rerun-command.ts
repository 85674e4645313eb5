import { type Client, HoldfastError, type Lease } from '../../index.js';
import { withPermissionLine } from '../../jobs/permission-lines.js';
import type { CatchUp } from '../../jobs/schedule-options.js';
import { tickKey } from '../../jobs/tick-key.js';
import { leaseName } from '../../once/once.js';
import { OutageWait } from '../../once/outage-wait.js';
import { outcomeWait } from '../../once/outcome-wait.js';
import type { IntentAttempt } from '../../once/records.js';
import { RETRY_FOR_MS, type ServerRecords } from '../../once/server-records.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { ServerIntent } from '../../transport/intent-calls.js';
import type { ChildOptions, Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import type { LeaseOptions } from '../args/lease-flags.js';
import { beginRerun } from '../calls/job-listing.js';
import { durationText } from '../duration.js';
import { NoServerError } from '../errors.js';
import { EXIT } from '../exit-codes.js';
import { firstServer } from '../first-server.js';
import { isUnstarted } from '../run/held-command.js';
import { Interruption } from '../run/interruption.js';
import { connectInterruptibly, trapSignals } from '../run/run-command.js';
import type { SignalTrap } from '../run/signal-trap.js';
import { runForTick } from './tick-process.js';

interface RerunOptions extends ServerOptions, ChildOptions, LeaseOptions, Pick<CatchUp, 'ifUnknown'> {
  readonly name: string;
  readonly rerunMs: number;
}

const clock = new SystemClock();
const AGAIN = 'check what the run has done, then rerun it with --if-unknown retry';

/** Runs `holdfast tick --rerun`: the command for one past tick, whose record it replaces. Returns the exit code. */
export async function rerunCommand(options: RerunOptions, io: Io): Promise<number> {
  const signals = trapSignals(io.logger);
  const { client } = await connectInterruptibly({ ...options, waitMs: 0 }, signals, io.logger);
  const call = new Rerun(client, client.serverRecords as ServerRecords, options, signals, io);
  try {
    return await call.interruption.race(call.run());
  } catch (error) {
    throw withPermissionLine(error, options.namespace ?? 'default', options.name);
  } finally {
    // The close releases both locks, after the outcome has been recorded.
    await call.interruption.race(client.close()).catch(() => undefined);
  }
}

class Rerun {
  readonly interruption: Interruption;
  #hasStarted = false;

  constructor(
    private readonly client: Client,
    private readonly records: ServerRecords,
    private readonly options: RerunOptions,
    private readonly signals: SignalTrap,
    private readonly io: Io,
  ) {
    this.interruption = new Interruption(signals, () => this.#hasStarted);
  }

  async run(): Promise<number> {
    const { maxHoldMs, name, namespace = 'default', rerunMs } = this.options;
    const id = { namespace, key: tickKey(name, rerunMs) };
    const lease = await this.#acquire(name, maxHoldMs);
    const keyLease = await this.#acquire(leaseName(id.key));
    const attempt = { ...id, attemptId: keyLease.id, token: keyLease.token };
    const { intent: found } = await this.records.lookUp(id);
    const { clientName, state } = await this.#begin(attempt);
    if (state === 'done') return this.#report('replayed', `was done by ${clientName}, and does not run again`, 0);
    if (state !== 'new') return this.#report('unknown', `has an unknown outcome; ${AGAIN}`, EXIT.outcomeUnknown.code);
    const wait = (): OutageWait => outcomeWait({ clock }, keyLease);
    try {
      this.interruption.abort.signal.throwIfAborted();
      this.#hasStarted = true;
      const { code, kind } = await runForTick(lease, rerunMs, this.options, this.signals, this.io);
      if (kind === 'stopped' || (code !== 0 && lease.revoked))
        return this.#report('unknown', `was stopped; ${AGAIN}`, code);
      if (kind === 'notStarted') await this.#restore(attempt, found);
      else if (!(await this.#record(attempt, code, wait())))
        return this.#report('unknown', `has run, but was not recorded; ${AGAIN}`, code || EXIT.outcomeUnknown.code);
      return code;
    } catch (error) {
      if (!this.#hasStarted || isUnstarted(error)) await this.#restore(attempt, found);
      throw error;
    }
  }

  async #acquire(name: string, maxHoldMs?: number): Promise<Lease> {
    const { ttlMs, waitMs } = this.options;
    const terms = { ttlMs, maxHoldMs, signal: this.interruption.abort.signal };
    const lease = await this.client.acquire(name, { ...terms, waitMs: 0 }).catch((error: unknown) => {
      if (waitMs === 0 || !(error instanceof HoldfastError && error.retryable)) throw error;
      this.io.logger.log('waiting', `${error.message}; waiting up to ${durationText(waitMs)}`, { resource: name });
      return this.client.acquire(name, { ...terms, waitMs });
    });
    lease.ignoreLoss();
    return lease;
  }

  async #begin({ attemptId: leaseId, ...rest }: IntentAttempt): Promise<ServerIntent> {
    const { client, interruption, options } = this;
    const request = { attempt: { ...rest, leaseId }, clientName: client.name, takeOver: options.ifUnknown === 'retry' };
    const ask = (): Promise<ServerIntent> =>
      firstServer(options, (server) => beginRerun(server, request, clock.wallMs() + options.connectTimeoutMs));
    const isTransient = (error: unknown): boolean =>
      error instanceof NoServerError || (error instanceof HoldfastError && error.code === 'LEASE_LOST');
    return await new OutageWait(clock, RETRY_FOR_MS, interruption.abort.signal).retry(ask, isTransient);
  }

  #record(attempt: IntentAttempt, code: number, wait: OutageWait): Promise<boolean> {
    const failure = { message: `the command exited with ${code}`, json: undefined };
    const { records } = this;
    const write =
      code === 0 ? records.complete(attempt, { json: undefined }, wait) : records.fail(attempt, failure, wait);
    return write.catch(() => false);
  }

  /** After a command that did not start, a failed tick stays failed, a missed one missed, and an unknown one unknown. */
  async #restore(attempt: IntentAttempt, found: ServerIntent | undefined): Promise<void> {
    if (found === undefined || found.state === 'failed')
      await this.records.fail(attempt, found?.failure).catch(() => false);
  }

  #report(event: string, text: string, code: number): number {
    const { name, rerunMs } = this.options;
    const at = new Date(rerunMs).toISOString();
    this.io.logger.log(event, `the tick of ${name} at ${at} ${text}`, { resource: name, at });
    return code;
  }
}
