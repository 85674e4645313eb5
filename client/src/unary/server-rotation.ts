import { HoldfastError } from '../errors.js';
import type { SentAt } from '../session/send-times.js';
import { abortReason } from '../validation.js';
import type { CallLimits, Runtime } from './ports.js';

const FIRST_PAUSE_MS = 25;
const MAX_PAUSE_MS = 1_000;

export interface RetryPlan {
  /** How long to keep retrying. Every server is tried at least once. */
  readonly withinMs: number;
  /** The timeout of each call. */
  readonly callMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Sends calls to the server that answered last, and moves on to the next one after a transient failure. */
export class ServerRotation<Server> {
  #current = 0;

  constructor(
    private readonly servers: readonly Server[],
    private readonly runtime: Runtime,
  ) {}

  /** Repeats a call until it succeeds. Returns its result, and when the successful call was sent. */
  async call<Result>(
    { callMs, signal, withinMs }: RetryPlan,
    send: (server: Server, limits: CallLimits) => Promise<Result>,
  ): Promise<{ readonly result: Result; readonly sentAt: SentAt }> {
    const { runtime, servers } = this;
    const untilMs = runtime.nowMs() + withinMs;
    for (let failures = 0; ; ) {
      if (signal?.aborted) throw abortReason(signal);
      const index = this.#current;
      const sentAt = { monotonicMs: runtime.nowMs(), wallMs: runtime.wallMs() };
      try {
        return { result: await send(servers[index] as Server, { timeoutMs: Math.ceil(callMs), signal }), sentAt };
      } catch (cause) {
        const error = transientOrThrow(cause, signal);
        const leftMs = untilMs - runtime.nowMs();
        if (error.reason === 'ASK_AGAIN' && leftMs > -callMs) {
          // The wait continues. A server before 0.4.0 keeps its place only if the next call goes there too.
          await runtime.sleep(sentAt.monotonicMs + FIRST_PAUSE_MS - runtime.nowMs(), signal);
          continue;
        }
        failures += 1;
        if (this.#current === index) this.#current = (index + 1) % servers.length;
        if (failures % servers.length !== 0) continue;
        if (leftMs <= 0) throw error;
        const backoffMs = FIRST_PAUSE_MS * 2 ** (failures / servers.length);
        await runtime.sleep(Math.min(Math.max(backoffMs, error.retryAfterMs ?? 0), MAX_PAUSE_MS, leftMs), signal);
      }
    }
  }
}

/** Returns an error that a retry may overcome, and throws any other. */
function transientOrThrow(error: unknown, signal: AbortSignal | undefined): HoldfastError {
  if (signal?.aborted) throw abortReason(signal);
  if (error instanceof HoldfastError && error.retryable && error.code !== 'WAIT_TIMEOUT') return error;
  throw error;
}
