import { expect } from 'chai';
import { CoordinatorRig, type RigServer } from '#support/redlock/coordinator-rig.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import { ballotKey } from '#support/redlock/node-keys.js';
import { SeededRandom } from '#support/seeded-random.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { AcquireAnswer, LeaseStore } from '../../../../../../server/src/core/ports/store.js';
import { Coordinator } from '../../../../../../server/src/store/redlock/coordinator/coordinator.js';
import { nodeQuarantineMs, quarantineMs } from '../../../../../../server/src/store/redlock/coordinator/settings.js';
import type { Voters } from '../../../../../../server/src/store/redlock/coordinator/voters.js';

const KEY = 'holdfast:default:lock:a';
/** A validity of 985 ms, and a deadline of 100 ms for every node's answer. */
const TTL_MS = 1_000;
/** After this time the nodes have run the calls, and the replies are in transit. */
const ANSWERS_UNDER_WAY_MS = 0.3;

describe('a quorum that arrives too late', () => {
  let rig: CoordinatorRig;
  let server: RigServer;

  beforeEach(async () => {
    rig = await CoordinatorRig.of(3);
    server = await rig.server();
  });

  /** Stalls the process while the replies arrive, and delivers them before its timers fire. */
  async function acquireAndStall(forMs: number): Promise<AcquireAnswer> {
    const asked = server.on.acquire('a', grantee('h', { ttlMs: TTL_MS }));
    await rig.pass(ANSWERS_UNDER_WAY_MS);
    rig.clock.stall(forMs);
    return rig.during(asked);
  }

  it('grants nothing, because validity counts from the call (A3, S3)', async () => {
    expect((await acquireAndStall(990)).kind).to.equal('unavailable');
    await rig.pass(10);
    expect(rig.values('a'), 'nothing is left, also where the answer came after the decision').to.deep.equal([
      undefined,
      undefined,
      undefined,
    ]);
    expect((await acquireAndStall(980)).kind, 'just in time').to.equal('granted');
  });

  it('grants nothing on a retry, which also counts from the first call', async () => {
    const ballot = String(rig.redis(1).clockUs + 3_000_000);
    for (const redis of rig.redises) redis.keys.set(ballotKey(KEY), ballot, 600_000);
    for (const number of [1, 2, 3]) rig.slowReplies(server, number, 20);
    const late = server.on.acquire('a', grantee('h', { ttlMs: TTL_MS }));
    await rig.pass(ANSWERS_UNDER_WAY_MS);
    rig.clock.stall(970);
    expect((await rig.during(late)).kind).to.equal('unavailable');
  });

  it('grants nothing in a hand-off', async () => {
    const token = await rig.during(server.on.granted('a', grantee('h')));
    const asked = server.on.handOff('a', { secret: 'h', token }, grantee('n', { ttlMs: TTL_MS }));
    await rig.pass(ANSWERS_UNDER_WAY_MS);
    rig.clock.stall(990);
    expect((await rig.during(asked)).kind).to.equal('unavailable');
  });
});

describe('a failed acquire', () => {
  let rig: CoordinatorRig;
  let server: RigServer;

  beforeEach(async () => {
    rig = await CoordinatorRig.of(5);
    server = await rig.server();
    for (const number of [1, 2, 3]) rig.redis(number).keys.set(KEY, 'somebody', 50_000);
  });

  it('is deleted from a node that accepts after the decision', async () => {
    for (const number of [4, 5]) rig.slowReplies(server, number, 20);
    expect((await rig.during(server.on.acquire('a', grantee('h')))).kind).to.equal('held');
    await rig.pass(10);
    expect(rig.values('a').slice(3), 'accepted, with the reply in flight').to.not.include(undefined);
    await rig.pass(50);
    expect(rig.values('a').slice(3)).to.deep.equal([undefined, undefined]);
  });

  it('is deleted from a node that accepted before its script failed', async () => {
    const node = server.nodes[3];
    if (node === undefined) throw new Error('there is no redis-4');
    const send = node.batch.bind(node);
    // The ACL denies the second key, but the script has already set the first.
    const fault = { kind: 'no_permission', message: 'denies this user a required permission' } as const;
    node.batch = (batch, answered) =>
      send(batch, (reply) => answered(batch.operation === 'acquire' ? { kind: 'fault', fault } : reply));
    expect((await rig.during(server.on.acquire('a', grantee('h')))).kind).to.equal('held');
    await rig.pass(50);
    expect(rig.values('a').slice(3)).to.deep.equal([undefined, undefined]);
  });

  it('is deleted from a node whose accept never arrives', async () => {
    rig.redis(1).keys.delete(KEY);
    for (const node of server.nodes.slice(3)) node.cut('replies');
    expect((await rig.during(server.on.acquire('a', grantee('h')))).kind).to.equal('held');
    expect(rig.values('a').slice(3), 'accepted, and nobody knows').to.not.include(undefined);
    for (const node of server.nodes.slice(3)) {
      node.heal();
      node.reconnect();
    }
    await rig.pass(500);
    expect(rig.values('a')).to.deep.equal([undefined, 'somebody', 'somebody', undefined, undefined]);
  });
});

describe('the quarantine', () => {
  it('outlasts twice the window, however short the leases', () => {
    const settings = redlockSettings({ maxTtlMs: 100 });
    expect(quarantineMs(settings, 100)).to.be.greaterThan(2 * settings.windowMs);
  });

  it('outlasts every accepted lease, including those of a departed server', () => {
    const settings = redlockSettings({ maxTtlMs: 100, windowMs: 100 });
    expect(nodeQuarantineMs(settings, 10_000)).to.be.greaterThan(10_000);
    expect(nodeQuarantineMs(settings, 0)).to.be.greaterThan(2 * settings.windowMs);
    expect(nodeQuarantineMs({ ...settings, maxTtlMs: 10_000, keyTemplate: '{name}' }, 0)).to.be.greaterThan(10_000);
  });
});

describe('a vote', () => {
  it('ignores and deletes the accept of a node that may not vote', async () => {
    const rig = await CoordinatorRig.of(3);
    const { nodes } = await rig.server();
    const suspects = new Set([1, 2]);
    const voters: Voters = {
      size: 3,
      voterSet: rig.voterSet,
      leaseVoterSet: rig.voterSet,
      nodeName: (node) => `redis-${node + 1}`,
      reachable: () => true,
      mayVote: (node) => !suspects.has(node),
      isMember: () => true,
      blockingReason: () => undefined,
      pausing: () => false,
      settling: () => false,
      confirmed: () => true,
      medianUs: () => rig.redis(1).clockUs,
      observed: () => undefined,
    };
    const ports = { clock: rig.clock, random: new SeededRandom(1), voters };
    const on = new StoreOperations(() => new Coordinator(rig.settings, nodes, ports) as unknown as LeaseStore);
    expect((await rig.during(on.acquire('a', grantee('h')))).kind).to.equal('unavailable');
    await rig.pass(10);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined]);
    suspects.clear();
    expect((await rig.during(on.acquire('a', grantee('h')))).kind).to.equal('granted');
  });

  it('refuses grants, and keeps running, while the nodes’ time is too late for a token', async () => {
    const rig = await CoordinatorRig.of(3);
    const server = await rig.server();
    for (const number of [1, 2]) rig.redis(number).stepClock(2 ** 53 / 1_000);
    const answer = await rig.during(server.on.acquire('a', grantee('h')));
    expect(answer.kind === 'unavailable' && answer.message).to.contain('node clocks wrong');
  });

  it('does not report a lease as lost while unresponsive nodes may have it', async () => {
    const rig = await CoordinatorRig.of(5);
    const server = await rig.server();
    const token = await rig.during(server.on.granted('a', grantee('h')));
    for (const number of [1, 2]) rig.redis(number).keys.delete(KEY);
    for (const number of [4, 5]) rig.redis(number).pause();
    expect(await rig.during(server.on.extend('a', 'h', token))).to.equal('unknown');
    for (const number of [4, 5]) rig.redis(number).resume();
    await rig.pass(200);
    expect(await rig.during(server.on.extend('a', 'h', token))).to.equal('renewed');
  });
});
