import { printable } from '../core/failure.js';
import { isInRange, type NameRange, parseNameRange, RuleSyntaxError } from '../core/name-range.js';
import { KEY_OR_TOKEN, kindOf, type ParseResult, redactCredentials, type ValueKind } from './values.js';

const MAX_PATTERNS = 50;
const MAX_PATTERN_LENGTH = 1_024;

/** The ranges of names by the text of their patterns, in the order given. */
export type MetricGroups = ReadonlyMap<string, NameRange>;

/** Comma-separated patterns such as `default/orders/*`, or `none` for `undefined`. */
export function metricGroups(): ValueKind<MetricGroups | undefined, string> {
  return kindOf('<patterns>', `up to ${MAX_PATTERNS} patterns separated by commas, or none`, readGroups);
}

function readGroups(text: string): ParseResult<MetricGroups | undefined> {
  if (text === 'none') return { value: undefined };
  const patterns = text.split(',').map((pattern) => pattern.trim());
  if (patterns.length > MAX_PATTERNS) return { problem: `has ${patterns.length} patterns` };
  const groups = new Map<string, NameRange>();
  for (const pattern of patterns) {
    try {
      groups.set(pattern, readPattern(pattern, groups));
    } catch (error) {
      if (!(error instanceof RuleSyntaxError)) throw error;
      // Any pattern can be a part of a secret, because a password can contain commas.
      if (redactCredentials(text) !== text || text.search(KEY_OR_TOKEN) >= 0)
        return { problem: 'looks like a password, key or token, and is not a list of patterns' };
      return { problem: `has the pattern ${printable(pattern)}, which ${error.message}` };
    }
  }
  return { value: groups };
}

/** Also refuses a pattern that can never match, because the alert for its group would silently never fire. */
function readPattern(pattern: string, earlier: MetricGroups): NameRange {
  if (pattern === '') throw new RuleSyntaxError('is empty');
  if (pattern.length > MAX_PATTERN_LENGTH) throw new RuleSyntaxError(`is longer than ${MAX_PATTERN_LENGTH} characters`);
  if (/\s/.test(pattern)) throw new RuleSyntaxError('has a space: put commas between patterns, and %20 in a name');
  const range = parseNameRange(pattern);
  const { isPrefix, name, namespace = '' } = range;
  if (/\p{Cc}/u.test(namespace + name)) throw new RuleSyntaxError('has a control character');
  for (const [text, other] of earlier) {
    if (isInRange(other, namespace, name) && (other.isPrefix || !isPrefix))
      throw new RuleSyntaxError(`never matches, because ${printable(text)} comes first`);
  }
  return range;
}
