import { sqlEdit } from '../../../mutants/mutant.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type Control, OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_HOLDER_CHECK_IN_SQL } from '../controls.js';
import type { Scenario } from '../scenario.js';

/** The scenarios whose faults and checks do not depend on a quorum. */
const STORE_INDEPENDENT: readonly string[] = [
  ...['A1', 'A2', 'A3', 'A4', 'A5', 'A6', 'A7', 'A8', 'A10', 'A12'],
  ...['B1', 'B2', 'B3', 'B4', 'B4b', 'B5', 'B7'],
  ...['D10', 'D11', 'D13', 'E5'],
];

/** Lets a release or hand-off end any holder's lease, and applies the edits of these mutants too. */
function withoutOwnerCheck(where: string, ...mutants: readonly string[]): Control {
  const edits = [
    sqlEdit('l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)', 'true'),
    sqlEdit('l.hash = b.from_hash and l.token = b.from_token', 'true'),
    ...mutants.flatMap(guard),
  ];
  return { without: `the owner check of a release, ${where}`, edits, breaks: OVERLAPPING_HOLDERS };
}

/** Replacements for the controls that edit a Redis script. */
const CONTROLS: Readonly<Record<string, Control>> = {
  A10: withoutOwnerCheck('in the database'),
  B1: NO_HOLDER_CHECK_IN_SQL,
  B4b: withoutOwnerCheck('by a server that frees at its own deadline', 'no-freeing-at-lapse'),
  B7: withoutOwnerCheck('by servers that free what is held when its stream ends', 'no-freeing-at-detach'),
  D13: NO_HOLDER_CHECK_IN_SQL,
};

/** Returns a PostgreSQL variant of each store-independent scenario, with an id such as `A1-postgres`. */
export function repeatOnPostgres(scenarios: readonly Scenario[]): readonly Scenario[] {
  return STORE_INDEPENDENT.map((id) => {
    const scenario = scenarios.find((each) => each.id === id);
    if (scenario === undefined) throw new RangeError(`unknown scenario: ${id}`);
    return { ...scenario, id: `${id}-postgres`, store: 'postgres', control: CONTROLS[id] ?? scenario.control };
  });
}
