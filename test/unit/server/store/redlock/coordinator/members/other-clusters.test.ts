import { expect } from 'chai';
import { MembershipRig, MembershipServer } from '#support/redlock/membership-rig.js';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';

describe('nodes of more than one cluster', () => {
  let rig: MembershipRig;
  let serial: number;
  beforeEach(() => {
    rig = new MembershipRig(0);
    serial = 0;
  });

  /** Starts a Redis for each letter, which is its node id. */
  const machines = (ids: string, network = 'here'): ModelRedis[] =>
    [...ids].map((id) => new ModelRedis(rig.world, id, { life: ++serial * 10, address: `${id}.${network}` }));

  function serverOn(redises: readonly ModelRedis[]): MembershipServer {
    const places = redises.map((redis) => ({ redis, address: redis.address }));
    return new MembershipServer(rig.world, places, rig.settings, ++serial);
  }

  async function found(redises: readonly ModelRedis[]): Promise<MembershipServer> {
    const server = serverOn(redises);
    await rig.until(() => server.votes().every(Boolean), 2 * rig.waitMs);
    await rig.world.advance(1_000);
    return server;
  }

  async function leaveRecord(redises: readonly ModelRedis[]): Promise<void> {
    await (await found(redises)).membership.close();
  }

  function redirect({ nodes }: MembershipServer, index: number, redis: ModelRedis): void {
    nodes[index].reconnect();
    nodes[index].redis = redis;
  }

  const recordsOn = (redises: readonly ModelRedis[]): unknown[] =>
    redises.map(({ keys }) => keys.get(NODE_KEYS.record));
  const grants = ({ membership }: MembershipServer): boolean => membership.blockingReason() === undefined;

  /** Neither a grant nor an extension is sent to a node without a stamp. */
  function expectNoVoters({ membership }: MembershipServer): void {
    expect([membership.voterSet.stamps, membership.leaseVoterSet.stamps]).to.deep.equal([{}, {}]);
  }

  for (const age of ['older', 'newer']) {
    it(`an added node with the ${age} record of a trial is refused until it is reset`, async () => {
      const [own, added] = [machines('abc'), machines('de')];
      for (const redises of age === 'older' ? [[added[0]], own] : [own, [added[0]]]) await leaveRecord(redises);
      const server = serverOn([...own, ...added]);
      await rig.world.advance(3 * rig.waitMs);
      expect(server.votes()).to.deep.equal([true, true, true, false, false]);
      expect(grants(server)).to.equal(true);
      const { message } = await rig.during(server.membership.reconfigure());
      expect(message).to.contain('cannot add d: it stores the record of another cluster');
      await rig.during(server.membership.reset('d'));
      await rig.world.advance(500);
      expect(await rig.during(server.membership.reconfigure())).to.include({ kind: 'done' });
      await rig.until(() => server.votes().every(Boolean), 3 * rig.waitMs);
    });
  }

  it('a starting server follows no record that the silent nodes could outnumber', async () => {
    const [own, added] = [machines('abc'), machines('de')];
    for (const redises of [own, [added[0]]]) await leaveRecord(redises);
    const server = serverOn([...own, ...added]);
    for (const node of server.nodes.slice(0, 3)) node.cut('both');
    for (const node of server.nodes.slice(0, 3)) {
      await rig.world.advance(2 * rig.waitMs);
      expectNoVoters(server);
      node.heal();
    }
    await rig.until(() => grants(server), 500);
    expect(server.membership.voterSet).to.include({ size: 3 });
  });

  it('a starting server neither follows nor overwrites two records that have as many nodes', async () => {
    const all = machines('abc');
    for (const redis of all.slice(0, 2)) await leaveRecord([redis]);
    const server = serverOn(all);
    await rig.world.advance(3 * rig.waitMs);
    expectNoVoters(server);
    expect(server.membership.blockingReason()).to.contain('a and b store unrelated records');
  });

  it('a wrong address that outlasts the quarantine stops no grants, and changes neither cluster', async () => {
    const [own, other] = [machines('abc'), machines('abc', 'there')];
    const server = await found(own);
    await leaveRecord(other);
    const before = recordsOn([...own, ...other]);
    redirect(server, 2, other[2]);
    for (let passedMs = 0; passedMs < 5 * rig.waitMs; passedMs += 100) {
      await rig.world.advance(100);
      expect(grants(server)).to.equal(true);
    }
    expect((await rig.during(server.membership.replace('c'))).message).to.contain('the record of another cluster');
    expect(recordsOn([...own, ...other])).to.deep.equal(before);
    redirect(server, 2, own[2]);
    await rig.until(() => server.votes().every(Boolean), 500);
  });

  it('a node of a newer cluster with equal addresses stops grants and extensions while it answers', async () => {
    const [own, twin] = [machines('abc'), machines('abc')];
    const [server, ofTwin] = [await found(own), await found(twin)];
    const before = recordsOn([...own, ...twin]);
    redirect(server, 2, twin[2]);
    redirect(ofTwin, 2, own[2]);
    await rig.world.advance(5 * rig.waitMs);
    expectNoVoters(server);
    expect(server.membership.blockingReason()).to.contain('cluster may have been replaced: c');
    expect(grants(ofTwin), 'an older record is no successor').to.equal(true);
    expect(recordsOn([...own, ...twin])).to.deep.equal(before);
    redirect(server, 2, machines('c')[0]);
    await rig.until(() => grants(server), 500);
  });

  it('a server follows the record on most nodes once its leases have expired, and changes back', async () => {
    const [own, twin] = [machines('abc'), machines('abc')];
    const server = await found(own);
    await leaveRecord(twin);
    const before = recordsOn([...own, ...twin]);
    for (const redises of [twin, own]) {
      server.holdLeases();
      await rig.world.advance(10);
      for (const index of [1, 2]) redirect(server, index, redises[index]);
      await rig.world.advance(10);
      expect(await rig.until(() => grants(server), 2 * rig.waitMs)).to.be.above(rig.settings.maxTtlMs);
    }
    expect(recordsOn([...own, ...twin])).to.deep.equal(before);
  });

  it('a server that started on the record of a trial leaves it when the other nodes have bootstrapped', async () => {
    const [own, added] = [machines('abc'), machines('de')];
    for (const redises of [own, [added[0]]]) await leaveRecord(redises);
    const running = serverOn([...own, ...added]);
    await rig.until(() => grants(running), 500);
    for (const redis of own) redis.restart('empty');
    const started = serverOn([...own, ...added]);
    await rig.world.advance(500);
    expect(started.membership.voterSet).to.include({ size: 1 });
    await rig.until(() => !grants(started), 3 * rig.waitMs);
    expectNoVoters(started);
    expect(await rig.until(() => grants(started), 3 * rig.waitMs)).to.be.above(rig.settings.maxTtlMs);
    expect(started.membership.voterSet).to.deep.equal(running.membership.voterSet);
  });

  it('a reset ends the doubt about a replacement that was tried out at the address of a member', async () => {
    const [own, [spare]] = [machines('abc'), machines('c')];
    const servers = [await found(own), await found(own)];
    for (const { nodes } of servers) nodes[2].cut('both');
    await leaveRecord([spare]);
    for (const server of servers) {
      redirect(server, 2, spare);
      server.nodes[2].heal();
    }
    await rig.until(() => !servers.some(grants), 10_000);
    await rig.during(servers[0].membership.reset('c'));
    await rig.until(() => servers.every((server) => grants(server) && server.votes().every(Boolean)), 3 * rig.waitMs);
  });

  it('removed nodes do not outvote the only member', async () => {
    const all = machines('abc');
    const server = await found(all);
    await rig.during(server.membership.reconfigure(['b', 'c']));
    await rig.until(() => server.membership.voterSet.size === 1, 3 * rig.waitMs);
    const other = serverOn(all);
    for (const _ of ['once', 'twice']) {
      await rig.world.advance(500);
      all[0].restart('empty');
      await rig.world.advance(3 * rig.waitMs);
      expect([server, other].map(grants)).to.deep.equal([true, true]);
    }
  });

  describe('after two of three machines were replaced', () => {
    async function moveTwo(kept: ModelRedis): Promise<MembershipServer> {
      const moved = serverOn([kept, ...machines('bc', 'new')]);
      await rig.world.advance(200);
      for (const id of ['b', 'c']) await rig.during(moved.membership.replace(id));
      return moved;
    }

    for (const shared of ['a tag', 'an address']) {
      it(`a server never returns to the old ones if the new record shares ${shared}`, async () => {
        const own = machines('abc');
        const old = await found(own);
        old.nodes[0].cut('both');
        if (shared === 'an address') own[0].restart('empty');
        const moved = await moveTwo(own[0]);
        await rig.until(() => grants(moved), 5 * rig.waitMs);
        old.nodes[0].heal();
        await rig.until(() => !grants(old), 1_000);
        for (let passedMs = 0; passedMs < 30_000; passedMs += 100) {
          if (passedMs % 10_000 === 1_000) own[0].restart('empty');
          await rig.world.advance(100);
          expect([old, moved].map(grants)).to.deep.equal([false, true]);
        }
      });
    }

    for (const situation of ['in a slow deploy', 'that it could not see']) {
      it(`the quarantine counts from a last use of the old ones ${situation}`, async () => {
        rig = new MembershipRig(0, { maxTtlMs: 15_000 });
        const own = machines('abc');
        let old = await found(own);
        const moved = await moveTwo(own[0]);
        if (situation === 'that it could not see') {
          await old.membership.close();
          await rig.world.advance(8_000);
          moved.nodes[0].cut('both');
          old = serverOn(own);
        }
        await rig.world.advance(2 * rig.waitMs);
        expect([old, moved].map(grants)).to.deep.equal([true, false]);
        await old.membership.close();
        await rig.world.advance(6_000);
        moved.nodes[0].heal();
        expect(6_000 + (await rig.until(() => grants(moved), 2 * rig.waitMs, 50))).to.be.above(rig.waitMs);
      });
    }
  });
});
