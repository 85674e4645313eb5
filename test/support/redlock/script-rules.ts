/** An edit of the Lua text of some scripts, which must all have the original exactly once. */
type Edit = readonly [scripts: readonly string[], original: string, replacement: string];

const sameToken = (left: string, right: string): string =>
  `(type(${left}) == 'string' and sub(${left}, 33) == sub(${right}, 33))`;

const EDITS = {
  ballots: [[['acquire', 'hand_off'], 'if (tonumber(before) or 0) >= tonumber(token) then', 'if false then']],
  window: [[['acquire', 'hand_off'], '= now + WINDOW_US, now - WINDOW_US', '= math.huge, -math.huge']],
  membership: [
    [
      ['acquire', 'hand_off', 'extend', 'adopt', 'repair', 'free_slots', 'read', 'scan'],
      'if membership ~= expectedMembership or sub(membership, -#TAG_END) ~= TAG_END then',
      'if false then',
    ],
  ],
  'owner of a release': [[['release'], 'if matchesAny(current, values) or', 'if true or']],
  // The lock keeps its old value, and both secrets can extend and release it.
  'adoption swap': [
    [['adopt'], 'if current ~= value then', 'if false then'],
    [['adopt'], 'return writeReader(key, value, math.max', 'return writeReader(key, reader.value, math.max'],
    [['extend'], 'if current == value and', `if ${sameToken('current', 'value')} and`],
    [['release'], 'return current == value or', `return ${sameToken('current', 'value')} or`],
  ],
} as const satisfies Record<string, readonly Edit[]>;

/** A rule of the Lua scripts that a control run disables, to show that the checkers notice. */
export type ScriptRule = keyof typeof EDITS;

/** Returns the text of a script without these rules. Throws if the script has changed so that an edit does not apply. */
export function withoutRules(script: string, text: string, rules: readonly ScriptRule[]): string {
  const edits = rules.flatMap((rule): readonly Edit[] => EDITS[rule]).filter(([scripts]) => scripts.includes(script));
  return edits.reduce((edited, [, original, replacement]) => {
    const parts = edited.split(original);
    if (parts.length !== 2) throw new Error(`stale edit: "${original}" occurs ${parts.length - 1} times in ${script}`);
    return parts.join(replacement);
  }, text);
}
