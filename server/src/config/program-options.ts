import { choiceOf, flagOf, OPTION_NAMES, type OptionName, type ServerOptions } from './options.js';
import { problemReport } from './report.js';
import { resolveSettings } from './resolve.js';
import { type ServerConfig, serverConfig } from './server-config.js';

const KNOWN: ReadonlySet<string> = new Set(OPTION_NAMES);
const PROGRAM = /^holdfast-server: /;
const FLAG = /(the flag )?(--[a-z][a-z-]*)/g;
const BY_FLAG: ReadonlyMap<string, OptionName> = new Map(OPTION_NAMES.map((name) => [flagOf(name), name]));

/** The result of validating the options of `startServer`. */
export type ProgramOptions =
  | { readonly kind: 'right'; readonly config: ServerConfig }
  | { readonly kind: 'unknown'; readonly option: string }
  | { readonly kind: 'wrong'; readonly message: string };

/**
 * Validates the options that an application passes to `startServer`, by the rules for command-line flags. `HOLDFAST_*`
 * variables do not apply; PostgreSQL's `PG*` variables do.
 */
export function programOptions(options: ServerOptions): ProgramOptions {
  const flags: Partial<Record<OptionName, string>> = {};
  for (const [name, value] of Object.entries(options)) {
    if (!KNOWN.has(name)) return { kind: 'unknown', option: name };
    if (value !== undefined) flags[name as OptionName] = String(value);
  }
  const environment = Object.entries(process.env).filter(([name]) => !name.startsWith('HOLDFAST_'));
  const resolved = resolveSettings(flags, Object.fromEntries(environment));
  if (resolved.ok) return { kind: 'right', config: serverConfig(resolved.values, resolved.settings) };
  return { kind: 'wrong', message: inOptions(problemReport(resolved.problems)) };
}

/** Replaces the flags and choices in a message with option names: `--min-ttl` becomes `minTtl`. */
export function inOptions(message: string): string {
  const named = message.replace(FLAG, (text, before: string | undefined, flag: string) => {
    const option = BY_FLAG.get(flag);
    return option === undefined ? text : `${before === undefined ? '' : 'the option '}${option}`;
  });
  const chosen = OPTION_NAMES.reduce((text, name) => text.replaceAll(choiceOf(name), `${name}: true`), named);
  return chosen.replace(PROGRAM, '').trim();
}
