import { abortReason } from '../arguments/validation.js';
import { HoldfastError } from '../errors.js';
import type { SentAt } from '../session/send-times.js';
import { extensionPatienceMs, MIN_CALL_MS } from '../timeline.js';
import { OpenTries } from './open-tries.js';
import { OverlapBudget } from './overlap-budget.js';
import type { CallLimits, Runtime } from './ports.js';

const FIRST_PAUSE_MS = 25;
const MAX_PAUSE_MS = 1_000;
/** The further tries after broken connections. A gateway drops idle ones, as while a serverless function is paused. */
const RECONNECTS = 2;

export interface RetryPlan {
  /** How long to keep retrying. Every server is tried at least once, and again if its connection fails promptly. */
  readonly withinMs: number;
  /** The timeout of each call. */
  readonly callMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface OverlapPlan extends Omit<RetryPlan, 'signal'> {
  /** Returns the validity that the lock has left. */
  readonly remainingMs: () => number;
}

type Send<Server, Result> = (server: Server, limits: CallLimits) => Promise<Result>;

/** The result of a call, and when that call was sent. */
interface Answer<Result> {
  readonly result: Result;
  readonly sentAt: SentAt;
}

/**
 * Retries the calls of lock handles, which have no session, across the servers of one store. Sends each call to the
 * server that answered last, and moves on to the next server after a transient failure.
 */
export class ServerRotation<Server> {
  #current = 0;
  /** How long the latest extension took. */
  #answerMs = 0;
  readonly #budget: OverlapBudget;

  constructor(
    private readonly servers: readonly Server[],
    private readonly runtime: Runtime,
  ) {
    this.#budget = new OverlapBudget(runtime);
  }

  /** Repeats a call until it succeeds. */
  async call<Result>(plan: RetryPlan, send: Send<Server, Result>): Promise<Answer<Result>> {
    const { callMs, signal, withinMs } = plan;
    const { runtime } = this;
    const beganMs = runtime.nowMs();
    const untilMs = beganMs + withinMs;
    for (let failures = 0; ;) {
      if (signal?.aborted) throw abortReason(signal);
      const [index, startMs] = [this.#current, runtime.nowMs()];
      try {
        return await this.#try(index, send, callMs, signal);
      } catch (error) {
        if (signal?.aborted) throw abortReason(signal);
        if (!isTransient(error)) throw error;
        if (error.reason === 'ASK_AGAIN' && runtime.nowMs() < untilMs + callMs) {
          // The caller is still queued, and the server works, so ask it again.
          await runtime.sleep(startMs + FIRST_PAUSE_MS - runtime.nowMs(), signal);
          continue;
        }
        failures += 1;
        this.#leave(index);
        const pauses = failures % this.servers.length === 0 && !this.#reconnects(plan, beganMs, failures, error);
        if (pauses) await runtime.sleep(this.#pauseMs(failures, error, untilMs), signal);
      }
    }
  }

  /**
   * Like `call`, but hedged, for extensions: when a try is overdue and `OverlapBudget` allows it, the next try starts
   * beside it. A late answer still counts. Once every address, and at least two tries in a row, have been overdue, two
   * calls are sent at once, because behind a balancer any single call may reach the frozen server again.
   */
  async overlap<Result>(plan: OverlapPlan, send: Send<Server, Result>): Promise<Answer<Result>> {
    const { runtime, servers } = this;
    const budget = this.#budget;
    const untilMs = runtime.nowMs() + plan.withinMs;
    const open = new OpenTries<Answer<Result>>(runtime, isTransient);
    try {
      for (let tries = 1, overdue = 0; ; tries += 1) {
        const first = this.#current;
        const patienceMs = extensionPatienceMs(plan.remainingMs(), tries === 1 ? this.#answerMs : 0);
        // Each server's first try gets the full timeout. Later tries get only the time that is left.
        const callMs = tries > servers.length ? Math.max(MIN_CALL_MS, untilMs - runtime.nowMs()) : plan.callMs;
        const sendTo = (index: number) => async (signal: AbortSignal) => {
          const answer = await this.#try(index, send, callMs, signal);
          this.#current = index;
          this.#answerMs = runtime.nowMs() - answer.sentAt.monotonicMs;
          if (this.#answerMs <= patienceMs) budget.notePromptAnswer();
          return answer;
        };
        const needsTwo = overdue >= Math.max(2, servers.length);
        const indexes = needsTwo && budget.take() ? [first, (first + 1) % servers.length] : [first];
        const hasTime = (): boolean => tries < servers.length || runtime.nowMs() < untilMs;
        const awaitBudget = (signal: AbortSignal): Promise<void> => budget.wait(hasTime, signal);
        const { answer, failure } = await open.add(indexes.map(sendTo), patienceMs, awaitBudget);
        if (answer !== undefined) return answer;
        this.#leave(first);
        overdue = failure === undefined ? overdue + 1 : 0;
        // Pause only after a failure that ends a round over all servers. An open try may still answer in the pause.
        if (failure === undefined || tries % servers.length !== 0) continue;
        const late = await open.wait(this.#pauseMs(tries, failure, untilMs));
        if (late.answer !== undefined) return late.answer;
      }
    } finally {
      open.cancel();
    }
  }

  /** Sends a call to one server. Each call loads the access token anew, so one that is refused is repeated once. */
  async #try<Result>(
    index: number,
    send: Send<Server, Result>,
    callMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Answer<Result>> {
    const { runtime, servers } = this;
    const ask = async (): Promise<Answer<Result>> => {
      const sentAt = { monotonicMs: runtime.nowMs(), wallMs: runtime.wallMs() };
      return { result: await send(servers[index] as Server, { timeoutMs: Math.ceil(callMs), signal }), sentAt };
    };
    try {
      return await ask();
    } catch (error) {
      if (!(error instanceof HoldfastError && error.reason === 'UNAUTHENTICATED')) throw error;
      return await ask();
    }
  }

  /** Moves on to the next server, unless another call that failed at this server has already done so. */
  #leave(index: number): void {
    if (this.#current === index) this.#current = (index + 1) % this.servers.length;
  }

  /** Whether a broken connection gets another try although the time is up. A timeout gets none, as it is slow. */
  #reconnects({ callMs, withinMs }: RetryPlan, beganMs: number, failures: number, latest: HoldfastError): boolean {
    const spentMs = this.runtime.nowMs() - beganMs;
    // An error with a reason is a server's answer.
    const isBroken = latest.reason === undefined && spentMs < callMs / 2;
    return isBroken && spentMs >= withinMs && failures < this.servers.length + RECONNECTS;
  }

  /** Returns the pause after a round of failures, or throws the latest failure if the time is up. */
  #pauseMs(failures: number, latest: HoldfastError, untilMs: number): number {
    const leftMs = untilMs - this.runtime.nowMs();
    if (leftMs <= 0) throw latest;
    const backoffMs = FIRST_PAUSE_MS * 2 ** (failures / this.servers.length);
    return Math.min(Math.max(backoffMs, latest.retryAfterMs ?? 0), MAX_PAUSE_MS, leftMs);
  }
}

/** Whether a retry may overcome an error. */
function isTransient(error: unknown): error is HoldfastError {
  return error instanceof HoldfastError && error.retryable && error.code !== 'WAIT_TIMEOUT';
}
