import type { Run } from './run.js';

const GENERATION = 50_000;

/** Caches the results of a real store, which depend only on its contents, the time and the call. */
export class Memo<Result> {
  #recent = new Map<string, Result>();
  #older = new Map<string, Result>();

  /** Passes the result to `done` before the run's next step. */
  get(run: Run, key: string, compute: () => Promise<Result>, done: (result: Result) => void): void {
    const keep = (result: Result): void => {
      if (this.#recent.size === GENERATION) [this.#older, this.#recent] = [this.#recent, new Map()];
      this.#recent.set(key, result);
      done(result);
    };
    const known = this.#recent.get(key) ?? this.#older.get(key);
    if (known === undefined) run.world.block(compute().then(keep));
    else keep(known);
  }
}
