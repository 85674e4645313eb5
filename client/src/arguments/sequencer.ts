/** Writes and checks sequencers. docs/internals/sequencers.md defines the format. */
import { InvalidArgumentError } from '../errors.js';
import { invalid, show } from './validation.js';

/** What the receiver of a sequencer protects. Give either `lock` or `semaphore`. */
export interface SequencerOptions {
  /** The lock that the sender must hold, or several. A permit of a semaphore with that name is refused. */
  readonly lock?: string | readonly string[] | undefined;
  /** The semaphore of which the sender must hold permits. A lock with that name is refused. */
  readonly semaphore?: string | undefined;
  /** The namespace of the names. Default: `default`. */
  readonly namespace?: string | undefined;
}

/** The part of a lease that a sequencer carries. */
interface Grant {
  readonly namespace: string;
  readonly mode: 'exclusive' | 'shared';
  readonly token: bigint;
  readonly tokens: ReadonlyMap<string, bigint>;
  readonly slots: readonly number[];
  readonly ttlMs: number;
}

const FORMAT =
  /^hfs1\.([\w-]+)\.([xs])\.([1-9]\d{0,18})\.([1-9]\d{0,9})\.(\d{1,3}(?:~\d{1,3}){0,14})?\.([\w-]+(?:~[\w-]+)*)\.end$/;
/** Enough for 16 names of 1,024 bytes, the most that a server allows. */
const MAX_LENGTH = 24_576;
const MAX_TOKEN = 2n ** 63n - 1n;
/** The sender must not decide for how long a frozen receiver blocks its database. */
const MAX_TTL_MS = 60_000;

/** Encodes text as unpadded base64url, without the `Buffer` of Node.js. */
export function base64url(text: string): string {
  const binary = Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join('');
  return btoa(binary).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

/** Writes the sequencer of a lease or lock handle. Throws if reading its token does. */
export function formatSequencer({ mode, namespace, slots, token, tokens, ttlMs }: Grant): string {
  const names = Array.from(tokens.keys(), base64url).join('~');
  const terms = [mode === 'shared' ? 's' : 'x', token, Math.max(1, Math.ceil(ttlMs)), slots.join('~')];
  return ['hfs1', base64url(namespace), ...terms, names, 'end'].join('.');
}

/** Whether a value has the form of a sequencer. */
export function isSequencer(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_LENGTH && FORMAT.test(value);
}

/** Lists the options by which a receiver has said what it protects. */
export function kindsOf(options: SequencerOptions): readonly ('lock' | 'semaphore')[] {
  return (['lock', 'semaphore'] as const).filter((kind) => options[kind] !== undefined);
}

/** Checks a sequencer, and returns its grant with only the receiver's names and with a capped TTL. */
export function readSequencer(text: unknown, options: SequencerOptions): Grant {
  const [kind = 'lock', another] = kindsOf(options);
  const { [kind]: name, namespace = 'default' } = options;
  const names: unknown[] = [name].flat();
  if (another !== undefined || names.length === 0 || !names.every((each) => typeof each === 'string')) {
    throw invalid(kind, name, 'what the sender of the sequencer must hold, in either the option `lock` or `semaphore`');
  }
  if (!text) throw refusal('it is empty; the holder must send lease.sequencer');
  const [, space, mode, digits = '0', ttlMs, slots, held = ''] = (isSequencer(text) && FORMAT.exec(text)) || [];
  const token = BigInt(digits);
  if (token === 0n || token > MAX_TOKEN) throw refusal('it is malformed; pass the whole text of lease.sequencer');
  if (mode === 's') throw refusal('a shared lease guards no writes; use an exclusive lease');
  if (space !== base64url(namespace)) throw refusal(`its namespace is not ${show(namespace)}`);
  const missing = names.find((each) => !held.split('~').includes(base64url(each)));
  if (missing !== undefined) throw refusal(`its lease does not hold ${show(missing)}`);
  if (kind === 'lock' && slots !== undefined) throw refusal('it is for permits of a semaphore, not for a lock');
  if (kind === 'semaphore' && slots === undefined) throw refusal('it is for a lock, not for permits of a semaphore');
  return {
    namespace,
    mode: 'exclusive',
    token,
    tokens: new Map(names.map((each) => [each, token])),
    slots: slots?.split('~').map(Number) ?? [],
    ttlMs: Math.min(Number(ttlMs), MAX_TTL_MS),
  };
}

/** Checks the sequencer of permits. Tokens rise only within a slot, so compare the token for each of the slots. */
export function checkSequencer(
  sequencer: string,
  options: SequencerOptions & { readonly semaphore: string },
): { readonly token: bigint; readonly slots: readonly number[] };
/**
 * Checks that a sequencer comes from an exclusive lease on the given names, and returns its fencing token. Only your
 * store can tell whether that token is stale. For PostgreSQL, pass the sequencer to `fence` instead.
 *
 * @throws InvalidArgumentError if the sequencer is malformed, is a reader's, or is not for what `options` names.
 */
export function checkSequencer(sequencer: string, options: SequencerOptions): bigint;
export function checkSequencer(sequencer: string, options: SequencerOptions): bigint | Pick<Grant, 'token' | 'slots'> {
  const { token, slots } = readSequencer(sequencer, options ?? {});
  return options.semaphore === undefined ? token : { token, slots };
}

/** The message never quotes the value, which may be a secret that was sent by mistake. */
function refusal(why: string): InvalidArgumentError {
  return new InvalidArgumentError(`invalid sequencer: ${why}`, { reason: 'FIELD_INVALID', field: 'sequencer' });
}
