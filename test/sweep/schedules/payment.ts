import type { Client } from '../../../client/src/client.js';
import { FinalError, HoldfastError, NothingDoneError } from '../../../client/src/errors.js';
import type { Attempt } from '../../../client/src/once/attempt.js';
import { leaseName } from '../../../client/src/once/once.js';
import type { Verdict } from '../../../client/src/once/options.js';
import { RETRY_FOR_MS } from '../../../client/src/once/server-records.js';
import { resourceKey } from '../../../server/src/core/names.js';
import type { Run } from './run.js';

/** `decline` is a final error. `late` times out, and takes effect only after a lookup has missed it. */
export type Work = 'succeed' | 'decline' | 'nothing' | 'late';

const KEY = 'payment';
export const KEY_LOCK = resourceKey('default', leaseName(KEY));
const WORK_MS = 50;
/** Covers a lease that a fault has left behind, and the last withdrawal of an attempt. */
export const RECOVERY_MS = 8_000;
const TIMED_OUT = new Error('the bank did not answer');

/**
 * The work of one idempotency key. Checks that it never runs twice (S7) or starts without its lease, that every caller
 * gets the one real outcome, and that its key needs no operator.
 */
export class Payment {
  #effect: 'none' | 'possible' | 'booked' = 'none';
  #running = 0;
  /** The latest attempt that has called its work or `ifUnknown`. */
  #latest: Attempt | undefined;
  /** The latest attempt that has an outcome to record. */
  #finished: Attempt | undefined;
  /** What the work and the lookups have returned or declined with. No two are equal. */
  readonly #outcomes: string[] = [];
  /** The outcome that the first caller got. */
  #answered: string | undefined;

  constructor(private readonly run: Run) {}

  /** Calls `once`, and returns `ran`, `replayed` or the code of the error. */
  async call(client: Client, work: Work, looksUp: boolean): Promise<string> {
    let isAllowed = false;
    const ifUnknown = (attempt: Attempt): Verdict<string> => {
      this.#latest = attempt;
      if (this.#effect === 'booked') return { done: true, result: this.#newOutcome('statement') };
      if (this.#effect === 'possible') this.#effect = 'booked';
      isAllowed = true;
      return { done: false };
    };
    try {
      const { replayed, result } = await client.once(KEY, looksUp ? { ifUnknown } : {}, (attempt) => {
        if (!isAllowed && (this.#effect !== 'none' || this.#running > 0)) this.run.fail(`paid twice: ${client.name}`);
        if (attempt.lease.remainingMs() <= 0) this.run.fail(`work without a lease: ${client.name}`);
        return this.#work(client.name, work, attempt);
      });
      return this.#checkAnswer(result, replayed);
    } catch (error) {
      if (error === TIMED_OUT) return 'ran';
      if (error instanceof FinalError) return this.#checkAnswer(error.message, error.replayed);
      if (error instanceof HoldfastError && error.code !== 'INVALID_ARGUMENT') return error.code;
      throw error;
    }
  }

  #newOutcome(kind: string): string {
    const outcome = `${kind} ${this.#outcomes.length + 1}`;
    this.#outcomes.push(outcome);
    return outcome;
  }

  #checkAnswer(outcome: string, replayed: boolean): string {
    this.#answered ??= outcome;
    if (!this.#outcomes.includes(outcome)) this.run.fail(`wrong result: ${outcome} is none of ${this.#outcomes}`);
    if (outcome !== this.#answered) this.run.fail(`two results: ${this.#answered} and ${outcome}`);
    return replayed ? 'replayed' : 'ran';
  }

  async #work(who: string, work: Work, attempt: Attempt): Promise<string> {
    this.#latest = attempt;
    this.#running += 1;
    this.run.choose(`${who} works: ${work}`);
    await this.run.sleep(WORK_MS);
    this.#running -= 1;
    if (work === 'nothing') throw new NothingDoneError('the bank is closed');
    this.#effect = work === 'succeed' ? 'booked' : 'possible';
    if (work === 'late') throw TIMED_OUT;
    if (attempt === this.#latest) this.#finished = attempt;
    if (work === 'decline') throw new FinalError(this.#newOutcome('declined'));
    return this.#newOutcome('receipt');
  }

  /** Retries after the faults have ended. */
  async checkRecord(client: Client): Promise<void> {
    const { run } = this;
    run.isArmed = false;
    await run.sleep(Math.max(0, run.disturbedMs - run.world.nowMs) + RECOVERY_MS);
    const [latest, finished] = [this.#latest, this.#finished];
    const answer = await this.call(client, 'succeed', false);
    if (latest === undefined) {
      if (answer !== 'ran') run.fail(`key stranded: its work never began, and a retry got ${answer}`);
    } else if (latest === finished && answer !== 'replayed') run.fail(`outcome not recorded: a retry got ${answer}`);
    // A `Begin` whose lease was lost is still being repeated, and holds a real timer until it gives up.
    await run.sleep(RETRY_FOR_MS - RECOVERY_MS + 1_000);
  }
}
