import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nodeAddress } from '#support/node-address.js';
import { nextValue, nodeEntry } from '#support/redis-entries.js';
import { NodeRig, SETTINGS } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { VirtualClock } from '#support/virtual-clock.js';
import type { Clock } from '../../../server/src/core/ports/index.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { systemRandom } from '../../../server/src/process/system-random.js';
import { examineNode } from '../../../server/src/store/redlock/node/examination.js';

/** The ACL from docs/operations/redis.md. */
const ENOUGH =
  'on >secret ~holdfast* &holdfast* +@connection +@read +@write +@scripting +info +time +publish +subscribe'.split(' ');
const KEY = 'holdfast:default:lock:orders/42';

describe('checking a Redis node', () => {
  let redis: RedisServer;
  let rig: NodeRig | undefined;
  let clock: VirtualClock;

  beforeEach(async () => {
    redis = await startRedis();
    clock = new VirtualClock();
  });
  afterEach(async () => {
    await rig?.node.close();
    expect(clock.pending).to.equal(0);
    await redis.stop();
  });

  const verifications = (of: NodeRig): number => of.events.filter(({ kind }) => kind === 'verified').length;

  async function opened(): Promise<NodeRig> {
    const node = new NodeRig(redis.url, { clock });
    rig = node;
    return node;
  }

  it('reports excess permissions, and no problems on a well-configured node', async () => {
    await redis.client.call('acl', 'setuser', 'holdfast', ...ENOUGH);
    const examined = async (url: string, examiner: Clock = systemClock): Promise<readonly string[]> => {
      const { symptoms } = await examineNode({
        id: 'redis-1',
        address: nodeAddress(url),
        tls: undefined,
        clusterId: 'main',
        serverId: 'doctor',
        settings: SETTINGS,
        isCopied: true,
        clock: examiner,
        random: systemRandom(),
      });
      return symptoms.map(({ severity, finding }) => `${severity} ${finding}`);
    };
    expect(await examined(redis.url.replace('//', '//holdfast:secret@'))).to.deep.equal([]);
    const wide = await examined(redis.url);
    expect(wide[0]).to.match(/^warning lets this server do more than it needs/);
    const slow = examined(redis.url, clock);
    await clock.advance(2_000);
    expect((await slow).at(-1)).to.match(/^note was only partly searched/);
    await redis.client.config('SET', 'maxmemory', 1);
    expect(await examined(redis.url)).to.deep.equal(['error is full: it grants no leases until memory is freed']);
    await redis.kill();
    expect(await examined(redis.url)).to.deep.equal(['error refused the connection']);
  });

  it('repeats every five seconds and reports the facts again', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    await clock.advance(4_999);
    expect(verifications(node)).to.equal(1);
    await clock.advance(1);
    await eventually(PATIENCE_MS, 'the second verification', () => verifications(node) === 2 || undefined);
    expect(node.events[1]).to.deep.equal(node.events[0]);
  });

  it('treats a promoted node as a new process, whose votes need reloaded scripts', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    await redis.client.replicaof('127.0.0.1', '1');
    await redis.client.replicaof('NO', 'ONE');
    await clock.advance(5_000);
    await eventually(PATIENCE_MS, 'the second verification', () => verifications(node) === 2 || undefined);
    const [before, down, after] = node.events;
    expect(down).to.deep.nested.include({ kind: 'down', 'fault.kind': 'unverified' });
    expect(after).not.to.deep.equal(before);
  });

  it('reports a call that ran before the node was found unsuitable as uncertain', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    await node.declare();
    // The pause below would hold up the first self-test, and the check behind it.
    await eventually(PATIENCE_MS, 'the self-test', () => node.node.messagingFault === undefined || undefined);
    await redis.client.config('SET', 'maxmemory-policy', 'volatile-ttl');
    // The node fails the check at once, and shortly afterwards accepts a call that was already sent.
    await redis.client.call('CLIENT', 'PAUSE', '60000', 'WRITE');
    redis.pause();
    await clock.advance(5_000);
    const reply = node.batch('acquire', nodeEntry(KEY, nextValue()));
    redis.resume();
    await node.down();
    await redis.client.call('CLIENT', 'UNPAUSE');
    expect(await reply).to.deep.equal({
      kind: 'fault',
      fault: {
        kind: 'error',
        message: 'answered while unverified: has the eviction policy volatile-ttl; it must be noeviction',
      },
    });
    expect(await redis.client.exists(KEY)).to.equal(1);
  });

  it('stops using a node that has switched to an eviction policy', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    await redis.client.config('SET', 'maxmemory-policy', 'volatile-ttl');
    await clock.advance(5_000);
    const fault = await node.down();
    expect(fault.message).to.equal('has the eviction policy volatile-ttl; it must be noeviction');
    const reply = await node.batch('acquire', nodeEntry(KEY, nextValue()));
    expect(reply).to.deep.equal({ kind: 'fault', fault });
    await clock.advance(1_000);
    await redis.client.config('SET', 'maxmemory-policy', 'noeviction');
    await eventually(PATIENCE_MS, 'that it is used again', async () => {
      await clock.advance(1_000);
      return verifications(node) === 2 || undefined;
    });
    expect(node.events.filter(({ kind }) => kind === 'down')).to.have.length(1);
  });

  it('times out after three seconds, and reconnects until the node answers', async () => {
    redis.pause();
    const node = await opened();
    await eventually(PATIENCE_MS, 'that it is given up', async () => {
      await clock.advance(500);
      return node.events.length === 1 || undefined;
    });
    expect((await node.down()).kind).to.equal('timed_out');
    redis.resume();
    await eventually(PATIENCE_MS, 'that it is verified', async () => {
      await clock.advance(100);
      return verifications(node) === 1 || undefined;
    });
  });

  it('stops using a node that hangs during the check', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    redis.pause();
    await clock.advance(8_000);
    expect(await node.down()).to.deep.equal({
      kind: 'timed_out',
      message: 'could not be verified within 3000 ms',
    });
    redis.resume();
  });

  it('loads the same scripts from every server of the cluster', async () => {
    const node = await opened();
    await node.waitForEvent(({ kind }) => kind === 'verified');
    const scripts = async (): Promise<string> =>
      /number_of_cached_scripts:(\d+)/.exec(await redis.client.info('memory'))?.[1] ?? '';
    expect(await scripts()).to.equal('19');
    const other = await NodeRig.verified(redis.url, { serverId: 'server-2' });
    await other.node.close();
    expect(await scripts()).to.equal('19');
  });
});
