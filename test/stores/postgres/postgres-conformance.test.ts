import { expect } from 'chai';
import { ModelDatabase } from '#support/postgres/model-database.js';
import { ModelPostgresStore } from '#support/postgres/model-postgres-store.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { SeededRandom } from '#support/seeded-random.js';
import { Batches } from '#support/stores/batches.js';
import {
  adoptEntry,
  claims,
  extendEntry,
  grantee,
  handOffEntry,
  hashOf,
  releaseEntry,
} from '#support/stores/store-entries.js';
import type { AcquireAnswer, AdoptAnswer, HandOffAnswer } from '../../../server/src/core/ports/index.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';

/** Override these for long runs, or to reproduce a failure. */
const SEQUENCES = Number(process.env['CONFORMANCE_RUNS'] ?? 10);
const SEED = Number(process.env['CONFORMANCE_SEED'] ?? 1);
const CALLS = 80;
/** The calls that follow, during a pause in which no lease ends. */
const PAUSED_CALLS = 40;
const KINDS = ['acquire', 'acquire', 'extend', 'extend', 'hand off', 'adopt', 'release', 'time', 'time'] as const;
const NAMES = ['a', 'b'];
const SECRETS = ['1', '2', '3'];
const SHARED = { mode: 'shared' } as const;
const TERMS = { clockRateDrift: 0.01, clockMarginMs: 5 };
/** A lease's remaining time is a multiple of this step, minus call latency. */
const STEP_MS = 8_000;
const TTLS_MS = [12_000, 28_000];

/** The model or the real database. Token values differ between them, so tokens are compared by grant order. */
class Side {
  readonly #tokens: bigint[] = [0n];

  constructor(
    readonly store: Batches,
    readonly passTime: (ms: number) => Promise<void>,
    readonly pause: () => Promise<unknown>,
  ) {}

  get granted(): number {
    return this.#tokens.length;
  }

  token(number: number): bigint {
    return this.#tokens[number] ?? 0n;
  }

  /** Normalizes a result by replacing its token with the token's index. */
  normalize(answer: AcquireAnswer | HandOffAnswer | AdoptAnswer | string | undefined): unknown {
    if (typeof answer !== 'object') return answer;
    if (answer.kind === 'held') return [answer.kind, answer.resource, answer.holder?.leaseId];
    if (!('token' in answer)) return answer.kind;
    const last = this.#tokens.at(-1) ?? 0n;
    if (answer.token > last) this.#tokens.push(answer.token);
    const previous = 'previous' in answer ? answer.previous : undefined;
    return [answer.kind, this.#tokens.indexOf(answer.token), 'hash' in answer ? answer.hash : previous];
  }
}

describe('the PostgreSQL store model', function () {
  this.timeout(120_000 + SEQUENCES * 10_000);
  let database: TestDatabase;
  let real: PostgresStore;

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
    real = await openStoreOn(database, TERMS);
  });
  after(async () => {
    await real.close();
    await database.stop();
  });

  function model(): Side {
    let nowMs = 1_000;
    const rows = new ModelDatabase(() => nowMs, TERMS);
    const store = new ModelPostgresStore('server', rows, {
      call: (run) => {
        // Tokens derive from the clock, so each call needs its own instant.
        nowMs += 1;
        queueMicrotask(() => run()());
      },
      announce: () => undefined,
    });
    const passTime = async (ms: number): Promise<void> => {
      nowMs += ms;
    };
    return new Side(new Batches(() => store), passTime, async () => rows.failOver(0, 3_600_000));
  }

  /** Picks a random operation to run on both sides. */
  function choose(random: SeededRandom, granted: number, isPaused: boolean): (side: Side) => Promise<unknown> {
    const name = random.pick(NAMES);
    const names = random.chance(0.3) ? NAMES : [name];
    const [secret, other] = [random.pick(SECRETS), random.pick(SECRETS)];
    const number = Math.max(0, granted - random.pick([1, 1, 1, 2, 3]));
    const to = grantee(secret, { ttlMs: random.pick(TTLS_MS) });
    const earlierHashes = random.chance(0.4) ? [hashOf(other)] : [];
    const kind = random.pick(KINDS.filter((each) => !isPaused || (each !== 'time' && each !== 'release')));
    const isDelivered = random.chance(0.7);
    const delivers = random.chance(0.5);
    const mode = random.chance(0.5) && SHARED;
    const wanted = claims(...names).map((claim) => ({ ...claim, ...mode }));
    return async (side) => {
      const [token, { store }] = [side.token(number), side];
      switch (kind) {
        case 'acquire':
          return side.normalize(
            (await store.acquire([{ claims: wanted, grantee: to, earlierHashes, waits: false }]))[0],
          );
        case 'extend':
          return (await store.extend([{ ...extendEntry(name, secret, token, to.ttlMs), ...mode }]))[0];
        case 'hand off':
          return side.normalize((await store.handOff([handOffEntry(name, { secret: other, token }, to)]))[0]);
        case 'adopt': {
          const entry = { ...adoptEntry(name, [other], token, to), claims: wanted, delivers };
          return side.normalize((await store.adopt([entry]))[0]);
        }
        case 'release':
          return (
            await store.release([
              { ...releaseEntry(name, secret, other), ...mode, token: isDelivered ? token : undefined },
            ])
          )[0];
        case 'time':
          return side.passTime(STEP_MS);
      }
    };
  }

  it(`matches a real database on ${SEQUENCES} random call sequences`, async () => {
    const seen = new Set<string>();
    for (let seed = SEED; seed < SEED + SEQUENCES; seed += 1) {
      await database.clear();
      const random = new SeededRandom(seed);
      const pause = () => database.client.query(`update holdfast.state set resumes_at = now() + interval '1 h'`);
      const sides = [model(), new Side(new Batches(() => real), (ms) => database.age(ms), pause)] as const;
      for (let call = 1; call <= CALLS + PAUSED_CALLS; call += 1) {
        if (call === CALLS + 1) for (const side of sides) await side.pause();
        const act = choose(random, sides[0].granted, call > CALLS);
        const [expected, answer] = [await act(sides[0]), await act(sides[1])];
        expect(answer, `CONFORMANCE_SEED=${seed}, call ${call}`).to.deep.equal(expected);
        seen.add(String(Array.isArray(answer) ? answer[0] : answer));
      }
    }
    expect([...seen]).to.include.members([
      ...['granted', 'held', 'mine', 'renewed', 'lost', 'adopted', 'released', 'gone', 'unavailable'],
    ]);
  });
});
