import { hashOf, tokenOf } from '#support/redis-entries.js';
import { recordOf } from '#support/redlock/admit-nodes.js';
import { isMask, isShared, maskOf, sharersIn } from '#support/redlock/model-readers.js';
import { ballotKey, ballotOf, nowUs, stampOf, WRONG_TYPE } from '#support/redlock/script-context.js';
import type { Hash } from '../../../server/src/core/names.js';
import {
  type ClusterRecord,
  type MembershipStamp,
  nodeTag,
  tagOf,
} from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type { CopyStep, TargetLock } from '../../../server/src/store/redlock/coordinator/nodes/copy-steps.js';
import {
  anyValueOf,
  type BatchOperation,
  type BatchOperations,
  type ControlCommand,
  type LeaseLocks,
  type LockValue,
  lockValue,
  type NodeAcquireEntry,
  type NodeAdoptEntry,
  type NodeToken,
  sharedValue,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { type Choice, COPY_STEPS, type EntryChoice } from './conformance-choices.js';
import type { ModelSide } from './conformance-model.js';
import { lockKey } from './conformance-settings.js';
import { NODE, SERVERS, type Step } from './conformance-steps.js';

const PLAIN: EntryChoice = { name: 0, secret: 0, token: 0, value: 0, expiry: 0, more: 0, beside: 0 };
const HASHES: readonly Hash[] = ['a1', 'b2', 'c3', 'd4'].map(hashOf);
const EXPIRIES_MS = [30_000, 1_000, 250, 500.4, 60_000, 5_000, 2_000, 10_000];
const STEPS_US = [
  0, 137, 1_000, 90_000, 240_000, 300_000, 450_000, 1_100_000, 3_000_000, 4_999_000, 12_000_000, 40_000_000,
  310_000_000, 700_000_000, -137, -1_000, -100_000, -450_000, -2_000_000, -4_000_000, -12_000_000, -60_000_000,
];
const PLANTED_TEXTS = ['foreign', '', '9007199254740000', '1', `${HASHES[0]}:none`, '99999999999999999999'];

/** Turns random choices into steps, using the model's state to aim at boundary cases. */
export class Chooser {
  /** The values proposed for each lock, newest first. */
  readonly #proposed = new Map<string, LockValue[]>();
  #lastToken = 0;
  #numbers = 0;

  constructor(private readonly model: ModelSide) {}

  step(choice: Choice): Step {
    const { kind, server } = choice;
    const [first = PLAIN] = choice.entries;
    switch (kind) {
      case 'time':
        return { kind, byUs: STEPS_US[(first.more + first.token) % STEPS_US.length] ?? 0 };
      case 'plant':
        return this.#plant(first);
      case 'vanish':
        return { kind, key: this.#anyKey(first) };
      case 'flush':
      case 'new history':
        return { kind };
      case 'restart':
        return { kind, memory: first.more % 2 === 0 ? 'kept' : 'empty' };
      case 'verified':
      case 'script flush':
        return { kind, server };
      case 'acquire':
      case 'hand_off':
      case 'release':
      case 'extend':
      case 'adopt':
      case 'repair':
      case 'forget':
      case 'read':
      case 'scan':
      case 'free_slots':
        return this.#batch(kind, choice);
      default:
        return { kind: 'control', server, command: this.#controlCommand(kind, server, choice.entries) };
    }
  }

  #batch<V extends BatchOperation>(operation: V, { server, memory, entries }: Choice): Step {
    const make: (entry: EntryChoice, server: number) => BatchOperations[V]['entry'] = this.#makers[operation];
    const isStranger = this.model.scene.stranger && server === 2;
    const expectedStamps = {
      [NODE]: isStranger ? ('another one' as MembershipStamp) : stampOf(this.model.context(server)),
    };
    const batch = {
      operation,
      entries: entries.map((entry) => withMetadata(make(entry, server), operation, entry)),
      expectedStamps,
    };
    return { kind: 'batch', server, batch, outOfMemory: memory === 7 };
  }

  readonly #makers: {
    readonly [V in BatchOperation]: (entry: EntryChoice, server: number) => BatchOperations[V]['entry'];
  } = {
    acquire: (entry, server) => this.#acquire(entry, server),
    hand_off: (entry, server) => {
      const key = this.#key(entry);
      return { key, from: this.#values(key, entry), value: this.#fresh(entry, server), expiryMs: expiryMs(entry) };
    },
    release: (entry, server) => {
      const key = this.#key(entry);
      const values = this.#values(key, entry);
      const tombstone = [tokenOf(values[0] ?? ''), 0, this.#token(entry, server)][entry.token % 3] ?? 0;
      return { key, values, tombstone: tombstone || 0, waits: entry.more % 6 > 1 };
    },
    extend: (entry) => {
      const key = this.#key(entry);
      return { key, value: this.#known(key, entry.value), expiryMs: expiryMs(entry), isShared: this.#asReader(entry) };
    },
    adopt: (entry) => this.#adopt(entry),
    repair: (entry, server) => {
      const key = this.#key(entry);
      const value = this.#known(key, entry.value);
      const leftUs = [400_000, 20_000_000, 900, -1_000, 2_000_000][entry.more % 5] ?? 0;
      const now = nowUs(this.model.context(server));
      const put = entry.beside === 2 ? sharedValue(value) : value;
      return {
        key,
        value: put,
        token: tokenOf(value),
        ballot: this.#ballot(key, entry.token),
        notAfterUs: now + leftUs,
      };
    },
    free_slots: (entry) => ({ key: `${this.#key(entry)}\u0001`, of: 2, waits: false }),
    read: (entry) => ({ key: this.#key(entry) }),
    scan: (entry) => ({ key: this.#key(entry).slice(0, entry.more), cursor: '0' }),
    forget: (entry) => {
      const key = this.#key(entry);
      const leftMs = this.model.keys.expiresInMs(key);
      return { key, longerThanMs: [0, leftMs - 1_000, leftMs + 1_000, 44_477, Infinity][entry.more % 5] ?? 0 };
    },
  };

  #acquire(entry: EntryChoice, server: number): NodeAcquireEntry {
    const value = this.#fresh(entry, server);
    const locks = this.#locks(entry, value);
    const earlierHashes = HASHES.filter((hash, at) => !value.startsWith(hash) && (entry.more >> at) % 2 === 1);
    const isBeside = entry.beside === 2 && !this.model.scene.sharedKeys;
    return {
      ...{ ...locks, value: isBeside ? sharedValue(value) : value, expiryMs: expiryMs(entry) },
      ...{ earlierHashes, waits: entry.more % 6 > 1 },
    };
  }

  #adopt(entry: EntryChoice): NodeAdoptEntry {
    const key = this.#key(entry);
    const presented = this.#values(key, entry);
    const value = this.#remember(key, lockValue(this.#hash(entry), tokenOf(presented[0] ?? '') || 1));
    return {
      ...this.#locks(entry, value),
      presented,
      value,
      expiryMs: expiryMs(entry),
      isShared: this.#asReader(entry),
    };
  }

  /** Usually names the mode in which the lock is stored. */
  #asReader(entry: EntryChoice): boolean {
    return (this.model.keys.get(this.#key(entry))?.startsWith('~') === true) !== (entry.token % 8 === 6);
  }

  #controlCommand(kind: ControlCommand['kind'], server: number, entries: readonly EntryChoice[]): ControlCommand {
    const [{ more, token } = PLAIN] = entries;
    const context = this.model.context(server);
    const there = stampOf(context);
    const facts = { identity: context.identity, promotion: more % 16 === 15 ? 'promotion' : '' };
    const tag = nodeTag(`nonce-${token}`, facts);
    // Usually the node's real stamp, and a higher proposal number than before.
    const stamp = more % 8 === 7 ? ('another one' as MembershipStamp) : there;
    const number = more % 4 === 3 ? 1 : this.#nextNumber();
    switch (kind) {
      case 'poll':
        return {
          ...{ kind, tag },
          ...{
            maxTtlMs: [60_000, 30_000, 90_000][more % 3] ?? 0,
            server: SERVERS[server] ?? '',
            sees: more % 2 ? ['a', 'b'] : [],
          },
        };
      case 'copy':
        return { kind, stamp, input: this.#copyStep(server, entries) };
      case 'retag':
        return { kind, tag };
      case 'prepare':
        return { kind, stamp, number };
      case 'accept':
        return { kind, stamp, number, record: this.#record(there, more) };
      case 'install':
        return { kind, record: this.#record(there, more), earlier: this.model.settings(server).configuration };
      default:
        return { kind };
    }
  }

  #copyStep(server: number, entries: readonly EntryChoice[]): CopyStep {
    const [first = PLAIN] = entries;
    const context = this.model.context(server);
    const { keys, scene } = this.model;
    // A ballot of another type fails the script, and no server copies shared keys.
    if (scene.sharedKeys || [0, 1, 2].some((name) => keys.get(ballotKey(lockKey(scene, name))) === WRONG_TYPE))
      return { step: 'survey', cursor: '0' };
    const copier = ['two 1', 'one 2'][first.token - 10] ?? 'one 1';
    if (first.expiry === COPY_STEPS.begin) {
      const quarantine = `${first.secret === 3 ? 7 : recordOf({}).foundedUs} 2 ${NODE}`;
      return { step: 'begin', copier, quarantine, maxTtlMs: 5_000 * first.more };
    }
    if (first.expiry === COPY_STEPS.scan) return { step: 'scan', cursor: '0', oldestUs: this.#token(first, server) };
    const locks = entries.map((entry) => this.#key(entry));
    if (first.expiry === COPY_STEPS.read) return { step: 'read', keys: locks };
    if (first.expiry === COPY_STEPS.note) return { step: 'note', copier, keys: locks };
    const floor = first.more % 2 === 0 && { floorUs: nowUs(context) - 10_000_000 };
    const copied = entries.map((entry) => this.#copiedLock(entry, server));
    return { step: 'write', copier, locks: copied, isRecheck: first.more % 3 === 1, ...floor };
  }

  /** Returns a lock that is free, or has a holder or two readers. Most values are masked. */
  #copiedLock(entry: EntryChoice, server: number): TargetLock {
    const isShared = entry.beside === 2;
    const leases = (entry.value === 7 ? [] : isShared ? [0, 1] : [0]).map((by) => {
      const value = this.#fresh({ ...entry, secret: entry.secret + by }, server);
      const stored = (entry.value + by) % 3 === 2 ? { value, metadata: 'copied holder' } : { value: maskOf(value) };
      return { ...stored, isShared, leftMs: Math.ceil(expiryMs(entry)) * (1 + by) };
    });
    return { key: this.#key(entry), ballot: this.#token(entry, server), leases };
  }

  #nextNumber(): number {
    this.#numbers += 1;
    return this.#numbers;
  }

  /** Returns a record that usually lists the node as a voting member. */
  #record(there: MembershipStamp, more: number): ClusterRecord {
    const tag = more % 8 === 6 ? undefined : tagOf(there);
    const memberEntry = tag === undefined ? ({ tag, since: 1, at: '' } as const) : { tag, at: '' };
    const generation = more % 4 === 2 ? 1 : this.#nextNumber();
    return recordOf({ [NODE]: memberEntry }, { key: `record-${generation}`, generation });
  }

  #plant(entry: EntryChoice): Step {
    const lock = this.#key(entry);
    const text = PLANTED_TEXTS[entry.more % PLANTED_TEXTS.length] ?? '';
    const what = entry.value % 2 === 0 ? ({ kind: 'list' } as const) : ({ kind: 'text', text } as const);
    const key = entry.token % 3 === 2 ? ballotKey(lock) : lock;
    return { kind: 'plant', key, what, expiryMs: entry.expiry % 2 === 0 ? undefined : expiryMs(entry) };
  }

  #anyKey(entry: EntryChoice): string {
    const keys = this.model.keys.keys();
    return keys[(entry.more + entry.token) % Math.max(1, keys.length)] ?? this.#key(entry);
  }

  #key({ name }: EntryChoice): string {
    return lockKey(this.model.scene, name);
  }

  /** Picks one to three keys for a lease, and remembers the value for each. */
  #locks({ name, more }: EntryChoice, value: LockValue): LeaseLocks {
    const key = lockKey(this.model.scene, name);
    const count = [1, 1, 2, 3][more >> 4] ?? 1;
    if (count === 1) return { key };
    const others = [1, 2].slice(0, count - 1).map((by) => lockKey(this.model.scene, (name + by) % 3));
    for (const other of others) this.#remember(other, value);
    return { key, others };
  }

  #hash({ secret }: EntryChoice): Hash {
    return HASHES[secret % HASHES.length] ?? hashOf('a1');
  }

  /** Returns a new value to acquire with. */
  #fresh(entry: EntryChoice, server: number): LockValue {
    return this.#remember(this.#key(entry), lockValue(this.#hash(entry), this.#token(entry, server)));
  }

  #remember(key: string, value: LockValue): LockValue {
    this.#proposed.set(key, [value, ...(this.#proposed.get(key) ?? [])].slice(0, 4));
    return value;
  }

  /** Picks a token near the clock, the window's edges, the ballot or the stored token. */
  #token(entry: EntryChoice, server: number): NodeToken {
    const context = this.model.context(server);
    const now = nowUs(context);
    const windowUs = context.settings.windowMs * 1_000;
    const lock = this.#key(entry);
    const ballot = this.#ballot(lock, 0) ?? now;
    const there = tokenOf(this.#standing(lock) ?? '') || now;
    const edges = [
      ...[ballot + 1, ballot, ballot - 1, there, there + 1, this.#lastToken],
      ...[now + windowUs, now + windowUs + 1, now - windowUs, now - windowUs - 1, now + windowUs - 1, now],
    ];
    const rising = Math.max(now, this.#lastToken + 1);
    const chosen = edges[entry.token - 12] ?? (rising > now + windowUs ? now : rising);
    const token = Number.isSafeInteger(chosen) && chosen > 0 ? chosen : now;
    this.#lastToken = token;
    return token;
  }

  #ballot(lock: string, offBy: number): NodeToken | undefined {
    if (offBy % 6 === 5 || this.model.keys.get(ballotKey(lock)) === WRONG_TYPE) return undefined;
    const ballot = ballotOf(this.model.context(0), lock);
    return ballot === undefined || offBy % 6 !== 4 ? ballot : ballot - 1;
  }

  /** Returns the stored value; for a read lock, the last reader's. */
  #standing(lock: string): string | undefined {
    const there = this.model.keys.get(lock);
    return isShared(there) ? (sharersIn(there, 0).at(-1)?.value ?? there) : there;
  }

  /** Picks a current, former or never-stored value. */
  #known(lock: string, which: number): LockValue {
    const there = this.#standing(lock);
    const proposed = this.#proposed.get(lock) ?? [];
    const status = there === undefined || there === WRONG_TYPE || isMask(there) ? proposed[0] : there;
    const known = [status, status, proposed[0], proposed[1], proposed[2], status, status][which];
    const value = (known ?? lockValue(HASHES[0] ?? hashOf('a1'), 1)) as LockValue;
    if (which === 5) return lockValue(value.slice(0, 32) as Hash, (tokenOf(value) || 1) + 1);
    return which === 6 ? lockValue(HASHES[1] ?? hashOf('b2'), tokenOf(value) || 1) : value;
  }

  #values(lock: string, { value, more, secret }: EntryChoice): readonly LockValue[] {
    const values = [this.#known(lock, value)];
    if (more % 4 === 1) values.push(this.#known(lock, (value + 2) % 8));
    if (more % 8 === 3) values.push(anyValueOf(HASHES[secret % HASHES.length] ?? hashOf('a1')));
    return values;
  }
}

/** Adds metadata to most entries that can carry it. */
function withMetadata<E extends object>(entry: E, operation: BatchOperation, { secret, more }: EntryChoice): E {
  const isLease = 'value' in entry && /^~?[0-9a-f]{32}:\d{1,16}$/.test(String(entry.value));
  return isLease && operation !== 'extend' && more % 5 !== 4 ? { ...entry, metadata: `holder ${secret}` } : entry;
}

function expiryMs({ expiry }: EntryChoice): number {
  return EXPIRIES_MS[expiry % EXPIRIES_MS.length] ?? 1_000;
}
