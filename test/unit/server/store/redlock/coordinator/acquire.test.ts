import { expect } from 'chai';
import { CoordinatorRig, type RigServer } from '#support/redlock/coordinator-rig.js';
import { ballotKey } from '#support/redlock/node-keys.js';
import { acquireEntry, grantee, hashOf, TTL_MS } from '#support/stores/store-entries.js';
import type { AcquireAnswer } from '../../../../../../server/src/core/ports/store.js';

describe('an acquire on a quorum of nodes', () => {
  let rig: CoordinatorRig;
  let server: RigServer;

  async function begin(size: number): Promise<void> {
    rig = await CoordinatorRig.of(size);
    server = await rig.server();
  }

  const acquire = (
    name: string,
    secret: string,
    earlier: readonly string[] = [],
    at = server,
  ): Promise<AcquireAnswer> => rig.during(at.on.acquire(name, grantee(secret), earlier));

  async function granted(name: string, secret: string, at = server): Promise<bigint> {
    const answer = await acquire(name, secret, [], at);
    if (answer.kind !== 'granted') throw new Error(`expected a grant, got ${JSON.stringify(answer)}`);
    return answer.token;
  }

  it('is granted in one call to each node, with the nodes’ time as its token', async () => {
    await begin(5);
    const before = server.nodes.map((node) => node.callsMade);
    const token = await granted('a', 'h');
    expect(server.nodes.map((node, index) => node.callsMade - (before[index] ?? 0))).to.deep.equal([1, 1, 1, 1, 1]);
    expect(Number(token)).to.be.closeTo(rig.redis(1).clockUs, 2_000_000);
    await rig.pass(1);
    expect(new Set(rig.values('a'))).to.deep.equal(new Set([`${hashOf('h')}:${token}`]));
  });

  it('reports held while a quorum has another value, with a retry delay', async () => {
    await begin(5);
    await granted('a', 'h');
    const answer = await acquire('a', 'x');
    expect(answer.kind).to.equal('held');
    if (answer.kind === 'held') expect(answer.retryAfterMs).to.be.within(TTL_MS - 100, 1.01 * TTL_MS + 5);
  });

  it('needs a quorum of accepts: three of five, not two', async () => {
    await begin(5);
    for (const number of [1, 2]) rig.redis(number).stop();
    await rig.pass(1);
    await granted('a', 'h');
    rig.redis(3).stop();
    await rig.pass(1);
    const answer = await acquire('b', 'h');
    expect(answer.kind).to.equal('unavailable');
    if (answer.kind === 'unavailable')
      expect(answer.message).to.match(/^3 of 5 nodes did not vote: redis-1 .*, redis-2 .*, redis-3 /);
  });

  it('fails at once when two of four nodes refuse', async () => {
    await begin(4);
    const other = await rig.server();
    for (const number of [1, 2]) rig.redis(number).pause();
    const [mine, theirs] = await rig.during(
      Promise.all([server.on.acquire('a', grantee('h')), other.on.acquire('a', grantee('x'))]),
    );
    expect([mine.kind, theirs.kind]).to.not.include('granted');
    for (const number of [1, 2]) rig.redis(number).resume();
    await rig.pass(50);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined]);
  });

  it('cleans up after a failure, including on nodes that did not answer (D3, C3)', async () => {
    await begin(5);
    const other = await rig.server();
    for (const number of [4, 5]) rig.redis(number).pause();
    rig.redis(3).keys.set('holdfast:default:lock:a', 'somebody', 5_000);
    expect((await acquire('a', 'h')).kind).to.equal('held');
    for (const number of [4, 5]) rig.redis(number).resume();
    await rig.pass(50);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, 'somebody', undefined, undefined]);
    await granted('a', 'x', other);
  });

  it('retries with a token above the ballots that refused it', async () => {
    await begin(5);
    const other = await rig.server();
    const first = await granted('a', 'h');
    await rig.during(server.on.releaseLease('a', 'h', first));
    // Simulates a grant by another server whose time estimate is slightly ahead.
    const ahead = Number(first) + 3_000_000;
    for (const redis of rig.redises) redis.keys.set(ballotKey('holdfast:default:lock:a'), String(ahead), 600_000);
    const second = await granted('a', 'x', other);
    expect(Number(second)).to.equal(ahead + 1);
    await rig.pass(10);
    expect(new Set(rig.values('a'))).to.deep.equal(new Set([`${hashOf('x')}:${second}`]));
  });

  it('ignores a ballot that no clock explains (E6)', async () => {
    await begin(5);
    const ballot = (number: number, token: number): void =>
      rig.redis(number).keys.set(ballotKey('holdfast:default:lock:a'), String(token), 600_000);
    const ahead = rig.redis(1).clockUs + 3_000_000;
    for (const number of [1, 2]) ballot(number, ahead);
    ballot(5, Number.MAX_SAFE_INTEGER);
    const token = await granted('a', 'h');
    expect(Number(token)).to.equal(ahead + 1);
    await rig.during(server.on.releaseLease('a', 'h', token));
    for (const number of [1, 2, 3]) ballot(number, Number.MAX_SAFE_INTEGER);
    const answer = await acquire('a', 'x');
    expect(answer).to.include({ kind: 'unavailable' });
    expect(answer.kind === 'unavailable' && answer.message).to.match(
      /^3 of 5 nodes did not vote: redis-1 has a ballot far ahead of/,
    );
  });

  it('reports a grant to an older secret of the request without adopting it (S6)', async () => {
    await begin(5);
    const token = await granted('a', 'h');
    const answer = await acquire('a', 'newer', ['never used', 'h']);
    expect(answer).to.deep.equal({ kind: 'mine', hash: hashOf('h'), token });
    await rig.pass(10);
    expect(new Set(rig.values('a'))).to.deep.equal(new Set([`${hashOf('h')}:${token}`]));
  });

  it('deletes an older secret’s minority values, and does not count them', async () => {
    await begin(5);
    const key = 'holdfast:default:lock:a';
    const stale = `${hashOf('older')}:${rig.redis(1).clockUs}`;
    for (const number of [1, 2]) rig.redis(number).keys.set(key, stale, 5_000);
    for (const number of [3]) rig.redis(number).keys.set(key, 'somebody', 5_000);
    expect((await acquire('a', 'newer', ['older'])).kind).to.equal('held');
    await rig.pass(10);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, 'somebody', undefined, undefined]);
    await granted('a', 'newer');
  });

  it('deletes an older secret’s minority values after a grant too', async () => {
    await begin(5);
    const stale = `${hashOf('older')}:${rig.redis(1).clockUs}`;
    for (const number of [1, 2]) rig.redis(number).keys.set('holdfast:default:lock:a', stale, 5_000);
    rig.slowReplies(server, 2, 20);
    const answer = await acquire('a', 'newer', ['older']);
    expect(answer.kind).to.equal('granted');
    await rig.pass(50);
    expect(rig.values('a').slice(0, 2)).to.deep.equal([undefined, undefined]);
    if (answer.kind !== 'granted') return;
    expect(await rig.during(server.on.extend('a', 'newer', answer.token))).to.equal('renewed');
    await rig.pass(50);
    expect(new Set(rig.values('a'))).to.deep.equal(new Set([`${hashOf('newer')}:${answer.token}`]));
  });

  it('keeps values that may have a quorum, and reports the lease once all nodes answer', async () => {
    await begin(5);
    rig.redis(5).pause();
    const token = await granted('a', 'older');
    await rig.pass(10);
    for (const number of [3, 4]) rig.redis(number).pause();
    const entry = { ...acquireEntry('a', grantee('newer'), ['older']), preservesEarlier: true };
    const ask = async (): Promise<AcquireAnswer | undefined> => (await rig.during(server.on.batch.acquire([entry])))[0];
    expect((await ask())?.kind).to.equal('unavailable');
    // The fifth node has no copy yet, so the lease depends on the copies that were kept.
    for (const number of [3, 4]) rig.redis(number).resume();
    await rig.pass(100);
    expect(await ask()).to.deep.equal({ kind: 'mine', hash: hashOf('older'), token });
    // Now every node answers after the deadline.
    for (const redis of rig.redises) redis.pause();
    expect((await ask())?.kind).to.equal('unavailable');
    for (const redis of rig.redises) redis.resume();
    await rig.pass(100);
    expect(await ask()).to.deep.equal({ kind: 'mine', hash: hashOf('older'), token });
  });

  it('waits for all nodes before reporting another holder, if the caller may hold the lock', async () => {
    await begin(3);
    await granted('a', 'older');
    await rig.pass(10);
    // Another acquire briefly holds one node and one is down, so only the third can identify the holder.
    rig.redis(1).keys.set('holdfast:default:lock:a', `${hashOf('other')}:17`, 5_000);
    rig.redis(3).stop();
    await rig.pass(1);
    const entry = { ...acquireEntry('a', grantee('newer'), ['older']), preservesEarlier: true };
    const [answer] = await rig.during(server.on.batch.acquire([entry]));
    expect(answer?.kind).to.equal('unavailable');
  });

  it('does not abort a lease of the same key that reached its quorum during the vote (S1)', async () => {
    await begin(3);
    const key = 'holdfast:default:lock:a';
    const confirmed = `${hashOf('older')}:18`;
    rig.redis(1).keys.set(key, `${hashOf('other')}:17`, 5_000);
    rig.redis(3).pause();
    const entry = { ...acquireEntry('a', grantee('newer'), ['older']), preservesEarlier: true };
    const answers = server.on.batch.acquire([entry]);
    await rig.pass(10);
    // After the first node has voted, another server wins that node and the third.
    for (const number of [1, 3]) rig.redis(number).keys.set(key, confirmed, 5_000);
    rig.redis(3).resume();
    await rig.during(answers);
    await rig.pass(10);
    expect(rig.values('a')).to.deep.equal([confirmed, undefined, confirmed]);
  });

  it('deletes values left by another acquire with the same secret', async () => {
    await begin(5);
    const key = 'holdfast:default:lock:a';
    for (const number of [1, 2, 3]) rig.redis(number).keys.set(key, `${hashOf('h')}:17`, 5_000);
    expect((await acquire('a', 'h')).kind).to.equal('held');
    await rig.pass(10);
    expect(rig.values('a').slice(0, 3)).to.deep.equal([undefined, undefined, undefined]);
    await granted('a', 'h');
  });

  it('is refused by nodes whose clocks are outside the window, and says so (E1, E6)', async () => {
    await begin(3);
    rig.redis(2).stepClock(60_000);
    rig.redis(3).stepClock(-60_000);
    const answer = await acquire('a', 'h');
    expect(answer.kind).to.equal('unavailable');
    if (answer.kind === 'unavailable') expect(answer.message).to.contain('has a clock too far from the others');
    await rig.pass(10);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined]);
  });

  it('is never delayed twice by a node that hangs (L6)', async () => {
    await begin(5);
    for (const number of [4, 5]) rig.redis(number).pause();
    rig.redis(3).keys.set('holdfast:default:lock:a', 'somebody', 50_000);
    const started = rig.clock.nowMs();
    await acquire('a', 'h');
    const { nodeDeadlineMs } = rig.settings;
    expect(rig.clock.nowMs() - started).to.be.within(nodeDeadlineMs - 5, nodeDeadlineMs + 5);
    const again = rig.clock.nowMs();
    await acquire('a', 'h');
    expect(rig.clock.nowMs() - again).to.be.at.most(5);
    const free = rig.clock.nowMs();
    await granted('b', 'h');
    expect(rig.clock.nowMs() - free).to.be.at.most(5);
  });

  it('grants nothing if the votes arrive too late for its TTL (A3, B3)', async () => {
    await begin(3);
    const asked = server.on.acquire('a', grantee('h', { ttlMs: 1_000 }));
    // The server stalls with the replies in its buffers.
    await rig.pass(0.1);
    rig.clock.stall(990);
    const answer = await rig.during(asked);
    expect(answer.kind).to.equal('unavailable');
    await rig.pass(10);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined]);
  });

  it('is batched with concurrent acquires, 256 per call', async () => {
    await begin(5);
    const before = server.nodes[0]?.callsMade ?? 0;
    const entries = Array.from({ length: 1_000 }, (_, index) => acquireEntry(`n${index}`, grantee(`h${index}`)));
    const answers = await rig.during(server.on.batch.acquire(entries));
    expect(answers.filter(({ kind }) => kind === 'granted')).to.have.length(1_000);
    expect((server.nodes[0]?.callsMade ?? 0) - before).to.equal(4);
  });

  describe('of a multi-resource lock', () => {
    const NAMES = ['a', 'a 1', 'a 2'];
    const status = (): readonly string[] =>
      NAMES.flatMap((name) => rig.values(name)).filter((value) => value !== undefined);

    beforeEach(() => begin(3));

    it('is granted in one call to each node, with one token above all their ballots', async () => {
      const before = server.nodes.map((node) => node.callsMade);
      const ballot = rig.redis(1).clockUs + 3_000_000;
      for (const redis of rig.redises) redis.keys.set(ballotKey('holdfast:default:lock:a 2'), String(ballot), 600_000);
      for (const redis of rig.redises)
        redis.keys.set(ballotKey('holdfast:default:lock:a'), String(ballot - 1), 600_000);
      const low = await rig.during(server.onThree.granted('a', grantee('h')));
      expect(Number(low)).to.equal(ballot + 1);
      const second = server.nodes.map((node) => node.callsMade);
      expect(second.map((calls, index) => calls - (before[index] ?? 0))).to.deep.equal([2, 2, 2]);
      await rig.during(server.onThree.granted('b', grantee('h')));
      expect(server.nodes.map((node, index) => node.callsMade - (second[index] ?? 0))).to.deep.equal([1, 1, 1]);
    });

    it('leaves no key behind if one is held, even on a node that did not answer (S1)', async () => {
      await granted('a 1', 'other');
      await rig.pass(1);
      rig.slowReplies(server, 3, 40);
      rig.redis(3).keys.delete('holdfast:default:lock:a 1');
      const answer = await rig.during(server.onThree.acquire('a', grantee('h')));
      expect(answer).to.include({ kind: 'held', resource: acquireEntry('a 1', grantee('h')).claims[0]?.resource });
      await rig.pass(100);
      expect(status().map((value) => value.split(':')[0])).to.deep.equal([hashOf('other'), hashOf('other')]);
    });

    it('does not report an older secret’s partial lock as its own', async () => {
      await rig.during(server.onThree.granted('a', grantee('older')));
      for (const redis of rig.redises) redis.keys.delete('holdfast:default:lock:a 2');
      expect((await rig.during(server.onThree.acquire('a', grantee('newer'), ['older']))).kind).to.equal('held');
      await rig.pass(10);
      expect(status()).to.deep.equal([]);
    });
  });

  it('says that a resource may be free if three servers split the vote, but not if one has won (L1)', async () => {
    await begin(3);
    const servers = [server, await rig.server('second'), await rig.server('third')];
    servers.forEach(({ nodes }, which) => {
      nodes.forEach((node, index) => {
        node.requestMs = () => (index === which ? 1 : 1.1);
      });
    });
    const answers = await rig.during(Promise.all(servers.map(({ on }, which) => on.acquire('a', grantee(`${which}`)))));
    for (const answer of answers) expect(answer).to.include({ kind: 'held', mayBeFree: true });
    await rig.pass(100);
    await granted('a', 'h');
    expect(await acquire('a', 'x'))
      .to.include({ kind: 'held' })
      .and.not.to.have.property('mayBeFree');
  });

  it('never grants one resource to two servers, in any order of arrival (S1)', async () => {
    for (let round = 0; round < 40; round += 1) {
      await begin(round % 2 === 0 ? 5 : 3);
      const other = await rig.server();
      [server, other].forEach(({ nodes }, which) => {
        nodes.forEach((node, index) => {
          node.requestMs = () => ((round * 7 + index * 3 + which * 5) % 11) + 0.1;
        });
      });
      const answers = await rig.during(
        Promise.all([server.on.acquire('a', grantee('h')), other.on.acquire('a', grantee('x'))]),
      );
      expect(answers.filter(({ kind }) => kind === 'granted').length).to.be.at.most(1);
    }
  });
});
