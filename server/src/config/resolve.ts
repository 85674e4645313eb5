import { readFileSync } from 'node:fs';
import { errorCode } from '../core/error-code.js';
import type { Check } from './check.js';
import { CHECKS } from './checks.js';
import { environmentNameOf, flagOf, OPTION_NAMES, OPTIONS, type OptionName, type OptionValues } from './options.js';
import { KEY_OR_TOKEN, type Origin, redactCredentials, type ValueKind } from './values.js';

/** Suffix of an environment variable that points to a file containing the value. Intended for secrets. */
const FILE_SUFFIX = '_FILE';

/** Where a setting's text came from. */
export type Source = 'flag' | 'environment' | 'file' | 'default';

/** The text of a setting, with secrets redacted. */
export interface Setting {
  readonly text: string;
  readonly source: Source;
}

/** An unredacted setting. If its file is unreadable, `text` is the path and `unread` is the error code. */
type Written = Setting & { readonly unread?: string };

export type Settings = { readonly [K in OptionName]: Setting };

/** An invalid setting. */
export interface Problem {
  readonly name: OptionName;
  readonly setting: Setting;
  /** The problem, phrased to follow the value in a sentence. */
  readonly message: string;
  /** Describes the allowed values. */
  readonly bound: string;
}

export type Resolved =
  | { readonly ok: true; readonly values: OptionValues; readonly settings: Settings }
  | { readonly ok: false; readonly problems: readonly Problem[] };

/**
 * Resolves and validates every setting. Precedence: flag, environment variable, `_FILE` variable, default. An empty
 * variable counts as unset. Reports all problems at once, including invalid combinations.
 */
export function resolveSettings(
  flags: Readonly<Partial<Record<OptionName, string>>>,
  environment: Readonly<Record<string, string | undefined>>,
  checks: readonly Check[] = CHECKS,
): Resolved {
  const settings: Partial<Record<OptionName, Setting>> = {};
  const values: Partial<Record<OptionName, unknown>> = {};
  const problems: Problem[] = [];
  for (const name of OPTION_NAMES) {
    const { kind } = OPTIONS[name];
    const written = settingOf(name, flags, environment);
    const reread = (): string | undefined => {
      const current = settingOf(name, flags, environment);
      return current.source === 'file' && current.unread === undefined ? current.text : undefined;
    };
    const origin = { environment, reread };
    // The text of an unreadable setting is a path, which the formatter for its values (`kind.shown`) cannot parse.
    const setting = redactSetting(written, written.unread === undefined ? kind.shown : undefined, origin);
    settings[name] = setting;
    if (written.unread !== undefined) {
      const message = `names a file that cannot be read (${written.unread})`;
      problems.push({ name, setting, message, bound: 'the path of a file with the value in it' });
      continue;
    }
    const outcome = kind.read(written.text.trim(), origin);
    if ('value' in outcome) values[name] = outcome.value;
    else problems.push({ name, setting, message: outcome.problem, bound: kind.bound });
  }
  const all = settings as Settings;
  const given = new Set(OPTION_NAMES.filter((name) => all[name].source !== 'default'));
  const wrong = new Set(problems.map((problem) => problem.name));
  for (const { reportedFor, needs, test } of checks) {
    if (needs.some((name) => wrong.has(name))) continue;
    const finding = test(values as OptionValues, given);
    if (finding !== undefined) problems.push({ name: reportedFor, setting: all[reportedFor], ...finding });
  }
  if (problems.length > 0) return { ok: false, problems };
  return { ok: true, values: values as OptionValues, settings: all };
}

/** Redacts a setting, using its kind's formatter if there is one. Private keys and tokens are always removed. */
function redactSetting({ source, ...written }: Setting, shown: ValueKind<unknown>['shown'], origin: Origin): Setting {
  const text = shown === undefined ? redactCredentials(written.text) : shown(written.text, origin);
  return { source, text: text.replace(KEY_OR_TOKEN, '…') };
}

function settingOf(
  name: OptionName,
  flags: Readonly<Partial<Record<OptionName, string>>>,
  environment: Readonly<Record<string, string | undefined>>,
): Written {
  const flag = flags[name];
  if (flag !== undefined) return { text: flag, source: 'flag' };
  const variable = environment[environmentNameOf(name)];
  if (variable !== undefined && variable !== '') return { text: variable, source: 'environment' };
  const path = environment[environmentNameOf(name) + FILE_SUFFIX];
  if (path !== undefined && path !== '') return readSettingFile(path);
  return { text: OPTIONS[name].fallback, source: 'default' };
}

/** Reads a setting from a file, trimming the trailing newline. */
function readSettingFile(path: string): Written {
  try {
    return { text: readFileSync(path, 'utf8').trim(), source: 'file' };
  } catch (error) {
    return { text: path, source: 'file', unread: errorCode(error) ?? '?' };
  }
}

/** "the flag --min-ttl", "the variable HOLDFAST_MIN_TTL" or "the default". */
export function sourceText(name: OptionName, source: Source): string {
  switch (source) {
    case 'flag':
      return `the flag ${flagOf(name)}`;
    case 'environment':
      return `the variable ${environmentNameOf(name)}`;
    case 'file':
      return `the variable ${environmentNameOf(name)}${FILE_SUFFIX}`;
    case 'default':
      return 'the default';
  }
}

/** Variables that the `holdfast` CLI reads or passes to its child processes. */
const CLI_VARIABLE =
  /^HOLDFAST_((HTTP_)?SERVER|NAMESPACE|TLS|CA|TLS_SERVER_NAME|CLIENT_(CERT|KEY)|ACCESS_TOKEN(_FILE)?|TOKEN|SEQUENCER|LEASE_ID|OUTER_LEASE_IDS|NAME|KEY|SLOTS?|HANDLE|RUN_ID|TICK)$/;
/** Variables that Kubernetes injects for services whose names begin with "holdfast". */
const KUBERNETES_VARIABLE = /_(SERVICE_(HOST|PORT(_\w+)?)|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?)$/;
const KUBERNETES_ADDRESS = /^(tcp|udp|sctp):/;

/** Returns regular expressions that together match the `HOLDFAST_*` names which are known whatever their value. */
export function knownVariablePatterns(): readonly string[] {
  const settings = OPTION_NAMES.map((name) => `^${environmentNameOf(name)}(${FILE_SUFFIX})?$`);
  return [...settings.sort(), CLI_VARIABLE.source, KUBERNETES_VARIABLE.source];
}

/** Lists `HOLDFAST_*` variables that match no setting and are probably misspelt. */
export function unknownVariables(environment: Readonly<Record<string, string | undefined>>): readonly string[] {
  const known = new RegExp(knownVariablePatterns().join('|'));
  // Kubernetes also sets HOLDFAST_PORT=tcp://…, which only its value distinguishes from a misspelt setting.
  const isInjected = (name: string, value = ''): boolean => name.endsWith('_PORT') && KUBERNETES_ADDRESS.test(value);
  return Object.entries(environment).flatMap(([name, value]) =>
    name.startsWith('HOLDFAST_') && !known.test(name) && !isInjected(name, value) ? [name] : [],
  );
}
