import { expect } from 'chai';
import { hashOf } from '#support/stores/store-entries.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { NodeQueue } from '../../../../../../../server/src/store/redlock/coordinator/nodes/node-queue.js';
import {
  lockValue,
  type RedisNode,
} from '../../../../../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const FAULT = { kind: 'fault', fault: { kind: 'error', message: 'failed' } } as const;

const voterSet = { quorum: 1, size: 1, inCluster: [true], stamps: {} };

describe('a node’s queue', () => {
  let clock: VirtualClock;
  let queue: NodeQueue;
  let reachable: boolean;
  let sent: { readonly key: string; readonly answer: () => void }[];

  beforeEach(() => {
    clock = new VirtualClock();
    sent = [];
    const node: Pick<RedisNode, 'batch'> = {
      batch: ({ entries }, answered) => void sent.push({ key: entries[0]?.key ?? '', answer: () => answered(FAULT) }),
    };
    reachable = true;
    const voters = { reachable: () => reachable, observed: () => undefined, voterSet };
    queue = new NodeQueue(0, { node, clock, voters, deadlineMs: 300, onCapacity: () => undefined });
  });

  const call = (key: string, answered: () => void = () => undefined): void =>
    void queue.call({ operation: 'forget', entries: [{ key, longerThanMs: 0 }] }, answered);
  const keys = (): readonly string[] => sent.map(({ key }) => key);

  it('does not let calls from a reply callback overtake queued calls', () => {
    call('first', () => call('set off'));
    call('second');
    call('third');
    expect(keys()).to.deep.equal(['first', 'second']);
    sent[0]?.answer();
    sent[1]?.answer();
    expect(keys()).to.deep.equal(['first', 'second', 'third', 'set off']);
  });

  it('sends a stuck node only a few extensions, each behind the cleanups that wait', () => {
    const value = lockValue(hashOf('h'), 1);
    const extend = (key: string) =>
      queue.call({ operation: 'extend', entries: [{ key, value, expiryMs: 1_000 }] }, () => undefined);
    extend('overdue').expire();
    queue.cleanUp({ key: 'left', values: [value], tombstone: 1 }, 60_000);
    call('refused');
    expect(keys()).to.deep.equal(['overdue']);
    for (const key of 'abcdef') extend(key);
    expect(keys()).to.deep.equal(['overdue', 'left', ...'abcd']);
  });

  it('drops repairs after a disconnect, because the lease may have been released', () => {
    const repair = { key: 'repaired', value: lockValue(hashOf('h'), 1), token: 1, ballot: undefined, notAfterUs: 1 };
    call('first');
    call('second');
    queue.repair(repair, voterSet.stamps);
    reachable = false;
    for (const { answer } of sent.splice(0)) answer();
    queue.repair(repair, voterSet.stamps);
    reachable = true;
    queue.onReconnect();
    expect(keys()).to.deep.equal([]);
    queue.repair(repair, voterSet.stamps);
    expect(keys()).to.deep.equal(['repaired']);
  });

  it('drops repairs after a failed cleanup, because later calls may release the lease', async () => {
    const value = lockValue(hashOf('h'), 1);
    const repair = { key: 'repaired', value, token: 1, ballot: undefined, notAfterUs: 1 };
    call('first');
    call('second');
    queue.cleanUp({ key: 'left', values: [value], tombstone: 1 }, 60_000);
    queue.repair(repair, voterSet.stamps);
    sent[0]?.answer();
    expect(keys()).to.deep.equal(['first', 'second', 'left']);
    sent[2]?.answer();
    queue.repair(repair, voterSet.stamps);
    call('release');
    for (const { answer } of [...sent.slice(1, 2), ...sent.slice(3)]) answer();
    await clock.advance(1_000);
    expect(keys()).to.deep.equal(['first', 'second', 'left', 'release', 'left']);
  });
});
