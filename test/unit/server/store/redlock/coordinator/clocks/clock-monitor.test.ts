import { expect } from 'chai';
import { MembershipRig } from '#support/redlock/membership-rig.js';
import { kindOf, NODE_KEYS } from '#support/redlock/node-keys.js';
import { offsetInterval } from '../../../../../../../server/src/store/redlock/coordinator/clocks/node-clock.js';

const ALL = [true, true, true, true, true];

describe('the clock monitor', () => {
  it('bounds a node’s offset by the send and receive times', () => {
    expect(offsetInterval(5_000_000, 1_000, 1_010)).to.deep.equal({ lowMs: 3_990, highMs: 4_000 });
  });

  it('revokes the vote of a node whose clock jumped ahead and back', async () => {
    const rig = new MembershipRig().withoutCopies();
    const server = await rig.ready();
    server.holdLeases();
    await rig.world.advance(200);
    rig.redis(1).stepClock(601_000);
    rig.redis(1).sweep((key) => kindOf(key) === 'ballot');
    await rig.world.advance(300);
    rig.redis(1).stepClock(-601_000);
    await rig.world.advance(100);
    expect(server.votes()).to.deep.equal([true, false, true, true, true]);
    expect(server.count('self_suspected')).to.equal(0);
    const shifts = server.events.flatMap((event) => (event.kind === 'clock_shifted' ? [Math.round(event.byMs)] : []));
    expect(shifts).to.deep.equal([601_000, -601_000]);
    const tookMs = await rig.until(() => server.votes()[1] === true, 2 * rig.waitMs);
    expect(tookMs).to.be.at.least(2 * rig.settings.windowMs);
  });

  it('notices within 100 ms while there are leases, within a second otherwise', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    rig.redis(1).stepClock(-200);
    expect(await rig.until(() => !server.votes()[1], 2_000)).to.be.at.most(1_010);
    server.holdLeases();
    await rig.world.advance(50);
    rig.redis(2).stepClock(200);
    expect(await rig.until(() => !server.votes()[2], 2_000)).to.be.at.most(105);
  });

  it('tolerates small steps and fast clocks, but not an accumulated shift', async () => {
    const rig = new MembershipRig().withoutCopies();
    const server = await rig.ready();
    server.holdLeases();
    rig.redis(1).stepClock(80);
    await rig.world.advance(100);
    expect(server.votes()).to.deep.equal(ALL);
    rig.redis(1).stepClock(80);
    await rig.world.advance(200);
    expect(server.votes()).to.deep.equal([true, false, true, true, true]);
  });

  it('suspends a suspect’s vote until the other nodes are measured', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    for (const node of server.nodes) node.replyMs = () => 40;
    server.nodes[1]?.reconnect();
    await rig.world.advance(300);
    if (server.nodes[1] !== undefined) server.nodes[1].replyMs = () => 0.25;
    await rig.world.advance(1_500);
    rig.redis(1).stepClock(5_000);
    await rig.until(() => !server.votes()[1], 2_000, 1);
    expect(server.count('clock_shifted')).to.equal(0);
    expect(server.membership.report()[1]?.detail).to.contain('is being checked');
    await rig.world.advance(200);
    expect(server.count('clock_shifted')).to.equal(1);
  });

  it('suspects the server, not the nodes, when all nodes shift equally', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    server.holdLeases();
    await rig.world.advance(200);
    server.nodes.forEach((node, index) => {
      node.replyMs = () => 0.25 + 3 * index;
    });
    server.clock.shift(-150);
    const before = rig.world.nowMs();
    await rig.until(() => server.membership.blockingReason() !== undefined, 500, 1);
    expect(server.membership.blockingReason()).to.match(/^this server is being checked/);
    expect(server.membership.canExtend(), 'extensions go on during the check').to.equal(true);
    await rig.until(() => server.membership.blockingReason() === undefined, 1_000, 1);
    expect(rig.world.nowMs() - before).to.be.at.most(400);
    expect(server.kinds()).to.deep.equal(['self_suspected', 'self_trusted']);
    expect(server.votes()).to.deep.equal(ALL);
  });

  it('blames two nodes that shifted equally when three others did not', async () => {
    const rig = new MembershipRig().withoutCopies();
    const server = await rig.ready();
    server.holdLeases();
    await rig.world.advance(200);
    rig.redis(1).stepClock(200_000);
    rig.redis(3).stepClock(200_000);
    await rig.world.advance(300);
    expect(server.kinds()).to.include('self_suspected');
    expect(server.count('clock_shifted')).to.equal(2);
    expect(server.votes()).to.deep.equal([true, false, true, false, true]);
    expect(server.membership.blockingReason()).to.equal(undefined);
  });

  for (const stallMs of [150, 10_000]) {
    it(`suspects no clock and no node after a stall of ${stallMs} ms, with answers in its buffers (C25)`, async () => {
      const rig = new MembershipRig();
      const server = await rig.ready();
      server.holdLeases();
      await rig.world.advance(200);
      for (const node of server.nodes) node.replyMs = () => 40;
      await rig.world.advance(100);
      server.holdLeases();
      server.clock.stall();
      await rig.world.advance(stallMs);
      server.clock.resume();
      expect(server.membership.blockingReason()).to.equal(undefined);
      await rig.world.advance(1_000);
      expect(server.kinds()).to.deep.equal([]);
      expect(server.votes()).to.deep.equal(ALL);
    });
  }

  it('admits the current tag after a clock was set back during the quarantine', async () => {
    const rig = new MembershipRig();
    const server = await rig.ready();
    rig.redis(0).wipe();
    await rig.world.advance(1_000);
    const before = rig.redis(0).keys.get(NODE_KEYS.membership);
    rig.redis(0).stepClock(-3_000);
    await rig.until(() => server.votes()[0] === true, 3 * rig.waitMs);
    expect(rig.redis(0).keys.get(NODE_KEYS.membership)).to.not.contain(before);
  });

  it('blames the node in a single-node cluster', async () => {
    const rig = new MembershipRig(1);
    const server = await rig.ready();
    rig.redis(0).stepClock(-1_000);
    await rig.until(() => server.count('clock_shifted') === 1, 2_100);
    expect(server.votes()).to.deep.equal([false]);
  });

  it('accepts any clock offset from a new process', async () => {
    const rig = new MembershipRig().withoutCopies();
    const server = await rig.ready();
    rig.redis(1).stop();
    rig.redis(1).stepClock(5_000);
    rig.redis(1).start('empty');
    await rig.world.advance(1_500);
    expect(server.membership.report()[1]?.state).to.equal('quarantined');
    expect(server.count('clock_shifted')).to.equal(0);
  });

  it('reports the median of the known clocks', async () => {
    const rig = new MembershipRig(4);
    const server = await rig.ready();
    const [a, b] = [rig.redis(0), rig.redis(3)];
    expect(server.membership.medianUs()).to.be.closeTo(a.clockUs, 1_000);
    a.stepClock(60);
    b.stepClock(60);
    await rig.world.advance(1_200);
    expect(server.membership.medianUs()).to.be.closeTo(rig.redis(1).clockUs + 30_000, 2_000);
    for (const redis of rig.redises) redis.stop();
    await rig.world.advance(10);
    expect(server.membership.medianUs()).to.equal(undefined);
  });
});
