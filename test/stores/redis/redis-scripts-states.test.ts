import { expect } from 'chai';
import { ballotKey, hashOf, nextToken, nodeEntry, passing, TTL_MS } from '#support/redis-entries.js';
import { NodeRig } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { isShared, maskOf, sharersIn } from '#support/redlock/lock-values.js';
import { lockValue, sharedValue } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';
/** The second key of a multi-resource lock. It comes first in the entry, so a refusal must leave it as it was. */
const FIRST = 'holdfast:default:lock:orders/41';
const STORED_MS = TTL_MS / 2;

describe('the vote of a Redis node in each state of a lock', () => {
  let redis: RedisServer;
  let rig: NodeRig;
  let values: ReturnType<typeof newValues>;

  /** `moved` is the own lease under a new secret, and `next` is a new lease. */
  function newValues() {
    const [token, rivalToken] = [nextToken(), nextToken()];
    const [own, moved] = [lockValue(hashOf('a1'), token), lockValue(hashOf('c3'), token)];
    const [rival, next] = [lockValue(hashOf('b2'), rivalToken), lockValue(hashOf('d4'), nextToken())];
    return { own, moved, rival, next, ownMask: maskOf(own), rivalMask: maskOf(rival) };
  }

  const store = (value: string, key = KEY) => redis.client.set(key, value, 'PX', STORED_MS);
  const readers = (...all: string[]): string =>
    `~\n${all.map((value) => `${value} ${(Date.now() + STORED_MS) * 1_000}\n`).join('')}`;

  const STATES = {
    free: () => undefined,
    own: () => store(values.own),
    rival: () => store(values.rival),
    ownMask: () => store(values.ownMask),
    rivalMask: () => store(values.rivalMask),
    ownReader: () => store(readers(values.own)),
    rivalReader: () => store(readers(values.rival)),
    bothReaders: () => store(readers(values.own, values.rival)),
    maskedReader: () => store(readers(values.ownMask)),
    expiredReader: () => store(`${readers(values.rival)}${values.own} ${(Date.now() - 1_000) * 1_000}\n`),
    foreignText: () => store('somebody'),
    foreignType: () => redis.client.lpush(KEY, 'x'),
    foreignBallot: () => redis.client.lpush(ballotKey(KEY), 'x'),
    highBallot: () => store(String(nextToken(1_000)), ballotKey(KEY)),
    full: () => redis.client.config('SET', 'maxmemory', 1),
  };
  type Outcomes = Partial<Record<keyof typeof STATES, string>> & { otherwise: string };

  /** Names the values of a key. A reader has `~` in front, and `+` marks an expiry that a request has set. */
  async function holders(key: string): Promise<string> {
    const type = await redis.client.type(key);
    if (type !== 'string') return type;
    const [text, leftMs] = [String(await redis.client.get(key)), await redis.client.pttl(key)];
    const nowUs = Date.now() * 1_000;
    const name = (value: string, ms: number): string =>
      `${Object.entries(values).find(([, known]) => known === value)?.[0] ?? value}${ms > STORED_MS ? '+' : ''}`;
    if (!isShared(text)) return name(text, leftMs);
    const names = sharersIn(text, nowUs).map(({ endsUs, value }) =>
      name(value, Math.min(leftMs, Math.floor((endsUs - nowUs) / 1_000) - 1)),
    );
    return `~${names.sort().join(' ~')}`;
  }

  /** Each outcome is the vote, followed by the holders of each key that has changed. */
  function votes(
    title: string,
    send: () => Promise<{ kind: string; code?: string }>,
    outcomes: Outcomes,
    first?: () => string,
  ) {
    it(title, async () => {
      const [actual, expected]: Record<string, string>[] = [{}, {}];
      for (const [state, arrange] of Object.entries(STATES)) {
        await redis.client.flushall();
        await rig.declare();
        values = newValues();
        if (first !== undefined) await store(first(), FIRST);
        await arrange();
        const before = [await holders(FIRST), await holders(KEY)];
        const { kind, code = kind } = await send();
        await redis.client.config('SET', 'maxmemory', 0);
        const changed = [await holders(FIRST), await holders(KEY)].filter((after, index) => after !== before[index]);
        actual[state] = [code, ...changed].join(', ');
        expected[state] = outcomes[state as keyof Outcomes] ?? outcomes.otherwise;
      }
      expect(actual).to.deep.equal(expected);
    });
  }

  before(async () => {
    redis = await startRedis();
    rig = await NodeRig.verified(redis.url);
  });
  after(async () => {
    await rig?.node.close();
    await redis?.stop();
  });

  const UNREADABLE = { foreignType: 'wrong_type', foreignBallot: 'wrong_type' };
  const UNGRANTABLE = { ...UNREADABLE, highBallot: 'low', full: 'out_of_memory' };
  const ABSENT = { ...UNREADABLE, free: 'missing', highBallot: 'missing', full: 'missing' };
  const MASKS = { ownMask: 'masked', rivalMask: 'masked' };
  const NO_READER = { ...ABSENT, ...MASKS, maskedReader: 'masked', rivalReader: 'missing', expiredReader: 'missing' };
  const SEVERAL = { key: FIRST, others: [KEY] };

  const acquire = (isReader: boolean, more = {}) =>
    rig.vote(
      'acquire',
      nodeEntry(KEY, isReader ? sharedValue(values.next) : values.next, { earlierHashes: [hashOf('a1')], ...more }),
    );
  const extend = (isShared: boolean) => rig.vote('extend', { key: KEY, value: values.own, expiryMs: TTL_MS, isShared });
  const adopt = (isShared: boolean, more = {}) =>
    rig.vote('adopt', { key: KEY, value: values.moved, presented: [values.own], expiryMs: TTL_MS, isShared, ...more });
  const repair = (isReader: boolean) =>
    rig.vote('repair', {
      ...{ key: KEY, value: isReader ? sharedValue(values.own) : values.own, token: Number(values.own.slice(33)) },
      ...{ ballot: undefined, notAfterUs: (Date.now() + TTL_MS) * 1_000 },
    });

  votes('grants only a free lock to a writer', () => acquire(false), {
    ...UNGRANTABLE,
    free: 'ok, next+',
    own: 'mine',
    otherwise: 'held',
  });

  votes('grants a lock to a reader beside other readers only', () => acquire(true), {
    ...UNGRANTABLE,
    free: 'ok, ~next+',
    rivalReader: 'ok, ~next+ ~rival',
    expiredReader: 'ok, ~next+ ~rival',
    own: 'mine',
    ownReader: 'mine',
    bothReaders: 'mine',
    otherwise: 'held',
  });

  votes('grants a writer all keys or none', () => acquire(false, SEVERAL), {
    ...UNGRANTABLE,
    free: 'ok, next+, next+',
    own: 'mine',
    otherwise: 'held',
  });

  votes(
    'grants a reader all keys or none',
    () => acquire(true, { ...SEVERAL, earlierHashes: [] }),
    {
      ...UNGRANTABLE,
      free: 'ok, ~next+ ~rival, ~next+',
      // Indexing the readers of the first key is a write, after which Redis lets the script finish.
      full: 'ok, ~next+ ~rival, ~next+',
      ownReader: 'ok, ~next+ ~rival, ~next+ ~own',
      rivalReader: 'ok, ~next+ ~rival, ~next+ ~rival',
      expiredReader: 'ok, ~next+ ~rival, ~next+ ~rival',
      bothReaders: 'ok, ~next+ ~rival, ~next+ ~own ~rival',
      maskedReader: 'ok, ~next+ ~rival, ~next+ ~ownMask',
      otherwise: 'held',
    },
    () => readers(values.rival),
  );

  votes('hands off the holder’s value or mask', () => rig.vote('hand_off', passing(KEY, [values.own], values.next)), {
    ...UNGRANTABLE,
    free: 'ok, next+',
    own: 'ok, next+',
    ownMask: 'ok, next+',
    rivalMask: 'masked',
    otherwise: 'held',
  });

  votes('extends only the writer’s own value', () => extend(false), {
    ...ABSENT,
    ...MASKS,
    own: 'ok, own+',
    otherwise: 'lost',
  });

  votes('extends only the reader’s own line', () => extend(true), {
    ...NO_READER,
    ownReader: 'ok, ~own+',
    bothReaders: 'ok, ~own+ ~rival',
    otherwise: 'lost',
  });

  votes('moves only the writer’s own value to a new secret', () => adopt(false), {
    ...ABSENT,
    ...MASKS,
    own: 'ok, moved+',
    otherwise: 'lost',
  });

  votes('moves only the reader’s own line to a new secret', () => adopt(true), {
    ...NO_READER,
    ownReader: 'ok, ~moved+',
    bothReaders: 'ok, ~moved+ ~rival',
    otherwise: 'lost',
  });

  votes(
    'moves all keys of a writer or none',
    () => adopt(false, SEVERAL),
    { ...MASKS, own: 'ok, moved+, moved+', foreignType: 'wrong_type', otherwise: 'lost' },
    () => values.own,
  );

  votes(
    'moves all keys of a reader or none',
    () => adopt(true, SEVERAL),
    {
      ...MASKS,
      maskedReader: 'masked',
      ownReader: 'ok, ~moved+, ~moved+',
      bothReaders: 'ok, ~moved+, ~moved+ ~rival',
      foreignType: 'wrong_type',
      otherwise: 'lost',
    },
    () => readers(values.own),
  );

  votes(
    'releases only the holder’s value or mask',
    () => rig.vote('release', { key: KEY, values: [values.own], tombstone: nextToken() }),
    {
      ...UNREADABLE,
      own: 'released, none',
      ownMask: 'released, none',
      ownReader: 'released, none',
      maskedReader: 'released, none',
      bothReaders: 'released, ~rival',
      otherwise: 'gone',
    },
  );

  votes('restores a writer only on a free lock', () => repair(false), {
    ...UNREADABLE,
    free: 'ok, own+',
    full: 'out_of_memory',
    otherwise: 'refused',
  });

  votes('restores a reader beside other readers only', () => repair(true), {
    ...UNREADABLE,
    free: 'ok, ~own+',
    rivalReader: 'ok, ~own+ ~rival',
    expiredReader: 'ok, ~own+ ~rival',
    maskedReader: 'ok, ~own+ ~ownMask',
    full: 'out_of_memory',
    otherwise: 'refused',
  });

  const NO_LOCK = { free: 'absent', highBallot: 'absent', full: 'absent' };
  const forget = (longerThanMs: number) => rig.vote('forget', { key: KEY, longerThanMs });

  votes('forgets only foreign data among locks within the limit', () => forget(TTL_MS), {
    ...NO_LOCK,
    foreignType: 'forgotten, none',
    foreignBallot: 'forgotten',
    otherwise: 'kept',
  });

  votes('forgets any lock by force', () => forget(-1), {
    ...NO_LOCK,
    foreignBallot: 'forgotten',
    otherwise: 'forgotten, none',
  });

  votes('forgets nothing without a limit', () => forget(Infinity), {
    ...NO_LOCK,
    foreignBallot: 'absent',
    otherwise: 'kept',
  });
});
