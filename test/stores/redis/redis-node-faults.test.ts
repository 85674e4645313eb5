import { rm } from 'node:fs/promises';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { bookkeeping, hashOf, nextValue, nodeEntry, TTL_MS, tokenOf } from '#support/redis-entries.js';
import { NodeRig } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { nodeTag } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type { NodeFault } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { lockValue } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';

describe('a failing Redis node', () => {
  let redis: RedisServer;
  let rig: NodeRig;

  beforeEach(async () => {
    redis = await startRedis();
    rig = await NodeRig.admitted(redis.url);
  });
  afterEach(async () => {
    await rig?.node.close();
    await redis?.stop();
  });

  async function faultOfAcquire(): Promise<NodeFault> {
    const reply = await rig.batch('acquire', nodeEntry(KEY, nextValue()));
    if (reply.kind !== 'fault') throw new Error(`not a fault: ${JSON.stringify(reply)}`);
    return reply.fault;
  }

  it('is verified again after losing its scripts, and keeps its state', async () => {
    const value = nextValue();
    await rig.vote('acquire', nodeEntry(KEY, value));
    await redis.client.script('FLUSH');
    const from = rig.events.length;
    const fault = { kind: 'unverified', message: 'has lost its scripts' } as const;
    expect(await faultOfAcquire()).to.deep.equal(fault);
    await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect(rig.events.slice(from).map(({ kind }) => kind)).to.deep.equal(['down', 'verified']);
    expect(rig.events[from]).to.deep.equal({ kind: 'down', fault });
    expect((await rig.vote('extend', { key: KEY, value, expiryMs: TTL_MS })).kind).to.equal('ok');
    expect((await rig.vote('acquire', nodeEntry('other', nextValue()))).kind).to.equal('ok');
  });

  it('does not vote as a replica, and has a new identity after its promotion', async () => {
    const [before] = rig.events;
    const from = rig.events.length;
    await redis.client.replicaof('127.0.0.1', '1');
    // Pipelined, so the second reply arrives after the first has revealed the replica.
    const [refused, late] = await Promise.all([
      faultOfAcquire(),
      rig.batch('extend', { key: KEY, value: nextValue(), expiryMs: TTL_MS }),
    ]);
    expect(refused).to.deep.equal({ kind: 'read_only', message: 'is a replica' });
    expect(late).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'error' });
    expect(await rig.down(from)).to.deep.equal({ kind: 'read_only', message: 'is a replica' });
    const extension = await rig.batch('extend', { key: KEY, value: nextValue(), expiryMs: TTL_MS });
    expect(extension).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'read_only' });
    await redis.client.replicaof('NO', 'ONE');
    const again = await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect(rig.events.slice(from).filter(({ kind }) => kind === 'down')).to.have.length(1);
    expect(again).not.to.deep.equal(before);
    if (again.kind !== 'verified') throw new Error('not verified');
    const tag = nodeTag('later', again.facts);
    await rig.command({ kind: 'poll', tag, maxTtlMs: 1, server: 's', sees: [] });
    expect(await rig.batch('acquire', nodeEntry(KEY, nextValue()))).to.deep.include({ kind: 'not_member' });
  });

  it('refuses grants cleanly when out of memory, but still extends, adopts, releases and writes tombstones', async () => {
    const [value, buried] = [nextValue(), nextValue(hashOf('c3'))];
    await rig.vote('acquire', nodeEntry(KEY, value));
    await redis.client.config('SET', 'maxmemory', '1');
    for (const vote of await rig.votes('acquire', nodeEntry('a', nextValue()), nodeEntry('b', nextValue()))) {
      expect(vote).to.deep.include({ kind: 'fault', code: 'out_of_memory' });
    }
    expect((await rig.vote('extend', { key: KEY, value, expiryMs: 2 * TTL_MS })).kind).to.equal('ok');
    const swapped = lockValue(hashOf('b2'), tokenOf(value));
    const adoption = { key: KEY, presented: [value], value: swapped, expiryMs: TTL_MS };
    expect((await rig.vote('adopt', adoption)).kind).to.equal('ok');
    expect((await rig.vote('release', { key: KEY, values: [swapped], tombstone: 0 })).kind).to.equal('released');
    const burial = { key: 'c', values: [buried], tombstone: tokenOf(buried) };
    expect((await rig.vote('release', burial)).kind).to.equal('gone');
    await redis.client.config('SET', 'maxmemory', '0');
    expect(await redis.client.exists('a', 'b', 'a\u0000b', 'b\u0000b')).to.equal(0);
    expect((await rig.vote('acquire', nodeEntry('c', buried))).kind).to.equal('low');
  });

  it('may run part of a failed call if the ACL allows only some of its keys', async () => {
    const keys = ['~holdfast?main?*', '~holdfast:default:lock:a*'];
    await redis.client.call('ACL', 'SETUSER', 'limited', 'on', '>secret', '+@all', '&*', ...keys);
    const limited = await NodeRig.verified(redis.url.replace('://', '://limited:secret@'));
    limited.expectedStamps = rig.expectedStamps;
    try {
      const lock = 'holdfast:default:lock:a';
      const reply = await limited.batch('acquire', nodeEntry(lock, nextValue()), nodeEntry(KEY, nextValue()));
      expect(reply).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'no_permission' });
      expect(await redis.client.exists(lock)).to.equal(1);
    } finally {
      await limited.node.close();
    }
  });

  it('reports a persistence failure, and stays verified', async () => {
    const from = rig.events.length;
    await rm(redis.directory, { recursive: true });
    await redis.client.config('SET', 'save', '3600 1');
    await redis.client.bgsave();
    await eventually(PATIENCE_MS, 'the background save to fail', async () => {
      const persistence = await redis.client.info('persistence');
      return persistence.includes('rdb_last_bgsave_status:err') ? true : undefined;
    });
    expect((await faultOfAcquire()).kind).to.equal('cannot_persist');
    expect(rig.events).to.have.length(from);
  });

  it('has a new identity and no vote after a restart', async () => {
    const from = rig.events.length;
    await redis.restart();
    const down = await rig.down(from);
    expect(down.kind).to.equal('unreachable');
    const again = await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect(again).not.to.deep.equal(rig.events[0]);
    expect(await rig.batch('acquire', nodeEntry(KEY, nextValue()))).to.deep.include({ kind: 'not_member' });
  });

  it('has no vote after a restart, even with its data', async () => {
    await rig.node.close();
    await redis.stop();
    redis = await startRedis({
      directives: [
        ['appendonly', 'yes'],
        ['appendfsync', 'always'],
      ],
    });
    rig = await NodeRig.admitted(redis.url);
    const from = rig.events.length;
    const stamp = await redis.client.get(bookkeeping('seat'));
    await redis.restart();
    await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect(await redis.client.get(bookkeeping('seat'))).to.equal(stamp);
    expect(await rig.batch('acquire', nodeEntry(KEY, nextValue()))).to.deep.include({ kind: 'not_member' });
  });

  it('keeps its identity but has no vote after a wipe', async () => {
    const from = rig.events.length;
    await redis.client.flushall();
    expect(await rig.batch('acquire', nodeEntry(KEY, nextValue()))).to.deep.include({ kind: 'not_member' });
    expect(rig.events).to.have.length(from);
  });

  it('fails pending calls and reconnects when the connection is cut', async () => {
    const from = rig.events.length;
    await redis.client.call('CLIENT', 'PAUSE', '60000', 'WRITE');
    const waiting = rig.batch('acquire', nodeEntry(KEY, nextValue()));
    await redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'yes');
    expect(await waiting).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'unreachable' });
    await redis.client.call('CLIENT', 'UNPAUSE');
    await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect((await rig.vote('acquire', nodeEntry(KEY, nextValue()))).kind).to.equal('ok');
  });

  it('answers both pending and later calls when a hung connection is replaced', async () => {
    const from = rig.events.length;
    redis.pause();
    const waiting = rig.batch('acquire', nodeEntry(KEY, nextValue()));
    rig.node.reconnect();
    expect(await waiting).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'timed_out' });
    expect((await faultOfAcquire()).kind).to.equal('timed_out');
    redis.resume();
    await rig.waitForEvent((event) => event.kind === 'verified', from);
    expect((await rig.vote('acquire', nodeEntry('other', nextValue()))).kind).to.equal('ok');
  });

  it('gets no calls once it is closed', async () => {
    const waiting = rig.batch('acquire', nodeEntry(KEY, nextValue()));
    await rig.node.close();
    expect((await waiting).kind).to.equal('fault');
    expect(await rig.command({ kind: 'pulse' })).to.deep.nested.include({
      kind: 'fault',
      'fault.message': 'is disconnected',
    });
  });
});
