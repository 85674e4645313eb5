import { whenAborted } from '../abort-watch.js';
import type { Lease } from '../lease.js';
import type { Clock, Random } from '../session/ports.js';

/** The acquire options that jobs use. */
interface Terms {
  readonly ttlMs?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly maxHoldMs?: number | undefined;
  readonly holdLeastMs?: number | undefined;
  readonly value?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** What scheduled jobs and partition workers need from their client. @internal */
export interface JobHost {
  readonly client: {
    acquire(name: string, terms: Terms): Promise<Lease>;
    using<T>(name: string, terms: Terms, fn: (lease: Lease) => T | PromiseLike<T>): Promise<T>;
    campaign(name: string, terms: Terms): AsyncIterable<Lease>;
  };
  readonly clock: Clock;
  readonly random: Random;
  /** Aborts with `ClientClosedError` when `close` is called, so before the grace period. */
  readonly closing: AbortSignal;
  /** Keeps the process alive until the returned function is called. */
  engage(): () => void;
}

/** Resolves after `delayMs`, or as soon as one of the signals aborts. @internal */
export function pause(host: JobHost, delayMs: number, ...signals: readonly (AbortSignal | undefined)[]): Promise<void> {
  if (signals.some((signal) => signal?.aborted)) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      for (const cleanup of cleanups.splice(0)) cleanup?.();
      resolve();
    };
    const timer = host.clock.after(delayMs, end);
    const cleanups = [host.engage(), ...signals.map((signal) => signal && whenAborted(signal, end))];
  });
}
