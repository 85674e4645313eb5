import { expect } from 'chai';
import { bookkeeping, nextValue, nodeEntry } from '#support/redis-entries.js';
import { CONFIGURATION, NodeRig, SETTINGS } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { recordOf } from '#support/redlock/admit-nodes.js';
import {
  type MembershipStamp,
  nodeTag,
  tagOf,
} from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type { CopyStep } from '../../../server/src/store/redlock/coordinator/nodes/copy-steps.js';
import type {
  ControlCommand,
  ControlOutcome,
  NodeFacts,
  NodeReplyStatus,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';

describe('the control scripts of a Redis node', () => {
  let redis: RedisServer;
  let rig: NodeRig;
  let facts: NodeFacts;

  before(async () => {
    redis = await startRedis();
    rig = await NodeRig.verified(redis.url);
    const [event] = rig.events;
    if (event?.kind === 'verified') facts = event.facts;
  });
  after(async () => {
    await rig?.node.close();
    await redis?.stop();
  });
  beforeEach(() => redis.client.flushall());

  async function done(command: ControlCommand): Promise<{ outcome: ControlOutcome; status: NodeReplyStatus }> {
    const reply = await rig.command(command);
    if (reply.kind === 'fault') throw new Error(reply.fault.message);
    return reply;
  }
  const outcomeOf = async (command: ControlCommand): Promise<ControlOutcome> => (await done(command)).outcome;
  const poll = (nonce: string, changed: Partial<Extract<ControlCommand, { kind: 'poll' }>> = {}) =>
    done({
      ...{ kind: 'poll', tag: nodeTag(nonce, facts), maxTtlMs: 60_000 },
      ...{ server: 's1', sees: [], ...changed },
    });

  it('limit the leases that one step of a copy reads', async () => {
    const { stamp, nowUs } = (await poll('one')).status;
    const readers = (count: number): string =>
      `~\n${Array.from({ length: count }, (_, index) => `${'a'.repeat(32)}:${nowUs - index} ${nowUs + 6e8}\n`).join('')}`;
    await redis.client.mset({ a: readers(600), b: readers(600), c: readers(600), huge: readers(5_001) });
    const read = (...keys: string[]) => outcomeOf({ kind: 'copy', stamp, input: { step: 'read', keys } });
    expect(await read('a', 'b', 'c')).to.nested.include({ 'locks.length': 2, 'locks[1].leases.length': 600 });
    expect(await read('huge')).to.include({ refusal: 'readers' });
  });

  it('refuse a step of a copy under another stamp, or one that another process has stored', async () => {
    const read = (stamp: string) =>
      outcomeOf({ kind: 'copy', stamp: stamp as MembershipStamp, input: { step: 'read', keys: ['a'] } });
    const { stamp } = (await poll('one')).status;
    expect(await read(stamp)).to.not.have.property('refusal');
    expect(await read(`record${stamp}`)).to.include({ refusal: 'stamp' });
    const fromDisk = ` ${nodeTag('one', { ...facts, identity: 'another' })}`;
    await redis.client.set(bookkeeping('seat'), fromDisk);
    expect(await read(fromDisk)).to.include({ refusal: 'stamp' });
  });

  it('let one server of one cluster copy to a tag', async () => {
    const { stamp } = (await poll('one')).status;
    const begin = (quarantine: string) =>
      outcomeOf({ kind: 'copy', stamp, input: { step: 'begin', copier: 's1', quarantine, maxTtlMs: 1 } });
    expect(await begin('100 2 c')).to.deep.equal({ kind: 'copy' });
    expect(await begin('200 2 c')).to.include({ refusal: 'claimed' });
    const write = await outcomeOf({ kind: 'copy', stamp, input: { step: 'write', copier: 's2' } });
    expect(write).to.include({ refusal: 'turn' });
  });

  /** Writes a copy of the lock `a`. Takes the turn each time, because a slow machine could lose it. */
  async function write(data: Partial<Extract<CopyStep, { step: 'write' }>>): Promise<ControlOutcome> {
    const { stamp } = (await poll('one')).status;
    const [, outcome] = await Promise.all([
      outcomeOf({ kind: 'copy', stamp, input: { step: 'begin', copier: 's1', quarantine: '100 2 c', maxTtlMs: 1 } }),
      outcomeOf({ kind: 'copy', stamp, input: { step: 'write', copier: 's1', ...data } }),
    ]);
    return outcome;
  }

  const lockOf = (values: readonly string[], isShared = false, leftMs = 60_000, key = 'a') => [
    { key, ballot: 0, leases: values.map((value) => ({ value, leftMs, isShared })) },
  ];
  const writeCopy = (...values: readonly string[]) => write({ locks: lockOf(values) });

  it('add no reader in a recheck, unless an exclusive mask stood for it', async () => {
    const [first, resumed, departed] = [`${'a'.repeat(32)}:7`, `${'b'.repeat(32)}:7`, `${'c'.repeat(32)}:8`];
    const recheck = async (...readers: string[]) => {
      await write({ locks: lockOf(readers, true), isRecheck: true });
      return (await redis.client.get('a'))?.match(/\w+:\d+/g);
    };
    await write({ locks: lockOf([first], true) });
    for (const value of [`ffffffff${'a'.repeat(24)}:07`, resumed])
      expect(await recheck(value, departed)).to.deep.equal([value]);
    expect(await recheck(departed)).to.equal(undefined);
    expect(await recheck(first)).to.equal(undefined);
    await writeCopy(`${'f'.repeat(32)}:09`);
    expect(await recheck(first, departed)).to.deep.equal([first, departed]);
  });

  it('lower the expiry bound only when a copy is complete, to the longest lease or mask of its tag', async () => {
    const boundMs = async () => Number(await redis.client.get(bookkeeping('until'))) / 1_000 - Date.now();
    await write({ locks: lockOf([`${'a'.repeat(32)}:7`], false, 7_200_000) });
    const { stamp } = (await done({ kind: 'retag', tag: nodeTag('two', facts) })).status;
    await write({ locks: lockOf([`${'f'.repeat(32)}:09`], false, 600_000, 'b') });
    await writeCopy(`${'a'.repeat(32)}:7`);
    expect(await boundMs()).to.be.above(7_200_000);
    await write({ floorUs: 1 });
    expect(await boundMs()).to.be.within(540_000, 640_000);
    const asSource = await outcomeOf({ kind: 'copy', stamp, input: { step: 'read', keys: ['b'] } });
    const leftMs = await redis.client.pttl('b');
    expect(asSource).to.have.nested.property('locks[0].leases[0].leftMs').at.least(leftMs);
  });

  it('keep a lease that another cluster has granted during a copy', async () => {
    const [ours, theirs] = [`${'a'.repeat(32)}:7`, `${'b'.repeat(32)}:9`];
    await writeCopy(ours);
    for (const text of [theirs, `~\n${ours} ${9e15}\n${theirs} ${9e15}\n`]) {
      await redis.client.set('a', text);
      for (const values of [[], [ours]]) expect(await writeCopy(...values)).to.include({ refusal: 'neighbour' });
      expect(await redis.client.get('a')).to.equal(text);
    }
  });

  it('mask the copy of a lease whose release has arrived first', async () => {
    await redis.client.set('a\0b', '8');
    await writeCopy(`${'a'.repeat(32)}:7`);
    expect(await redis.client.get('a')).to.equal(`ffffffff${'a'.repeat(24)}:07`);
  });

  it('give the turn to copy to one server, whose steps renew it', async () => {
    const { stamp } = (await poll('one')).status;
    const step = (input: CopyStep) => outcomeOf({ kind: 'copy', stamp, input });
    const begin = (copier: string) => step({ step: 'begin', copier, quarantine: '100 2 c', maxTtlMs: 90_000 });
    const [, rival, note] = await Promise.all([
      begin('s1'),
      begin('s2'),
      step({ step: 'note', copier: 's2', keys: [] }),
    ]);
    for (const outcome of [rival, note]) expect(outcome).to.include({ refusal: 'turn' });
    expect((await poll('one')).outcome).to.include({ greatestTtlMs: 90_000 });
    for (const input of [{ step: 'note', keys: [] }, { step: 'write' }] as const) {
      const [, { status }] = await Promise.all([
        begin('s1'),
        done({ kind: 'copy', stamp, input: { ...input, copier: 's1' } }),
      ]);
      expect(await redis.client.hget(bookkeeping('copy'), 'renewed')).to.equal(String(status.clockUs));
    }
  });

  it('copy a ballot within the window, metadata, the end of the masks and the floor', async () => {
    const lease = { value: `ffffffff${'a'.repeat(24)}:07`, leftMs: 60_000, isShared: false, metadata: 'holder' };
    expect(await write({ locks: [{ key: 'a', ballot: 9e15, leases: [lease] }] })).to.include({ refusal: 'ballot' });
    await write({ locks: [{ key: 'a', ballot: 7, leases: [lease] }] });
    expect(await redis.client.mget('a\0b', 'a\0m07')).to.deep.equal(['7', 'holder']);
    expect(await redis.client.pttl(bookkeeping('own'))).to.not.equal(-1);
    expect((await poll('one')).outcome)
      .to.have.property('masksLeftMs')
      .within(1, 60_000);
    await write({ floorUs: 5 });
    expect(await redis.client.hget(bookkeeping('copy'), 'floor')).to.equal('5');
    expect(await redis.client.exists(bookkeeping('own'))).to.equal(0);
  });

  it('store the greatest TTL for servers of 0.9.0, and drop it with a lost tag', async () => {
    for (const maxTtlMs of [90_000, 60_000]) await poll('one', { maxTtlMs });
    expect(await redis.client.get(bookkeeping('ttl'))).to.equal('90000');
    await redis.client.del(bookkeeping('seat'));
    await poll('two', { sees: ['redis-1'] });
    expect(await redis.client.get(bookkeeping('ttl'))).to.equal('60000');
    expect(await redis.client.pttl(bookkeeping('sights'))).to.not.equal(-1);
  });

  it('drop the record and all that depends on it with a new tag', async () => {
    const keys = ['members', 'next', 'sights', 'adm', 'mark'].map(bookkeeping);
    await redis.client.mset(keys.flatMap((key) => [key, 'x']));
    await done({ kind: 'retag', tag: nodeTag('two', facts) });
    expect(await redis.client.exists(keys)).to.equal(0);
  });

  it('report the status of an empty node', async () => {
    const { status, outcome } = await done({ kind: 'pulse' });
    expect(outcome).to.deep.equal({ kind: 'pulse' });
    expect(status.stamp).to.equal('');
    expect(status.nowUs).to.equal(status.clockUs);
    expect(status.clockUs / 1_000).to.be.closeTo(Date.now(), 60_000);
  });

  it('keep the first poll’s tag, and retag data that came from disk or another node', async () => {
    const first = tagOf((await poll('one')).status.stamp);
    expect(first).to.equal(nodeTag('one', facts));
    expect(tagOf((await poll('two')).status.stamp)).to.equal(first);
    expect(await redis.client.pttl(bookkeeping('seat'))).to.be.within(SETTINGS.stampTtlMs - 5_000, SETTINGS.stampTtlMs);
    await redis.client.set(bookkeeping('seat'), 'record one//another-process');
    expect(tagOf((await poll('three')).status.stamp)).to.equal(nodeTag('three', facts));
    const promoted = nodeTag('four', { ...facts, promotion: 'abcdefgh' });
    expect(tagOf((await poll('four', { tag: promoted })).status.stamp)).to.equal(promoted);
    await done({ kind: 'retag', tag: nodeTag('five', facts) });
    expect(tagOf((await poll('six')).status.stamp)).to.equal(nodeTag('five', facts));
  });

  it('renew a stamp that expired without polls, unless the server must check the clock first', async () => {
    const { stamp } = (await poll('one')).status;
    await redis.client.del(bookkeeping('seat'));
    await redis.client.set(bookkeeping('memory'), `1 ${stamp}`);
    expect((await poll('two', { skipIfExpired: true })).status.stamp).to.equal('');
    expect(await redis.client.exists(bookkeeping('seat'))).to.equal(0);
    expect((await poll('three')).status.stamp).to.equal(stamp);
  });

  it('report the greatest TTL, older servers’ state and other servers’ reachable members', async () => {
    await poll('one', { server: 's2', sees: ['a', 'b'], maxTtlMs: 90_000 });
    const { outcome } = await poll('two', { sees: ['a'] });
    expect(outcome).to.deep.include({ greatestTtlMs: 90_000, seenByOthers: ['a', 'b'], longestLeaseMs: 0 });
    expect(outcome).to.deep.include({ hasV1Servers: false });
    await poll('three', { server: 's2', sees: [] });
    await redis.client.set(bookkeeping('adm'), 'any');
    const last = (await poll('five')).outcome;
    expect(last).to.deep.include({ hasV1Servers: true, seenByOthers: [] });
  });

  it('drop reports of reachable members that are old or from the future', async () => {
    const { clockUs } = (await poll('one')).status;
    await redis.client.hset(bookkeeping('sights'), 'a s2', clockUs - 6e6, 'b s2', clockUs + 600e6);
    expect((await poll('two')).outcome).to.deep.include({ seenByOthers: [] });
  });

  it('keep the TTL of 0.1.0 for a new tag only while a server of that release runs', async () => {
    for (const greatestTtlMs of [60_000, 90_000]) {
      await redis.client.flushall();
      await redis.client.set(bookkeeping('ttl'), '90000');
      if (greatestTtlMs === 90_000) await redis.client.set(bookkeeping('adm'), 'any');
      expect((await poll('one')).outcome).to.include({ greatestTtlMs });
    }
  });

  describe('for a group', () => {
    const SENTINELS = 's1,s2,s3';
    const tagIn = (term: string, nonce: string) => nodeTag(nonce, { ...facts, primary: { host: 'a', port: 1, term } });
    const pollIn = (term: string, nonce: string, maxTtlMs = 60_000, sentinels = SENTINELS) =>
      poll(nonce, { tag: tagIn(term, nonce), maxTtlMs, sentinels });
    const install = (tag: ReturnType<typeof tagIn>) => {
      const { terms, ...record } = recordOf({ 'redis-1': { tag, at: '' } });
      const ofGroup = { ...record, terms: { ...terms, sentinels: SENTINELS } };
      return done({ kind: 'install', record: ofGroup, earlier: CONFIGURATION });
    };

    it('retag a primary in another term, unless its record has other Sentinels', async () => {
      await pollIn('1-a', 'one');
      await install(tagIn('1-a', 'one'));
      expect(tagOf((await pollIn('1-a', 'two')).status.stamp)).to.equal(tagIn('1-a', 'one'));
      expect(tagOf((await pollIn('0-a', 'stray', 90_000, 's1,s2')).status.stamp)).to.equal(tagIn('1-a', 'one'));
      const { status, outcome } = await pollIn('3-a', 'three');
      expect(status.stamp).to.equal(` ${tagIn('3-a', 'three')}`);
      expect(outcome).to.include({ record: undefined, greatestTtlMs: 60_000 });
    });

    async function nonceAfter(nonce: string, changed: Parameters<typeof poll>[1]): Promise<string | undefined> {
      const { status } = await poll(nonce, { tag: tagIn('1-a', nonce), sentinels: SENTINELS, ...changed });
      return tagOf(status.stamp)?.split('@')[0];
    }

    it('retag a primary whose last confirmation is too old, however recently it was polled', async () => {
      const { clockUs } = (await pollIn('1-a', 'one')).status;
      await redis.client.set(bookkeeping('tenure'), `${tagIn('1-a', 'one')} 1 `);
      for (const agoS of [600, 900]) await nonceAfter('two', { confirmedUs: clockUs - agoS * 1e6 });
      expect(await nonceAfter('three', { confirmedWithinMs: 800_000 })).to.equal('one');
      expect(await nonceAfter('four', { confirmedWithinMs: 500_000 })).to.equal('four');
      expect(await nonceAfter('five', { confirmedWithinMs: 500_000 })).to.equal('four');
    });

    it('store no confirmation that is ahead of the clock', async () => {
      const confirmedUs = (await pollIn('1-a', 'one')).status.clockUs + 600e6;
      await nonceAfter('two', { confirmedUs });
      expect(Number((await redis.client.get(bookkeeping('tenure')))?.split(' ')[1])).to.be.below(confirmedUs);
    });

    it('take the last poll for the confirmation of a tag that only servers of 0.9.0 have used', async () => {
      const { clockUs, stamp } = (await pollIn('1-a', 'one')).status;
      for (const [agoS, nonce] of [
        [1, 'one'],
        [200, 'two'],
      ] as const) {
        await redis.client.del(bookkeeping('tenure'));
        await redis.client.set(bookkeeping('memory'), `${clockUs - agoS * 1e6} ${stamp}`);
        expect(await nonceAfter('two', { confirmedWithinMs: 100_000 })).to.equal(nonce);
      }
    });

    it('report the first key template of each tag', async () => {
      for (const [term, keyTemplate, first] of [
        ['1-a', undefined, ''],
        ['1-a', 'a', 'a'],
        ['1-a', 'b', 'a'],
        ['2-a', 'b', 'b'],
      ] as const) {
        const { outcome } = await poll('one', { tag: tagIn(term, 'one'), sentinels: SENTINELS, keyTemplate });
        expect(outcome).to.include({ keyTemplate: first });
      }
    });

    it('keep the greatest TTL through a new tag, and forget an old one only while they have a record', async () => {
      const greatest = async (term: string) => (await pollIn(term, 'two')).outcome;
      await pollIn('1-a', 'one');
      await install(tagIn('1-a', 'one'));
      await pollIn('1-a', 'one', 90_000);
      expect(await greatest('1-a')).to.include({ greatestTtlMs: 90_000 });
      await redis.client.hset(bookkeeping('ttls'), '90000', '1');
      expect(await greatest('2-b')).to.include({ greatestTtlMs: 90_000 });
      await install(tagIn('2-b', 'two'));
      expect(await greatest('2-b')).to.include({ greatestTtlMs: 60_000 });
    });

    it('forget an old TTL with which a server polled before the record, unlike an independent node', async () => {
      await pollIn('1-a', 'one', 90_000);
      await install(tagIn('1-a', 'one'));
      await redis.client.hset(bookkeeping('ttls'), '90000', '1');
      expect((await pollIn('1-a', 'two')).outcome).to.include({ greatestTtlMs: 60_000 });
      expect((await poll('two')).outcome).to.include({ greatestTtlMs: 90_000 });
    });

    it('refuse a batch that arrives after its deadline', async () => {
      const { status } = await pollIn('1-a', 'one');
      const batch = { operation: 'extend', entries: [], expectedStamps: { [rig.node.id]: status.stamp } } as const;
      const kindBy = (notAfterUs: number) =>
        new Promise((resolve) => rig.node.batch({ ...batch, notAfterUs }, ({ kind }) => resolve(kind)));
      expect(await kindBy(status.clockUs + 60e6)).to.equal('votes');
      expect(await kindBy(status.clockUs - 1)).to.equal('not_member');
    });
  });

  it('find the same cluster in another database of the process', async () => {
    await redis.client.select(3);
    await redis.client.set(bookkeeping('members'), 'x');
    await redis.client.select(0);
    expect((await poll('one')).outcome).to.deep.include({ otherDatabase: 3 });
    expect(await redis.client.exists(bookkeeping('seat')), 'the node is still polled').to.equal(1);
  });

  it('promise and accept only with a matching stamp, and never below a promised number', async () => {
    const { stamp } = (await poll('one')).status;
    const record = recordOf({ 'redis-1': { tag: nodeTag('one', facts), at: 'é' } });
    const prepare = (number: number, as = stamp) => outcomeOf({ kind: 'prepare', stamp: as, number });
    const accept = (number: number, as = stamp) => outcomeOf({ kind: 'accept', stamp: as, number, record });
    expect(await prepare(5, 'another' as MembershipStamp)).to.deep.equal({
      kind: 'prepare',
      promised: false,
      above: undefined,
    });
    expect(await prepare(5)).to.deep.equal({ kind: 'prepare', promised: true, accepted: undefined });
    expect(await prepare(5)).to.deep.equal({ kind: 'prepare', promised: false, above: 5 });
    expect(await accept(4)).to.deep.equal({ kind: 'accept', accepted: false });
    expect(await accept(5, 'another' as MembershipStamp)).to.deep.equal({ kind: 'accept', accepted: false });
    expect(await accept(5)).to.deep.equal({ kind: 'accept', accepted: true });
    expect(await prepare(6)).to.deep.equal({ kind: 'prepare', promised: true, accepted: { number: 5, record } });
  });

  it('install the newest record that lists the node, and reset the Paxos state', async () => {
    const { stamp } = (await poll('one')).status;
    const seats = { 'redis-1': { tag: nodeTag('one', facts), at: '' } };
    await outcomeOf({ kind: 'prepare', stamp, number: 5 });
    const install = (changed: Parameters<typeof recordOf>[1], of: Parameters<typeof recordOf>[0] = seats) =>
      done({ kind: 'install', record: recordOf(of, changed), earlier: CONFIGURATION });
    const held = async (changed: Parameters<typeof recordOf>[1], of?: typeof seats): Promise<string> =>
      (await install(changed, of)).status.stamp.split(' ')[0] ?? '';
    expect(await held({ key: 'a', generation: 2 })).to.equal('a');
    expect(await redis.client.exists(bookkeeping('next'))).to.equal(0);
    expect(await held({ key: 'b', generation: 2 })).to.equal('a');
    expect(await held({ key: 'c', generation: 3 }, { 'redis-1': { tag: nodeTag('x', facts), at: '' } })).to.equal('a');
    expect(await held({ key: 'd', generation: 1, foundedUs: 2 })).to.equal('d');
    expect((await poll('two')).outcome).to.deep.nested.include({ 'record.key': 'd', 'record.foundedUs': 2 });
  });

  it('poll, promise and accept when out of memory', async () => {
    await rig.declare();
    await redis.client.config('SET', 'maxmemory', '1');
    try {
      const { stamp } = (await poll('one')).status;
      expect(await outcomeOf({ kind: 'prepare', stamp, number: 5 })).to.deep.include({ promised: true });
    } finally {
      await redis.client.config('SET', 'maxmemory', '0');
    }
  });

  it('report a node as empty if servers have only polled it', async () => {
    await poll('one');
    expect(await outcomeOf({ kind: 'census' })).to.deep.equal({ kind: 'census', found: [] });
    for (const [name, text] of [
      ['members', '1 1 {}'],
      ['adm', 'another life'],
      ['now', '1'],
      ['cfg', 'decaf/1'],
    ] as const) {
      await redis.client.flushall();
      await redis.client.set(bookkeeping(name), text);
      expect(await outcomeOf({ kind: 'census' })).to.deep.equal({ kind: 'census', found: [`holdfast main ${name}`] });
    }
  });

  it('find up to three locks and ballots among many other keys', async () => {
    const others = Array.from({ length: 5_000 }, (_, index) => [`other:${index}`, 'x']).flat();
    await redis.client.mset(...others);
    expect(await outcomeOf({ kind: 'census' })).to.deep.equal({ kind: 'census', found: [] });
    await redis.client.set(`${KEY}\u0000b`, '1');
    expect(await outcomeOf({ kind: 'census' })).to.deep.equal({ kind: 'census', found: [`${KEY} b`] });
    for (const name of ['a', 'b', 'c', 'd']) await redis.client.set(`holdfast:ns:lock:${name}`, 'x');
    const outcome = await outcomeOf({ kind: 'census' });
    expect(outcome.kind === 'census' && outcome.found).to.have.length(3);
  });

  it('reset ballots and membership, and keep the locks', async () => {
    await rig.declare();
    const values = Array.from({ length: 250 }, () => nextValue());
    for (let page = 0; page < 10; page += 1) {
      await rig.votes('acquire', ...values.map((value, index) => nodeEntry(`${KEY}/${page}/${index}`, value)));
    }
    const { outcome, status } = await done({ kind: 'reset' });
    expect(outcome).to.deep.equal({ kind: 'reset', forgottenKeys: 2_505 });
    expect(status.stamp).to.equal('');
    expect(await redis.client.exists(bookkeeping('seat'), bookkeeping('now'))).to.equal(0);
    expect((await redis.client.keys('holdfast:*')).length).to.equal(2_500);
  });
});
