import { unescape as unescapeLeniently } from 'node:querystring';
import type { IdentityLimits } from '../core/model/quotas.js';
import {
  EVERYTHING,
  isInRange,
  type NameRange,
  parseNameRange,
  percentDecode,
  RuleSyntaxError,
} from '../core/name-range.js';
import { jobKey } from '../idempotency/job-entry.js';
import { IDENTITY_FORM, isIdentity } from './identity.js';
import { intentLeaseName, intentName } from './intent-names.js';
import { parseLimits } from './limits.js';
import { parseLines } from './text-file.js';
import { InvalidFileError } from './watched-files.js';

/** The permissions: to acquire leases, to see their holders, and to run admin commands. */
export const PERMISSIONS = ['acquire', 'inspect', 'admin'] as const;
export type Permission = (typeof PERMISSIONS)[number];

/** A line of the permissions file that grants permissions on a range of names. */
export interface Rule extends NameRange {
  /** `undefined`: every identity. */
  readonly identity: string | undefined;
  /** The permissions that the rule grants. */
  readonly verbs: ReadonlySet<Permission>;
}

/** A line of the permissions file that sets limits for one identity or, without an identity, the defaults. */
export interface LimitRule {
  readonly identity: string | undefined;
  readonly limits: IdentityLimits;
}

/** The parsed `--permissions` file: what each identity may do with which names. Anything else is denied. */
export class Permissions {
  readonly #rulesByIdentity = new Map<string, Rule[]>();
  readonly #wildcardRules: Rule[] = [];

  constructor(
    readonly rules: readonly Rule[],
    readonly limits: readonly LimitRule[] = [],
  ) {
    for (const rule of rules) {
      const { identity } = rule;
      if (identity === undefined) this.#wildcardRules.push(rule);
      else this.#rulesByIdentity.getOrInsert(identity, []).push(rule);
    }
  }

  /** Whether an identity has a permission on a name. */
  allows(identity: string, permission: Permission, namespace: string, name: string): boolean {
    return (
      allowedBy(this.#rulesByIdentity.get(identity) ?? NO_RULES, permission, namespace, name) ||
      allowedBy(this.#wildcardRules, permission, namespace, name)
    );
  }

  /** Returns the rules that give an identity this permission. */
  rulesFor(identity: string, permission: Permission): readonly Rule[] {
    return [...(this.#rulesByIdentity.get(identity) ?? NO_RULES), ...this.#wildcardRules].filter(({ verbs }) =>
      verbs.has(permission),
    );
  }

  /** Returns the limits that the file sets for an identity. Its own rules override those for `*`. */
  limitsOf(identity: string): IdentityLimits {
    const of = (who: string | undefined): readonly IdentityLimits[] =>
      this.limits.flatMap((rule) => (rule.identity === who ? [rule.limits] : []));
    return Object.assign({}, ...of(undefined), ...of(identity));
  }

  /** Whether an identity has a permission on `*`, as service-wide operations require. */
  allowsEverywhere(identity: string, permission: Permission): boolean {
    return this.rulesFor(identity, permission).some(({ namespace }) => namespace === undefined);
  }
}

const NO_RULES: readonly Rule[] = [];

/** Runs for every acquire, so it avoids allocation. */
function allowedBy(rules: readonly Rule[], permission: Permission, namespace: string, name: string): boolean {
  for (const rule of rules) {
    if (isInRange(rule, namespace, name) && rule.verbs.has(permission)) return true;
  }
  return false;
}

export const RULE_FORM = 'write WHO VERBS WHERE, like: invoicer acquire default/orders/*';
const LIMIT = 'limit';
/** Stands for `acquire`, and makes the line apply to all the names that a scheduled job uses. */
const SCHEDULE = 'schedule';

/** Reads a file of lines like `invoicer acquire,inspect default/orders/*`; `#` begins a comment. */
export function readPermissions(path: string, content: Buffer): Permissions {
  const { valid, problem } = parseLines(path, content, parseLine);
  if (problem !== undefined) throw new InvalidFileError(problem);
  const entries = valid.flat();
  return new Permissions(
    entries.filter((entry) => 'verbs' in entry),
    entries.filter((entry) => 'limits' in entry),
  );
}

/**
 * Returns what both the previous permissions and an invalid file grant, with the previous limits. An identity with an
 * invalid line keeps all its rules, because that line may be any of them.
 */
export function narrowPermissions(previous: Permissions, content: Buffer): Permissions {
  const { valid, invalid, seemsComplete } = parseLines('', content, parseLine);
  if (!seemsComplete) return previous;
  const written = valid.flat().filter((entry) => 'verbs' in entry);
  const [partWritten, partInForce] = [grantedBy(written), grantedBy(previous.rules)];
  const doubtful = new Set(invalid.map((text) => unescapeLeniently(text.replace(/\s.*/s, ''))));
  const kept = previous.rules.flatMap((rule) => (doubtful.has(rule.identity ?? EVERYTHING) ? rule : partWritten(rule)));
  // A rule that the edit has made narrower applies in its new form.
  const rules = [...kept, ...written.flatMap(partInForce)];
  return new Permissions([...new Map(rules.map((rule) => [formatRule(rule), rule])).values()], previous.limits);
}

/**
 * Returns a function that reduces a rule to the verbs that `rules` grant on all its names. It looks up each prefix of
 * the name, because a comparison with every rule would stop the server for seconds if a file has thousands.
 */
function grantedBy(rules: readonly Rule[]): (rule: Rule) => readonly Rule[] {
  const scopeOf = (identity?: string, namespace?: string): string => JSON.stringify([identity, namespace]);
  const byName = Map.groupBy(rules, ({ identity, name, namespace }) => scopeOf(identity, namespace) + name);
  return (rule) => {
    const { identity, isPrefix, name, namespace } = rule;
    const prefixes = Array.from({ length: name.length + 1 }, (_, end) => name.slice(0, end));
    const keysIn = (scope: string): readonly string[] => prefixes.map((prefix) => scope + prefix);
    const outer = [identity, undefined]
      .flatMap((who) => [scopeOf(who), ...keysIn(scopeOf(who, namespace))])
      .flatMap((key) => byName.get(key) ?? NO_RULES)
      .filter((each) => each.isPrefix || (!isPrefix && each.name === name));
    const verbs = [...rule.verbs].filter((verb) => outer.some((each) => each.verbs.has(verb)));
    return verbs.length === 0 ? [] : [{ ...rule, verbs: new Set(verbs) }];
  };
}

function parseLine(text: string): readonly (Rule | LimitRule)[] {
  const words = text.split(/\s+/);
  return words[1]?.toLowerCase() === LIMIT ? [parseLimitRule(words)] : parseRules(words);
}

/** Formats a rule in the syntax of the permissions file. */
export function formatRule({ identity, verbs, namespace, name, isPrefix }: Rule): string {
  const where =
    namespace === undefined
      ? EVERYTHING
      : `${percentEncode(namespace).replaceAll('/', '%2F')}/${percentEncode(name)}${isPrefix ? '*' : ''}`;
  return `${identity === undefined ? EVERYTHING : percentEncode(identity)} ${[...verbs].join(',')} ${where}`;
}

function parseLimitRule([who = '', , text, ...rest]: readonly string[]): LimitRule {
  const limits = rest.length > 0 ? undefined : parseLimits(text ?? '');
  if (limits === undefined) {
    throw new RuleSyntaxError(
      'has invalid limits: write WHO limit sessions=10,leases=500,waiters=100,requests=200, or some of them',
    );
  }
  return { identity: parseIdentity(who), limits };
}

function parseRules([who = '', what = '', where, ...rest]: readonly string[]): readonly Rule[] {
  if (where === undefined || rest.length > 0) throw new RuleSyntaxError(`is not made of three words: ${RULE_FORM}`);
  const rule = { identity: parseIdentity(who), verbs: new Set(parsePermissionList(what)), ...parseNameRange(where) };
  if (!what.toLowerCase().split(',').includes(SCHEDULE) || rule.namespace === undefined) return [rule];
  // A job uses its own lock, the locks of its ticks, and their records. A prefix of its name covers the first two.
  const records = intentName(jobKey(rule.name));
  const ticks = rule.isPrefix ? [] : [{ ...rule, name: `${rule.name}/tick/`, isPrefix: true }];
  // Listing the records shows the time of a tick to rerun.
  const verbs = new Set<Permission>([...rule.verbs, 'inspect']);
  return [rule, ...ticks, { ...rule, verbs, name: rule.isPrefix ? records.slice(0, -1) : records, isPrefix: true }];
}

function parseIdentity(who: string): string | undefined {
  if (who === EVERYTHING) return undefined;
  if (who.includes('*'))
    throw new RuleSyntaxError('has a * inside an identity: write the full name, with %2A for the character');
  const identity = percentDecode(who);
  if (isIdentity(identity)) return identity;
  throw new RuleSyntaxError(`begins with neither ${EVERYTHING} nor an identity of ${IDENTITY_FORM}`);
}

function parsePermissionList(text: string): readonly Permission[] {
  return text.split(',').map((word) => {
    if (word.toLowerCase() === SCHEDULE) return 'acquire';
    const permission = PERMISSIONS.find((each) => each === word.toLowerCase());
    if (permission === undefined) {
      throw new RuleSyntaxError(
        `allows ${JSON.stringify(word)}; there are ${PERMISSIONS.join(', ')}, ${SCHEDULE}, with commas between and no spaces`,
      );
    }
    return permission;
  });
}

/** Percent-encodes only the characters that are special in the file, so that names stay readable. */
function percentEncode(text: string): string {
  return text.replace(/[\s%#*]/g, (character) => encodeURIComponent(character).replace('*', '%2A'));
}

/**
 * Whether an identity may take the lease of an idempotency key: to run the work, or as an admin to record the outcome
 * of an unfinished attempt. For a hashed name, the client proves which key it means by sending the key as the lease's
 * value.
 */
export function allowsIntentLease(
  permissions: Permissions,
  identity: string,
  { namespace, name }: { readonly namespace: string; readonly name: string },
  value: string | undefined,
): boolean {
  if (!name.startsWith(intentName(''))) return false;
  const fullName = value !== undefined && intentLeaseName(value) === name ? intentName(value) : name;
  return (['acquire', 'admin'] as const).some((permission) =>
    permissions.allows(identity, permission, namespace, fullName),
  );
}
