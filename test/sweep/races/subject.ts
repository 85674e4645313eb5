import type { SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import type { Jump, Result } from './race-track.js';

export interface Call {
  readonly sql: SqlCall;
}

/** What a run of some calls has left: their results, and the rows of `Subject.contents`. */
export interface Outcome {
  readonly results: readonly Result[];
  readonly rows: readonly Record<string, string>[];
}

/** A set of tables, the calls that write them, and the rule that every race of those calls must keep. */
export interface Subject<Kind extends Call = Call> {
  readonly tables: readonly string[];
  /** The statements that fill the empty tables, for each starting state. */
  readonly states: Readonly<Record<string, string>>;
  /** `place` is the call's position in the race, from 0 to 2. It gives two equal calls different requesters. */
  readonly calls: Readonly<Record<string, (place: number) => Kind>>;
  readonly contents: string;
  /** Throws if the rule is broken. `inTurn` runs the calls at those places one after another, from the same state. */
  check(
    calls: readonly (Kind | undefined)[],
    outcome: Outcome,
    inTurn: (places: readonly number[]) => Promise<Outcome>,
    jump: Jump,
  ): Promise<void>;
}
