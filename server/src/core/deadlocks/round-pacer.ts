import type { CoreContext } from '../core-context.js';
import { Deadline } from '../structures/timer-queue.js';
import type { Edges } from './wait-graph.js';

/** The bounds of the pause between two rounds. A round searches for cycles, and may send this server's report. */
const MIN_INTERVAL_MS = 50;
const MAX_INTERVAL_MS = 2_000;
/** The store bandwidth and CPU budget of detection rounds, which must not delay extensions. */
const BYTES_PER_MS = 6_000;
const CPU_SHARE = 1 / 4;
/** The share of that budget for `inferred` waits, which a client library infers from nested locks. They fail nothing. */
const INFERRED_SHARE = 1 / 5;
/** Older reports cannot confirm a cycle, because a request may have been cancelled since. */
const FRESH_MS = 1_000;
/**
 * Above this total report size, `FRESH_MS` grows in proportion. Otherwise overloaded servers could never confirm the
 * deadlock that overloads them.
 */
const LARGE_BYTES = 250_000;

/** Spaces the rounds of deadlock detection by their cost, so that they stay within a budget. */
export class RoundPacer {
  readonly #nextRound = new Deadline<RoundPacer>(this, (pacer) => pacer.runRound());
  #pauseUntilMs = 0;
  #freshMs = FRESH_MS;

  constructor(
    private readonly ctx: Pick<CoreContext, 'nowMs' | 'timers'>,
    private readonly edges: Edges,
    private readonly runRound: () => void,
  ) {}

  /** How old a report may be, at the present load, and still confirm a cycle. */
  get freshMs(): number {
    return this.#freshMs;
  }

  /** Runs a round once the pause is over. Calls until then share that round. */
  schedule(): void {
    if (!this.#nextRound.isPending)
      this.ctx.timers.set(this.#nextRound, Math.max(this.ctx.nowMs(), this.#pauseUntilMs));
  }

  /** Sets the pause after a round, from its duration so far and the size of the reports that it read and sent. */
  charge(startedAtMs: number, bytes: number): void {
    const costMs = Math.max(bytes / BYTES_PER_MS, (this.ctx.nowMs() - startedAtMs) / CPU_SHARE);
    const pauseMs = Math.max(MIN_INTERVAL_MS, this.edges === 'inferred' ? costMs / INFERRED_SHARE : costMs);
    this.#pauseUntilMs = startedAtMs + Math.min(pauseMs, MAX_INTERVAL_MS);
    this.#freshMs = FRESH_MS * Math.max(1, bytes / LARGE_BYTES);
  }
}
