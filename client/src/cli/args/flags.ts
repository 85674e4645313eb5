import { type Command, Option } from 'commander';

interface Flag {
  readonly help: string;
  readonly default?: string;
  /** Does not apply beside a flag that this one conflicts with. */
  readonly required?: true;
  readonly repeatable?: true;
  /** The keys of the flags that cannot be combined with this one. */
  readonly conflicts?: readonly string[];
}

/** Flags by their syntax, such as `--max-hold <duration>`, in the order of the help. A string is the help text. */
export type FlagTable = Readonly<Record<string, string | Flag>>;

/** What Commander parses from a table's flags: `--max-hold <duration>` gives `maxHold: string | undefined`. */
export type Flags<Table> = { readonly [Key in keyof Table as NameOf<Key>]: ValueOf<Key, Table[Key]> };

type NameOf<Key> = Key extends `--${infer Rest}`
  ? CamelCase<Rest extends `${infer Name} <${string}` ? Name : Rest>
  : never;
type CamelCase<Name> = Name extends `${infer First}-${infer Rest}` ? `${First}${Capitalize<CamelCase<Rest>>}` : Name;
type ValueOf<Key, Settings> = Settings extends { default: string } | { required: true }
  ? string
  : undefined | (Settings extends { repeatable: true } ? string[] : Key extends `${string}>` ? string : boolean);

export function addFlags(command: Command, table: FlagTable): void {
  for (const [key, entry] of Object.entries(table)) {
    const flag = typeof entry === 'string' ? { help: entry } : entry;
    const option = new Option(key, flag.required ? `Required. ${flag.help}` : flag.help).default(flag.default);
    if (flag.repeatable) option.argParser((text: string, before: readonly string[] = []) => [...before, text]);
    if (flag.conflicts) option.conflicts(flag.conflicts.map((other) => new Option(other).attributeName()));
    command.addOption(option);
  }
}

/** Names all required flags that a command line lacks, where Commander would name only the first. */
export function missingFlags(command: Command, table: FlagTable): readonly string[] {
  const isGiven = (key: string): boolean => command.opts()[new Option(key).attributeName()] !== undefined;
  const isMissing = (key: string, entry: string | Flag): boolean =>
    typeof entry !== 'string' && entry.required === true && ![key, ...(entry.conflicts ?? [])].some(isGiven);
  return Object.entries(table).flatMap(([key, entry]) => (isMissing(key, entry) ? key : []));
}
