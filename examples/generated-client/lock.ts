// An exclusive lock on generated stubs alone. The rules are those of docs/guides/generate-a-client.md.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ChannelCredentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { ErrorInfo, RetryInfo } from './gen/google/rpc/error_details.js';
import { Status } from './gen/google/rpc/status.js';
import * as v1 from './gen/holdfast/v1/lock_service.js';

type Answer<T> = [failure: ServiceError | null, response: T];
type Send<T> = (
  stub: v1.LockServiceClient,
  ...rest: [Metadata, { deadline: number }, (...a: Answer<T>) => void]
) => void;
type Id = { names: string[]; key: string };
export type LockOptions = { clientName: string; ttlMs: number; waitMs: number; signal?: AbortSignal };
export type Lock = AsyncDisposable & { token: bigint; signal: AbortSignal; isHeld(): boolean; isRevoked(): boolean };

const now = (): number => performance.now(); // monotonic, but stops while the machine sleeps (rule 5)
const wholeMs = (ms: number): bigint => BigInt(Math.max(0, Math.floor(ms)));

export class LockError extends Error {
  /** Holdfast's reason, such as `HELD` or `LEASE_LOST`. It is empty for an error of the network or a proxy. */
  reason = '';
  /** Whether the call was repeated until its time was up, because no server could decide it. */
  isTransient = false;
}
const lockError = (reason: string, message: string): LockError => Object.assign(new LockError(message), { reason });

/** Decodes an error. `pauseMs` is the time until the next try, or infinite if the error is final (rule 2). */
function classify({ code, details, metadata }: ServiceError): { error: LockError; pauseMs: number } {
  const all = Status.decode((metadata.get('grpc-status-details-bin')[0] as Buffer) ?? Buffer.of()).details;
  const detail = (type: string): Buffer => all.find(({ typeUrl }) => typeUrl.endsWith(type))?.value ?? Buffer.of();
  const info = ErrorInfo.decode(detail('/google.rpc.ErrorInfo'));
  const { seconds = 0n, nanos = 0 } = RetryInfo.decode(detail('/google.rpc.RetryInfo')).retryDelay ?? {};
  const error = lockError(info.domain === 'holdfast' ? info.reason : '', details);
  error.isTransient = error.reason
    ? [status.UNAVAILABLE, status.RESOURCE_EXHAUSTED, status.INTERNAL, status.DEADLINE_EXCEEDED].includes(code)
    : ![status.UNAUTHENTICATED, status.PERMISSION_DENIED].includes(code);
  const askedMs = code === status.RESOURCE_EXHAUSTED ? Number(seconds) * 1_000 + nanos / 1e6 : 0;
  return { error, pauseMs: error.isTransient ? askedMs + 50 + 100 * Math.random() : Infinity };
}

/** Takes locks at the replicas of one service. */
export class LockClient {
  #failures = 0;
  #stub: v1.LockServiceClient | undefined;

  constructor(
    private readonly addresses: readonly string[],
    private readonly credentials: ChannelCredentials,
  ) {}

  /** Waits for a lock, and extends it until it is disposed. Disposing throws if the lock was lost. */
  async acquire(name: string, { clientName, signal, ttlMs, waitMs }: LockOptions): Promise<Lock> {
    const [id, startedAt] = [{ names: [name], key: randomUUID() }, now()]; // rule 1
    const send: Send<v1.AcquireResponse> = (stub, ...rest) => {
      const wait = { waitMs: wholeMs(startedAt + waitMs - now()), waitedMs: wholeMs(now() - startedAt) }; // rule 4
      stub.acquire(v1.AcquireRequest.create({ ...id, ...wait, clientName, ttlMs: wholeMs(ttlMs) }), ...rest);
    };
    const grant = await this.#call(send, 5_000, startedAt + waitMs + 15_000, signal).catch(async (error) => {
      await this.#release(id); // the lock may have been granted (rule 7)
      throw error;
    });
    const lock = this.#keep(id, grant, Math.min(500, ttlMs / 20));
    if (!lock.isHeld()) await lock[Symbol.asyncDispose](); // throws, because the grant came too late
    return lock;
  }

  #keep(id: Id, grant: v1.AcquireResponse & { sentAt: number }, marginMs: number): Lock {
    const end = new AbortController();
    let [deadline, isRevoked, mayRelease] = [Infinity, false, true];
    let timer: NodeJS.Timeout | undefined;
    const expire = (): void => end.abort(lockError('LEASE_LOST', 'lock lost: its validity ran out'));
    const isHeld = (): boolean => {
      if (now() >= deadline) expire(); // after a pause, the timer may not have fired yet
      return !end.signal.aborted;
    };
    const extend: Send<v1.ExtendResponse> = (stub, ...rest) => stub.extend(v1.ExtendRequest.create(id), ...rest);
    const keepExtending = async (answer: v1.ExtendResponse & { sentAt: number }): Promise<void> => {
      for (let latest = answer; isHeld();) {
        deadline = latest.sentAt + Number(latest.validMs) - marginMs; // rule 5
        isRevoked ||= latest.revokeRequested;
        clearTimeout(timer);
        timer = setTimeout(expire, deadline - now());
        await sleep(Math.max(50, (deadline - now()) / 3), undefined, { signal: end.signal }); // rule 6
        latest = await this.#call(extend, Math.min(3_000, (deadline - now()) / 3), Infinity, end.signal);
        mayRelease = latest.token === grant.token || latest.token === 0n;
        if (!mayRelease) throw lockError('LEASE_LOST', 'lock lost: its key holds a later lease');
      }
    };
    keepExtending(grant).catch((error: Error) => end.abort(lockError('LEASE_LOST', error.message)));
    let disposal: Promise<void> | undefined;
    const dispose = async (): Promise<void> => {
      const lost = !isHeld();
      end.abort(new Error('lock released'));
      clearTimeout(timer);
      if (mayRelease) await this.#release({ ...id, lost });
      if (lost) throw end.signal.reason;
    };
    const state = { token: grant.token, signal: end.signal, isHeld, isRevoked: () => isRevoked };
    return { ...state, [Symbol.asyncDispose]: () => (disposal ??= dispose()) };
  }

  /** Tries for ten seconds, and then leaves the lock to expire (rule 7). */
  async #release(request: Id & { lost?: boolean }): Promise<void> {
    const send: Send<v1.ReleaseResponse> = (stub, ...rest) => stub.release(v1.ReleaseRequest.create(request), ...rest);
    for (const until = now() + 10_000; now() < until; await sleep(100)) {
      const answer = await this.#call(send, 3_000, until).catch(() => undefined);
      if (answer?.outcome !== v1.ReleaseResponse_Outcome.OUTCOME_UNKNOWN) return;
      this.#moveOn();
    }
  }

  /** Repeats a call until it succeeds, fails finally, is cancelled, or the time `until` has come (rules 2 and 3). */
  async #call<T>(send: Send<T>, tryMs: number, until: number, signal?: AbortSignal): Promise<T & { sentAt: number }> {
    for (;;) {
      signal?.throwIfAborted();
      const address = this.addresses[this.#failures % this.addresses.length];
      // Without a pool of its own, a new channel would inherit the old connection and its backoff.
      this.#stub ??= new v1.LockServiceClient(address, this.credentials, { 'grpc.use_local_subchannel_pool': 1 });
      const [stub, sentAt] = [this.#stub, now()];
      const [failure, response] = await new Promise<Answer<T>>((resolve, reject) => {
        const cancel = (): void => reject(signal?.reason);
        signal?.addEventListener('abort', cancel);
        send(stub, new Metadata(), { deadline: Date.now() + tryMs }, (...answer) => {
          signal?.removeEventListener('abort', cancel);
          resolve(answer);
        });
      });
      if (failure === null) return { ...response, sentAt };
      const { error, pauseMs } = classify(failure);
      if (now() + pauseMs >= until) throw error;
      if (error.reason === 'ASK_AGAIN') continue;
      if (stub === this.#stub) this.#moveOn(); // unless another call already has
      await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Makes the next try open a new channel, to the next address. */
  #moveOn(): void {
    this.#stub?.close();
    this.#stub = undefined;
    this.#failures += 1;
  }
}
