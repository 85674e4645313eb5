// The syntax for a set of names, such as `default/orders/*`, which the permissions file and `--metric-groups` share.

/** One name, the names with a prefix, or all names. */
export interface NameRange {
  /** `undefined`: every namespace, and with it every name. */
  readonly namespace: string | undefined;
  /** A name or a name prefix. */
  readonly name: string;
  readonly isPrefix: boolean;
}

export const EVERYTHING = '*';

/** Its message is phrased to follow the offending text in a sentence. */
export class RuleSyntaxError extends Error {}

/** Runs for every acquire, so it avoids allocation. */
export function isInRange(range: NameRange, namespace: string, name: string): boolean {
  if (range.namespace !== undefined && range.namespace !== namespace) return false;
  return range.isPrefix ? name.startsWith(range.name) : name === range.name;
}

/** @throws RuleSyntaxError */
export function parseNameRange(text: string): NameRange {
  if (text === EVERYTHING) return { namespace: undefined, name: '', isPrefix: true };
  const slash = text.indexOf('/');
  if (slash < 1)
    throw new RuleSyntaxError(`names no namespace: write default/orders/* for names there that begin with orders/`);
  const isPrefix = text.endsWith('*');
  const [namespace, name] = [text.slice(0, slash), text.slice(slash + 1, isPrefix ? -1 : undefined)];
  if (`${namespace}${name}`.includes('*')) {
    throw new RuleSyntaxError(
      'has a * that is not at its end: it stands for the rest of a name; write %2A for the character',
    );
  }
  if (name === '' && !isPrefix) throw new RuleSyntaxError('ends with /: write /* for every name of the namespace');
  return { namespace: percentDecode(namespace), name: percentDecode(name), isPrefix };
}

/** @throws RuleSyntaxError */
export function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new RuleSyntaxError('has invalid percent-encoding: write %25');
  }
}
