import { once } from 'node:events';
import type { Client, Lease, PartitionOptions } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';

interface Member {
  readonly client: Client;
  readonly owned: Map<string, Lease>;
  leave(): Promise<void>;
}

feature('partitions', (deployment) => {
  let members: Set<Member>;
  let errors: unknown[];
  let starts: number;
  /** Functions return only when this has resolved. */
  let mayReturn: Promise<unknown>;

  beforeEach(() => {
    [members, errors, starts, mayReturn] = [new Set(), [], 0, Promise.resolve()];
  });
  afterEach(async () => {
    await Promise.all([...members].map((member) => member.leave()));
    expect(errors).to.deep.equal([]);
  });

  async function join(group: string, partitions: number | readonly string[]): Promise<Member> {
    const [client, owned, stop] = [await deployment.connect(), new Map<string, Lease>(), new AbortController()];
    const options: PartitionOptions = { signal: stop.signal, onError: (error) => errors.push(error) };
    const running = client.runPartitions(group, partitions, options, async (partition, lease) => {
      for (const other of members) expect(other.owned.has(partition), `two owners of ${partition}`).to.equal(false);
      starts += 1;
      owned.set(partition, lease);
      await once(lease.signal, 'abort');
      await mayReturn;
      owned.delete(partition);
      lease.signal.throwIfAborted();
    });
    const leave = async (): Promise<void> => {
      stop.abort();
      await running;
      members.delete(member);
    };
    const member = { client, owned, leave };
    members.add(member);
    return member;
  }

  const shares = (): number[] => [...members].map(({ owned }) => owned.size).sort((a, b) => a - b);
  const until = (what: string, holds: () => boolean): Promise<true> =>
    eventually(PATIENCE_MS, what, () => holds() || undefined);
  const untilShares = (...wanted: number[]): Promise<true> =>
    until(`shares of ${wanted}`, () => String(shares()) === String(wanted));

  it('are shared evenly, and move only as far as a join or a departure requires', async () => {
    const first = await join('parts/even', 64);
    for (let more = 0; more < 3; more += 1) await join('parts/even', 64);
    await untilShares(16, 16, 16, 16);
    starts = 0;
    await join('parts/even', 64);
    await untilShares(12, 13, 13, 13, 13);
    expect(starts).to.be.within(12, 13);
    const { size } = first.owned;
    starts = 0;
    await first.leave();
    await untilShares(16, 16, 16, 16);
    expect(starts).to.equal(size);
  });

  it('pass on only after their function has returned, with a higher token', async () => {
    const first = await join('parts/slow', ['a', 'b']);
    await untilShares(2);
    const gate = new AbortController();
    mayReturn = once(gate.signal, 'abort');
    const second = await join('parts/slow', ['b', 'a']);
    const givenUp = (): [string, Lease] | undefined => [...first.owned].find(([, { signal }]) => signal.aborted);
    const [partition, lease] = await eventually(PATIENCE_MS, 'a signal', givenUp);
    const { token } = lease;
    const early = await second.client.tryAcquire(lease.name);
    gate.abort();
    expect(early).to.equal(undefined);
    await untilShares(1, 1);
    expect((second.owned.get(partition)?.token ?? 0n) > token).to.equal(true);
  });

  it('all have an owner that lists them while workers disagree, and even out afterwards', async () => {
    const old = await join('parts/deploy', ['gone', 'a', 'b', 'c', 'd', 'e']);
    await untilShares(6);
    const list = ['a', 'b', 'c', 'd', 'e', 'new-1', 'new-2', 'new-3'];
    const fresh = [await join('parts/deploy', list), await join('parts/deploy', list)];
    await until('an owner for each', () => shares().reduce((sum, share) => sum + share) === 9);
    expect(list.slice(5).filter((each) => old.owned.has(each))).to.deep.equal([]);
    expect(fresh.filter(({ owned }) => owned.has('gone'))).to.deep.equal([]);
    await old.leave();
    await untilShares(4, 4);
  });

  it('report a function that throws, and call it again under the same lease', async () => {
    const client = await deployment.connect();
    const [reports, tokens, stop] = [[] as string[], new Set<bigint>(), new AbortController()];
    const onError = (error: unknown, partition: string): void => {
      if (reports.push(`${partition}: ${error}`) === 3) stop.abort();
    };
    await client.runPartitions('parts/failing', 1, { retryDelayMs: 10, onError, signal: stop.signal }, (_, lease) => {
      tokens.add(lease.token);
      throw new Error('no database');
    });
    expect([reports, tokens.size]).to.deep.equal([Array(3).fill('0: Error: no database'), 1]);
  });

  it('are handed over when a client closes gracefully', async () => {
    const [first] = [await join('parts/closing', 4), await join('parts/closing', 4)];
    await untilShares(2, 2);
    await first.client.close({ finishWithinMs: 3_600_000 });
    await untilShares(0, 4);
  });

  it('refuse invalid arguments before any work starts', async () => {
    const client = await deployment.connect();
    for (const [partitions, options, field] of [
      [0, {}, 'partitions'],
      [[], {}, 'partitions'],
      [['a', 'a'], {}, 'partitions'],
      [[1], {}, 'partitions'],
      [['x'.repeat(250)], {}, 'partitions'],
      [1, { ttlMs: 1 }, 'ttlMs'],
      [1, { ttl: 5_000 }, 'ttl'],
    ] as const) {
      const refused = client.runPartitions('parts/refused', partitions as number, options as object, () => starts++);
      expect(await refused.catch((error: unknown) => error)).to.include({ code: 'INVALID_ARGUMENT', field });
    }
    expect(starts).to.equal(0);
  });
});
