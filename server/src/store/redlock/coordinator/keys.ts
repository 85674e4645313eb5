import { keyParts, type ResourceKey, resourceKey } from '../../../core/names.js';
import type { Claim } from '../../../core/ports/index.js';
import { MAX_RESOURCE_BYTES } from '../../../core/storage/entry-limits.js';
import type { LeaseLocks } from './nodes/redis-node.js';

const NAME = '{name}';
const NAMESPACE = '{ns}';

/** The only valid namespace if the template has no `{ns}`. */
const ONLY_NAMESPACE = 'default';
/** The longest resource, plus the longest template and the percent-encoding of a whole namespace. */
const MAX_KEY_LENGTH = MAX_RESOURCE_BYTES + 128 + 2 * 256;
const NO_KEYS: readonly string[] = [];

/**
 * Maps resources (a namespace and a lock name) to Redis keys and back, by filling in the key template, such as
 * `holdfast:{ns}:lock:{name}`.
 */
export class LockKeys {
  /** The template's literal text before, between and after its fields. `#between` is `undefined` without `{ns}`. */
  readonly #before: string;
  readonly #between: string | undefined;
  readonly #after: string;

  /**
   * `template` must contain `{name}` once, optionally preceded by one `{ns}`. The character after `{ns}` must not be a
   * letter, a digit or `%`.
   */
  constructor(template: string) {
    const nameAt = template.indexOf(NAME);
    const namespaceAt = template.indexOf(NAMESPACE);
    this.#after = template.slice(nameAt + NAME.length);
    this.#before = template.slice(0, namespaceAt < 0 ? nameAt : namespaceAt);
    this.#between = namespaceAt < 0 ? undefined : template.slice(namespaceAt + NAMESPACE.length, nameAt);
  }

  /** The only valid namespace; `undefined` if the template has `{ns}`. */
  get onlyNamespace(): string | undefined {
    return this.#between === undefined ? ONLY_NAMESPACE : undefined;
  }

  keyOf(resource: ResourceKey): string {
    const { namespace, name } = keyParts(resource);
    if (this.#between === undefined) return this.#before + name + this.#after;
    return this.#before + this.#escaped(namespace, this.#between) + this.#between + name + this.#after;
  }

  /** What follows the name in every key. */
  get suffix(): string {
    return this.#after;
  }

  /** Returns a prefix of the keys of all matching resources. An empty namespace matches every namespace. */
  prefixOf(namespace: string, namePrefix: string): string {
    if (namespace === '' && this.#between !== undefined) return this.#before;
    const key = this.keyOf(resourceKey(namespace, namePrefix));
    return key.slice(0, key.length - this.#after.length);
  }

  /** Returns the keys of a lease's claims (its resources): the first as `key`, and any further ones as `others`. */
  locksOf(claims: readonly Claim[]): LeaseLocks {
    const [first] = claims;
    if (first === undefined) throw new RangeError('a lease needs at least one claim');
    const key = this.keyOf(first.resource);
    if (claims.length === 1) return { key };
    return { key, others: claims.slice(1).map(({ resource }) => this.keyOf(resource)) };
  }

  /** Returns a key's resource, or `undefined` if the key does not match the template. */
  resourceOf(key: string): ResourceKey | undefined {
    if (!key.startsWith(this.#before) || !key.endsWith(this.#after)) return undefined;
    const middle = key.slice(this.#before.length, key.length - this.#after.length);
    if (this.#between === undefined) return resourceKey(ONLY_NAMESPACE, middle);
    const at = middle.indexOf(this.#between);
    if (at < 0) return undefined;
    return resourceKey(this.#unescaped(middle.slice(0, at)), middle.slice(at + this.#between.length));
  }

  /**
   * Percent-encodes `%` and the separator in a namespace, so that two resources never share a key. Most namespaces
   * contain neither.
   */
  #escaped(namespace: string, between: string): string {
    // The separator is the first character after `{ns}`.
    const [end = ''] = between;
    if (!namespace.includes(end) && !namespace.includes('%')) return namespace;
    return namespace.replaceAll('%', '%25').replaceAll(end, `%${end.charCodeAt(0).toString(16).padStart(2, '0')}`);
  }

  #unescaped(namespace: string): string {
    return namespace.replace(/%([0-9a-f]{2})/g, (_, digits: string) =>
      String.fromCharCode(Number.parseInt(digits, 16)),
    );
  }

  /** Returns why one of the claims cannot be locked in this store, or `undefined` if all can. */
  problemOfAny(claims: readonly Claim[], { key, others = NO_KEYS }: LeaseLocks): string | undefined {
    let problem: string | undefined;
    for (let index = 0; index < claims.length && problem === undefined; index += 1) {
      const claim = claims[index];
      problem = claim && this.problemOf(claim.resource, index === 0 ? key : (others[index - 1] ?? ''));
    }
    return problem;
  }

  /** Returns why the resource cannot be locked in this store, or `undefined` if it can. */
  problemOf(resource: ResourceKey, key: string): string | undefined {
    if (key.length > MAX_KEY_LENGTH) {
      return `lock key too long: it has ${key.length} characters, and at most ${MAX_KEY_LENGTH} are allowed`;
    }
    if (this.#between !== undefined) return undefined;
    const { namespace } = keyParts(resource);
    if (namespace === ONLY_NAMESPACE) return undefined;
    return `the key template has no {ns}, so there is only the namespace ${ONLY_NAMESPACE}, not ${namespace}`;
  }
}
