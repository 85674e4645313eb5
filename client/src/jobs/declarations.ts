import type { DeclareJobRequest } from '@holdfast/protocol';
import { whenAborted } from '../runtime/abort-watch.js';
import type { Clock, Random, Timer } from '../session/ports.js';
import type { CatchUp, RecurringOptions } from './schedule-options.js';

const DAY_MS = 86_400_000;
/** A failed declaration is repeated after one to two times this. */
const RETRY_MS = 120_000;
/** A server stores one declaration at a time, so a fleet that starts has to queue. */
const TIMEOUT_MS = 30_000;

/** A job's schedule and start date. @internal */
export type DeclaredJob = Pick<RecurringOptions, 'cron' | 'timeZone' | 'everyMs'> & Pick<CatchUp, 'since'>;

/** Makes one try, and resolves to whether a server has accepted it; `undefined` if there is no server to ask. */
type Send = (deadline: number, request: DeclareJobRequest, signal: AbortSignal) => Promise<boolean> | undefined;

/**
 * Tells the servers the schedules of a client's jobs, so that they notice a job that has stopped. Nothing waits for a
 * declaration, and its failure has no effect but a later try.
 *
 * @internal
 */
export class Declarations {
  /** Each call follows the previous one, so that many jobs cannot crowd out the calls of their ticks. */
  #latest: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly ports: { readonly clock: Clock; readonly random: Random },
    private readonly namespace: string,
    private readonly closing: AbortSignal,
    private readonly send: Send,
  ) {}

  /**
   * Declares a job now and then daily, until the client closes or the returned function is called. `startedForMs` is the
   * tick for which a scheduler has started this process.
   */
  keep(name: string, { cron = '', everyMs = 0, since, timeZone = '' }: DeclaredJob, startedForMs = 0): () => void {
    if (this.closing.aborted) return () => undefined;
    const { clock, random } = this.ports;
    const times = { cron, timeZone, everyMs: BigInt(everyMs), sinceMs: BigInt(since.getTime()) };
    const request = {
      namespace: this.namespace,
      name,
      ...times,
      startedForMs: startedForMs > 0 ? BigInt(startedForMs) : undefined,
    };
    const ended = new AbortController();
    let timer: Timer | undefined;
    const declare = (): void => {
      this.#latest = this.#latest
        .then(() => !ended.signal.aborted && this.send(clock.wallMs() + TIMEOUT_MS, request, ended.signal))
        .catch(() => false)
        .then((isStored) => {
          if (!ended.signal.aborted) timer = clock.after(isStored ? DAY_MS : RETRY_MS * (1 + random.unit()), declare);
        });
    };
    const end = (): void => {
      unsubscribe();
      timer?.cancel();
      ended.abort();
    };
    const unsubscribe = whenAborted(this.closing, end);
    declare();
    return end;
  }
}
