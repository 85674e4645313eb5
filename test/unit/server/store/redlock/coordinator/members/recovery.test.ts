import { expect } from 'chai';
import { MembershipRig, type MembershipServer } from '#support/redlock/membership-rig.js';
import { ModelNode } from '#support/redlock/model-node.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';
import { SeededRandom } from '#support/seeded-random.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import {
  type MembershipStamp,
  recordKeyOf,
} from '../../../../../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import { RedlockStore } from '../../../../../../../server/src/store/redlock/coordinator/redlock-store.js';

describe('a cluster of nodes', () => {
  it('bootstraps once every lease that its nodes may have lost has expired', async () => {
    const rig = new MembershipRig();
    const server = rig.server();
    await rig.world.advance(rig.waitMs - 100);
    expect(server.votes()).to.not.include(true);
    expect(server.membership.blockingReason()).to.match(/^redis-1 is quarantined for another 1 s, redis-2/);
    await rig.until(() => server.votes().every(Boolean), 500);
    expect(server.membership.blockingReason()).to.equal(undefined);
    expect(server.count('node_quarantined')).to.equal(5);
    expect(server.count('node_admitted')).to.equal(5);
  });

  it('does not renew a stamp that a clock jump expired while the verdict is pending (S1)', async () => {
    for (let phaseMs = 0; phaseMs < 2_000; phaseMs += 50) {
      const rig = new MembershipRig();
      const server = await rig.ready();
      await rig.world.advance(phaseMs);
      server.holdLeases();
      await rig.world.advance(100);
      // Without these two nodes the verdict takes a second, during which other servers trust the node's stamp.
      for (const node of server.nodes.slice(3)) node.cut('both');
      const redis = rig.redis(2);
      const stampBefore = redis.keys.get(NODE_KEYS.membership);
      redis.stepClock(2 * rig.settings.stampTtlMs);
      await rig.world.advance(300);
      redis.stepClock(-2 * rig.settings.stampTtlMs);
      expect(redis.keys.get(NODE_KEYS.membership), `${phaseMs} ms after a poll`).not.to.equal(stampBefore);
    }
  });

  it('needs all nodes to bootstrap, and names the missing ones', async () => {
    const rig = new MembershipRig(3);
    rig.redis(2).stop();
    const server = rig.server();
    await rig.world.advance(2 * rig.waitMs);
    expect(server.votes()).to.not.include(true);
    expect(server.membership.blockingReason()).to.contain(
      'redis-3 must answer as well: bootstrapping a cluster needs all its nodes',
    );
    rig.redis(2).start('empty');
    await rig.until(() => server.membership.blockingReason() === undefined, 2 * rig.waitMs);
  });

  it('skips the quarantine only if it is declared new', async () => {
    const rig = new MembershipRig();
    const server = rig.server();
    await rig.world.advance(50);
    rig.redis(3).keys.set('holdfast:default:lock:old', 'x');
    expect(await rig.during(server.membership.declareNew())).to.deep.equal({
      kind: 'refused',
      message: 'redis-4 is not empty: holdfast:default:lock:old',
    });
    rig.redis(3).wipe();
    rig.redis(1).stop();
    await rig.world.advance(50);
    expect(await rig.during(server.membership.declareNew())).to.include({ kind: 'refused' });
    rig.redis(1).start('empty');
    await rig.world.advance(300);
    expect(await rig.during(server.membership.declareNew())).to.include({ kind: 'done' });
    await rig.until(() => server.votes().every(Boolean), 100);
    for (const redis of rig.redises) redis.wipe();
    await rig.world.advance(1_500);
    expect(await rig.during(server.membership.declareNew())).to.include({ kind: 'refused' });
    expect(server.votes()).to.not.include(true);
  });

  it('bootstraps once, whichever server is first', async () => {
    const rig = new MembershipRig();
    const servers = [rig.server(), rig.server(), rig.server()];
    await rig.until(() => servers.every(({ membership }) => membership.blockingReason() === undefined), 3 * rig.waitMs);
    const records = rig.redises.map((redis) => redis.keys.get(NODE_KEYS.record));
    expect(new Set(records).size).to.equal(1);
  });

  it('gets no bootstrap proposal from a server that has seen its stamps but not read its record', async () => {
    const rig = new MembershipRig(3);
    const late = rig.server();
    const proposedAt: MembershipStamp[] = [];
    let pollDelayMs = 0;
    // Its proposals fail, so it keeps repeating them.
    for (const node of late.nodes) {
      const send = node.command.bind(node);
      node.command = (command, answered) => {
        if (command.kind === 'prepare') proposedAt.push(command.stamp);
        const sent = command.kind === 'prepare' ? ({ kind: 'census' } as const) : command;
        rig.world.after(command.kind === 'poll' ? pollDelayMs : 0, () => send(sent, answered));
      };
    }
    await rig.until(() => proposedAt.length > 0, 2 * rig.waitMs);
    pollDelayMs = 900;
    await rig.ready();
    await rig.until(() => late.votes().every(Boolean), 3_000);
    expect(proposedAt.map(recordKeyOf).filter(Boolean)).to.deep.equal([]);
  });

  it('changes its record even if an older release has left that record as the accepted proposal', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    const record = JSON.parse(
      rig
        .redis(0)
        .keys.get(NODE_KEYS.record)
        ?.replace(/^[^{]*/, '') ?? '',
    );
    for (const node of server.nodes) {
      const stamp = node.redis.keys.get(NODE_KEYS.membership) as MembershipStamp;
      const accepted = new Promise((resolve) => node.command({ kind: 'accept', stamp, number: 1, record }, resolve));
      expect(await rig.during(accepted)).to.nested.include({ 'outcome.accepted': true });
    }
    rig.redis(2).wipe();
    await rig.until(() => server.votes().includes(false), 3_000);
    await rig.until(() => server.votes().every(Boolean), 2 * rig.waitMs);
  });

  it('waits for the greatest TTL of any server, including one that joins later', async () => {
    const rig = new MembershipRig();
    const short = rig.server();
    await rig.world.advance(1_000);
    const long = rig.server({ maxTtlMs: 4_000 });
    await rig.world.advance(100);
    await long.membership.close();
    const tookMs = await rig.until(() => short.votes().includes(true), 10_000);
    expect(tookMs + 1_100).to.be.within(5_080, 5_380);
  });

  for (const when of ['before', 'after']) {
    it(`ignores the TTL of a server with another key template that starts ${when} most nodes restart`, async () => {
      const rig = new MembershipRig(3);
      const server = await rig.ready();
      const stray = { keyTemplate: 'locks:{ns}:{name}', maxTtlMs: 3_600_000 };
      if (when === 'before') rig.server(stray);
      await rig.world.advance(3_000);
      for (const index of [0, 1]) rig.redis(index).restart('empty');
      if (when === 'after') rig.server(stray);
      await rig.world.advance(2 * rig.waitMs);
      expect(server.membership.blockingReason()).to.equal(undefined);
    });
  }

  it('waits for the TTL of a server with another window, which can extend leases, and names that TTL', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    const other = rig.server({ windowMs: 700, maxTtlMs: 3_600_000 });
    await rig.world.advance(100);
    await other.membership.close();
    for (const index of [0, 1]) rig.redis(index).restart('empty');
    await rig.world.advance(3 * rig.waitMs);
    expect(server.membership.blockingReason()).to.contain('(a server has or had --max-ttl 3600s)');
  });

  it('gives a server no vote on a node that has not stored its TTL', async () => {
    const rig = new MembershipRig(3);
    await rig.ready();
    const long = rig.server({ maxTtlMs: 3_600_000 });
    for (const node of long.nodes) node.requestMs = () => 20;
    await rig.until(() => long.votes()[0] === true, 100);
    expect(rig.redis(0).keys.stored(NODE_KEYS.serverTtls)).to.include.keys('3600000');
  });

  it('recovers after all nodes restart empty, once all answer and their leases have expired', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    for (const redis of rig.redises) redis.restart('empty');
    await rig.world.advance(rig.waitMs - 200);
    expect(server.votes()).to.not.include(true);
    await rig.until(() => server.votes().every(Boolean), 1_000);
    const late = rig.server();
    await rig.until(() => late.votes().every(Boolean), 100);
  });

  it('bootstraps again with new settings only if no server has the old ones', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    const other = rig.server({ windowMs: 700 });
    await rig.world.advance(200);
    const restart = async (): Promise<void> => {
      for (const redis of rig.redises) redis.restart('empty');
      await rig.world.advance(2 * rig.waitMs);
    };
    for (const _ of ['once', 'twice', 'three times']) {
      await restart();
      expect([server, other].map((each) => each.membership.blockingReason() === undefined)).to.deep.equal([
        true,
        false,
      ]);
    }
    await server.membership.close();
    await rig.world.advance(10_000);
    expect(other.membership.blockingReason()).to.contain('the cluster has --redis-window 500ms, not 700ms');
    await restart();
    await rig.until(() => other.membership.blockingReason() === undefined, 5_000);
  });

  it('bootstraps even if most nodes are wiped during the proposal', async () => {
    const rig = new MembershipRig(3);
    const server = rig.server();
    const wipedAsAsked = [0, 2].map((index) => {
      const node = server.nodes[index];
      const command = node.command.bind(node);
      let isWiped = false;
      node.command = (asked, answered) => {
        if (asked.kind === 'accept' && !isWiped) {
          rig.redis(index).wipe();
          isWiped = true;
        }
        command(asked, answered);
      };
      return () => isWiped;
    });
    await rig.until(() => wipedAsAsked.every((isWiped) => isWiped()), 2 * rig.waitMs);
    await rig.until(() => server.votes().every(Boolean), 2 * rig.waitMs);
  });

  it('does not bootstrap if a node stops answering during the proposal', async () => {
    const rig = new MembershipRig(3);
    const server = rig.server();
    const [, , node] = server.nodes;
    const command = node?.command.bind(node);
    if (node === undefined || command === undefined) throw new RangeError('there is no third node');
    let isAsked = false;
    node.command = (asked, answered) => {
      if (asked.kind === 'accept' && !isAsked) {
        rig.redis(2).stop();
        isAsked = true;
      }
      command(asked, answered);
    };
    await rig.until(() => isAsked, 2 * rig.waitMs);
    await rig.world.advance(2 * rig.waitMs);
    expect(server.votes()).to.not.include(true);
    rig.redis(2).start('empty');
    await rig.until(() => server.votes().every(Boolean), 2 * rig.waitMs);
  });

  it('outlasts the leases of 0.1.0, changes no member while it runs, and stops it with the first change', async () => {
    const rig = new MembershipRig(3).withoutCopies();
    for (const redis of rig.redises) {
      redis.keys.set(NODE_KEYS.v1Admission, 'any', 90_000);
      redis.keys.set(NODE_KEYS.v1Configuration, `${rig.settings.configuration.hash}/1`);
      redis.keys.set(NODE_KEYS.maxTtl, '60000');
    }
    const server = rig.server();
    expect(await rig.until(() => server.votes().every(Boolean), 80_000)).to.be.above(60_000);
    rig.redis(2).wipe();
    await rig.world.advance(1_000);
    const message = 'servers of an earlier version have used these nodes within the last five minutes';
    expect((await rig.during(server.membership.replace('redis-3'))).message).to.contain(message);
    expect(rig.redis(0).keys.get(NODE_KEYS.v1Configuration), 'they go on').to.match(/\/1$/);
    await rig.until(() => rig.redis(0).keys.get(NODE_KEYS.v1Configuration)?.endsWith('/2') === true, 40_000);
  });
});

describe('a member of a cluster', () => {
  it('is quarantined after a wipe or restart, even with its data', async () => {
    for (const lose of ['wipe', 'empty', 'kept'] as const) {
      const rig = new MembershipRig().withoutCopies();
      const server = await rig.ready();
      server.holdLeases();
      if (lose === 'wipe') rig.redis(2).wipe();
      else rig.redis(2).restart(lose);
      await rig.world.advance(1_100);
      expect(server.votes(), lose).to.deep.equal([true, true, false, true, true]);
      const leastMs = 2 * rig.settings.windowMs;
      expect(await rig.until(() => server.votes()[2] === true, 4_000), lose).to.be.at.least(leastMs - 1_200);
    }
  });

  it('keeps its vote when it is examined again', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    for (const redis of rig.redises) redis.recheck();
    for (let passedMs = 0; passedMs < 10_000; passedMs += 100) {
      await rig.world.advance(100);
      expect(server.votes()).to.not.include(false);
    }
  });

  it('loses its vote after being a replica, because it may have another node’s data', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    rig.redis(2).promote();
    rig.redis(2).recheck();
    await rig.world.advance(50);
    expect(server.votes()).to.deep.equal([true, true, false, true, true]);
  });

  it('keeps its vote while no server runs, unless its clock jumped far ahead meanwhile', async () => {
    const rig = new MembershipRig(3, { stampTtlMs: 10_000 });
    const server = await rig.ready();
    await rig.world.advance(30_000);
    expect(server.votes(), 'polled throughout').to.deep.equal([true, true, true]);
    await server.membership.close();
    await rig.world.advance(60_000);
    const late = rig.server();
    await rig.until(() => late.votes().every(Boolean), 100);
    await late.membership.close();
    rig.redis(1).stepClock(700_000);
    rig.redis(1).sweep();
    rig.redis(1).stepClock(-700_000);
    const last = rig.server();
    await rig.world.advance(500);
    expect(last.votes()).to.deep.equal([true, false, true]);
  });

  it('is quarantined after an admin reset', async () => {
    const rig = new MembershipRig().withoutCopies();
    const server = await rig.ready();
    expect(await rig.during(server.membership.reset('redis-9'))).to.include({ kind: 'refused' });
    expect(await rig.during(server.membership.reset('redis-2'))).to.include({ kind: 'done' });
    await rig.world.advance(500);
    expect(server.votes()).to.deep.equal([true, false, true, true, true]);
    const [, report] = server.membership.report();
    expect(report).to.include({ id: 'redis-2', state: 'quarantined', version: 'redis 7.0.15' });
    expect(report?.quarantineLeftMs).to.be.within(1_500, rig.waitMs);
    expect(report?.clockOffsetMs).to.be.within(-1, 1);
    expect(report?.roundTripMs).to.be.within(0.4, 0.6);
  });

  it('has no vote at a new address until an operator approves it', async () => {
    const rig = new MembershipRig(3, {}, ['10.0.0.1', '10.0.0.2', '10.0.0.3']).withoutCopies();
    const first = await rig.ready();
    const moved = rig.server({}, { 2: { redis: rig.spare('redis-3'), address: '10.0.0.9' } });
    await rig.world.advance(10_000);
    expect(first.votes()).to.deep.equal([true, true, true]);
    expect(moved.votes()).to.deep.equal([true, true, false]);
    expect(moved.membership.report()[2]?.detail).to.equal(
      "is a different Redis from the cluster's redis-3: `holdfast admin replace redis-3` makes it the member",
    );
    expect(await rig.during(moved.membership.replace('redis-3'))).to.include({ kind: 'done' });
    await rig.world.advance(200);
    expect([first.votes()[2], moved.votes()[2]]).to.deep.equal([false, false]);
    await rig.until(() => moved.votes()[2] === true, 4_000);
    await rig.world.advance(10_000);
    expect(first.votes(), 'whose address leads to the old one').to.deep.equal([true, true, false]);
  });

  it('can be replaced with a majority at once, if all are approved and no server uses the old ones', async () => {
    const rig = new MembershipRig(3, {}, ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
    const first = await rig.ready();
    const at = (number: number) => ({ redis: rig.spare(`redis-${number}`), address: `10.0.1.${number}` });
    const moved = rig.server({}, { 1: at(2), 2: at(3) });
    await rig.world.advance(500);
    expect(await rig.during(moved.membership.replace('redis-2'))).to.include({ kind: 'done' });
    expect(await rig.during(moved.membership.replace('redis-3'))).to.include({ kind: 'done' });
    await rig.world.advance(20_000);
    expect(first.votes()).to.deep.equal([true, true, true]);
    expect(moved.votes()).to.deep.equal([true, false, false]);
    await first.membership.close();
    await rig.until(() => moved.votes().every(Boolean), 20_000);
  });

  it('is named for replacement after a majority loss, and two concurrent commands both succeed', async () => {
    const rig = new MembershipRig(3, {}, ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
    const first = await rig.ready();
    await first.membership.close();
    const moved = rig.server({}, { 1: { redis: rig.spare('redis-2'), address: '10.0.1.2' } });
    rig.redis(2).wipe();
    await rig.world.advance(20_000);
    const [, second, third] = moved.membership.report();
    expect(second?.detail).to.contain('is a different Redis from the cluster');
    expect(third?.detail).to.contain('redis-2 has a new address').and.to.contain('`holdfast admin replace redis-2`');
    const orders = [moved.membership.reconfigure(), moved.membership.replace('redis-2')];
    const [refusal, done] = await rig.during(Promise.all(orders));
    expect(refusal).to.deep.include({ kind: 'refused', message: third?.detail?.replace('waits: ', '') });
    expect(done).to.include({ kind: 'done' });
    await rig.until(() => moved.votes().every(Boolean), 20_000);
  });

  it('is replaced once, however often the command is repeated', async () => {
    const rig = new MembershipRig(3, {}, ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
    await rig.ready();
    const moved = rig.server({}, { 2: { redis: rig.spare('redis-3'), address: '10.0.0.9' } });
    await rig.world.advance(200);
    expect(await rig.during(moved.membership.replace('redis-3'))).to.include({ kind: 'done' });
    expect(await rig.during(moved.membership.replace('redis-3'))).to.include({ kind: 'refused' });
    await rig.until(() => moved.votes()[2] === true, 4_000);
  });

  it('keeps its vote when a stray server finds an empty Redis at the same address', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    const stray = rig.server({}, { 2: { redis: rig.spare('redis-3'), address: '' } });
    for (let passedMs = 0; passedMs < 20_000; passedMs += 100) {
      await rig.world.advance(100);
      expect(server.votes()).to.deep.equal([true, true, true]);
    }
    expect(stray.votes()).to.deep.equal([true, true, false]);
  });
});

describe('reconfiguring a cluster', () => {
  it('grows it from one node to three and shrinks it again', async () => {
    const rig = new MembershipRig(3).withoutCopies();
    const alone = rig.server({}, {}, 1);
    await rig.world.advance(50);
    expect(await rig.during(alone.membership.declareNew())).to.include({ kind: 'done' });
    const server = rig.server();
    await rig.world.advance(10_000);
    expect(server.votes(), 'nobody has said so').to.deep.equal([true, false, false]);
    expect(server.membership.blockingReason()).to.equal(undefined);
    expect(await rig.during(server.membership.reconfigure())).to.include({ kind: 'done' });
    await rig.until(() => server.votes().every(Boolean), 5_000);
    expect(server.membership.voterSet).to.include({ quorum: 2, size: 3 });
    expect(alone.membership.blockingReason()).to.contain('redis-2, redis-3');
    const again = rig.server({}, {}, 1);
    await rig.world.advance(100);
    expect(await rig.during(again.membership.reconfigure())).to.include({ kind: 'refused' });
    const gone = ['redis-2', 'redis-3'];
    expect(await rig.during(server.membership.reconfigure(gone))).to.include({ kind: 'done' });
    await rig.until(() => again.membership.blockingReason() === undefined, 5_000);
    expect(server.votes()).to.deep.equal([true, false, false]);
  });

  it('warns of a growth that ends leases for want of a copy', async () => {
    for (const [keyTemplate, size, dead, isWarned] of [
      ['{name}', 1, [], true],
      ['{name}', 3, [], false],
      ['{name}', 3, [2], true],
      ['{ns}:{name}', 1, [], false],
    ] as const) {
      const rig = new MembershipRig(size + 2, { keyTemplate });
      const server = await serverWithMembers(rig, size);
      for (const index of dead) rig.redis(index).stop();
      await rig.world.advance(3_000);
      const { kind, message } = await rig.during(server.membership.reconfigure());
      expect([kind, message.includes('no copy')], message).to.deep.equal(['done', isWarned]);
    }
  });

  it('waits between two additions, also at a server that starts meanwhile, and again after a node was away', async () => {
    const rig = new MembershipRig(5);
    const first = await serverWithMembers(rig, 1);
    await rig.during(first.membership.reconfigure());
    await rig.until(() => first.membership.mayVote(2), 1_000);
    await first.membership.close();
    const { membership, nodes } = rig.server();
    await rig.world.advance(500);
    expect(membership.report()[3]?.detail).to.equal('joins in a later step of the reconfiguration');
    nodes[1]?.cut('both');
    await rig.world.advance(2_000);
    expect(membership.voterSet.size).to.equal(3);
    await rig.until(() => membership.voterSet.size === 5, 5_000);
  });

  it('reaches its goal while an operator keeps repeating the command', async () => {
    const rig = new MembershipRig(5);
    const { membership } = await serverWithMembers(rig, 1);
    for (let tries = 0; tries < 50 && membership.voterSet.size < 5; tries += 1) {
      expect((await rig.during(membership.reconfigure())).kind).to.equal('done');
      await rig.world.advance(200);
    }
    expect(membership.voterSet.size).to.equal(5);
  });

  /** Returns a server that lists all nodes of the rig, of which the first `size` are members. */
  async function serverWithMembers(rig: MembershipRig, size: number): Promise<MembershipServer> {
    const founder = rig.server({}, {}, size);
    await rig.until(() => founder.votes().every(Boolean), 2 * rig.waitMs);
    await founder.membership.close();
    const server = rig.server();
    await rig.world.advance(100);
    return server;
  }

  const idsOf = (numbers: readonly number[]): string[] => numbers.map((number) => `redis-${number}`);

  for (const { what, size, listed = size, dead = [], without = [], why } of [
    { what: 'a fourth node beside a dead one', size: 3, listed: 4, dead: [3], why: 'replace or remove redis-3' },
    { what: 'a dead node as a new member', size: 3, listed: 5, dead: [5], why: 'cannot add redis-5' },
    { what: 'to keep only a dead node', size: 3, dead: [1], without: [2, 3], why: 'too few working nodes' },
    { what: 'to exchange the only node', size: 1, listed: 4, without: [1], why: 'must first grow to three' },
    { what: 'what an older server would get wrong', size: 5, dead: [4, 5], without: [2, 3, 4, 5], why: 'too few' },
  ]) {
    it(`refuses ${what}, and stores no goal`, async () => {
      const rig = new MembershipRig(listed);
      const { membership } = await serverWithMembers(rig, size);
      for (const number of dead) rig.redis(number - 1).stop();
      await rig.world.advance(100);
      const { kind, message } = await rig.during(membership.reconfigure(idsOf(without)));
      expect([kind, membership.generation]).to.deep.equal(['refused', 1]);
      expect(message).to.contain(why);
    });
  }

  it('removes a dead node first, in the record that stores the goal', async () => {
    const rig = new MembershipRig(3);
    const { membership } = await rig.ready();
    rig.redis(2).stop();
    await rig.world.advance(100);
    expect(await rig.during(membership.reconfigure(idsOf([2, 3])))).to.include({ kind: 'done' });
    expect(membership.generation).to.equal(2);
    expect(membership.voterSet.stamps).to.have.keys(idsOf([1, 2]));
    await rig.until(() => membership.voterSet.size === 1 && membership.blockingReason() === undefined, 2 * rig.waitMs);
  });

  it('postpones a step that would leave no quorum because a node has died since the command', async () => {
    const rig = new MembershipRig(5);
    const server = await rig.ready();
    const { membership } = server;
    expect(await rig.during(membership.reconfigure(idsOf([2, 3, 4, 5])))).to.include({ kind: 'done' });
    server.nodes[0].cut('both');
    await rig.world.advance(5 * rig.waitMs);
    expect([membership.voterSet.size, membership.blockingReason()]).to.deep.equal([3, undefined]);
    server.nodes[0].heal();
    await rig.until(() => membership.voterSet.size === 1, 3 * rig.waitMs);
  });

  it('changes the window, and the other servers report the conflict', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    const other = rig.server({ windowMs: 700 });
    await rig.world.advance(100);
    expect(other.membership.blockingReason()).to.contain('the cluster has --redis-window 500ms, not 700ms');
    expect(await rig.during(other.membership.reconfigure())).to.include({ kind: 'done' });
    await rig.world.advance(2_000);
    expect(other.membership.blockingReason()).to.equal(undefined);
    expect(server.membership.blockingReason()).to.contain('the cluster has --redis-window 700ms, not 500ms');
  });

  it('suspends grants under a new key template while old leases may remain', async () => {
    const rig = new MembershipRig(3);
    const server = await rig.ready();
    server.holdLeases();
    const other = rig.server({ keyTemplate: 'locks:{ns}:{name}' });
    await rig.world.advance(100);
    expect(await rig.during(other.membership.reconfigure())).to.include({ kind: 'done' });
    expect(other.membership.blockingReason()).to.contain('key template changed: leases may remain under the old keys');
    await rig.until(() => other.membership.blockingReason() === undefined, 5_000);
  });

  it('lets a server with the old key template extend nothing, so that its leases expire', async () => {
    const rig = new MembershipRig(3);
    await rig.ready();
    const nodes = rig.redises.map((redis) => new ModelNode(redis, rig.settings));
    const events = { event: () => undefined, fatal: expect.fail };
    const store = new RedlockStore(rig.settings, nodes, { clock: rig.world, random: new SeededRandom(1), events });
    store.open();
    const on = new StoreOperations(() => store);
    const other = rig.server({ keyTemplate: 'locks:{ns}:{name}' });
    await rig.world.advance(100);
    const token = await rig.during(on.granted('a', grantee('one', { ttlMs: 2_000 })));
    expect(await rig.during(on.extend('a', 'one', token, 2_000))).to.equal('renewed');
    await rig.during(other.membership.reconfigure());
    await rig.until(() => store.nodes.blockingReason()?.includes('--redis-key-template') === true, 1_000);
    expect(await rig.during(on.extend('a', 'one', token, 2_000))).to.equal('unknown');
  });
});
