import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mock } from 'node:test';
import type { Client, PartitionFunction, PartitionOptions } from '@holdfast/client';
import { type Clock, connectInProcess } from '@holdfast/client/in-process';
import { InProcessServer } from '@holdfast/server/in-process';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
import { outcomeOf } from '#support/client/harness.js';
import { pageText } from '#support/markdown-blocks.js';
import { digestOf, GroupView } from '../../../client/src/jobs/partition-group.js';
import { Network } from '../../../testing/src/network.js';
import { openTestServer, type TestServer } from '../../../testing/src/test-server.js';
import { VirtualClock } from '../../../testing/src/virtual-clock.js';

describe('a scheduled tick', () => {
  let clock: VirtualClock;
  let server: InProcessServer;
  let replicas: { readonly client: Client; readonly network: Network }[];

  beforeEach(() => {
    clock = new VirtualClock();
    server = new InProcessServer({ clock, random: { bytes: randomBytes, unit: () => 0 } }, {});
    replicas = [];
  });
  afterEach(async () => {
    await Promise.all([...replicas.map(({ client }) => client.close()), clock.advance(5_000)]);
    await Promise.all([server.close(), clock.advance(10_000)]);
  });

  async function replica(skewMs = 0): Promise<(typeof replicas)[number]> {
    const skewed: Clock = {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs() + skewMs,
      after: (delayMs, callback) => clock.after(delayMs, callback),
      atTurnEnd: (callback) => clock.atTurnEnd(callback),
    };
    const network = new Network(server, clock);
    const made = { client: await connectInProcess(network, skewed), network };
    replicas.push(made);
    return made;
  }

  it('runs once, however late the timer of a replica whose clock is behind by the tolerance', async () => {
    const [fast, slow] = [await replica(), await replica(-20_000)];
    const options = { at: new Date(clock.wallMs() + 5_000) };
    const outcomes = [fast.client.runScheduled('job', options, () => clock.wallMs())];
    for (let second = 0; second < 60; second += 1) {
      outcomes.push(slow.client.runScheduled('job', options, () => clock.wallMs()));
      await clock.advance(1_000);
    }
    const results = (await Promise.all(outcomes)).map((each) => (each.ran ? each.result : each.reason));
    expect(results.filter((each) => typeof each === 'number')).to.deep.equal([options.at.getTime()]);
    expect(results).to.include.members(['claimed', 'late']);
  });

  it('does not run again for a request that arrives after the first tick lock has ended', async () => {
    const [first, delayed] = [await replica(), await replica()];
    const options = { at: new Date(clock.wallMs()), toleranceMs: 500 };
    expect(await first.client.runScheduled('job', options, () => 1)).to.include({ ran: true });
    await clock.advance(450);
    delayed.network.delayMs = 400;
    const [outcome] = await Promise.all([delayed.client.runScheduled('job', options, () => 1), clock.advance(5_000)]);
    expect(outcome).to.include({ ran: false, reason: 'late' });
  });

  it('of an interval of an hour or more needs a choice of whether it catches up', async () => {
    const { client } = await replica();
    const jobs = [{ everyMs: 3_600_000 }, { everyMs: 3_600_000, catchUp: false }, { everyMs: 3_599_999 }] as const;
    const signal = AbortSignal.abort('accepted');
    const calls = jobs.map((job) => client.runScheduled('job', { ...job, signal }, String).catch(String));
    const [refused, ...accepted] = await Promise.all(calls);
    expect(refused).to.include('catchUp is undefined; it must be given with cron, or an everyMs of an hour or more');
    expect(accepted).to.deep.equal(['accepted', 'accepted']);
  });

  it('outlasts an outage within the tolerance, and reports a longer one', async () => {
    const { client, network } = await replica();
    const tick = (): Promise<unknown> =>
      client.runScheduled('job', { at: new Date(clock.wallMs()) }, () => 1).catch((error: unknown) => error);
    network.cut();
    const [missed] = await Promise.all([tick(), clock.advance(25_000)]);
    expect(missed).to.include({ code: 'UNAVAILABLE' });
    const saved = tick();
    await clock.advance(10_000);
    network.restore();
    await clock.advance(5_000);
    expect(await saved).to.include({ ran: true });
  });

  for (const fault of ['cut', 'delay'] as const) {
    it(`runs once if a ${fault} of 6 s begins at any of its steps`, async () => {
      const both = [await replica(), await replica()];
      for (let afterMs = 5; afterMs < 70; afterMs += 10) {
        for (const { network } of both) network.delayMs = 10;
        const options = { at: new Date(clock.wallMs()), ttlMs: 1_000 };
        let runs = 0;
        const calls = both.map(({ client }) => client.runScheduled('job', options, () => (runs += 1)).catch(String));
        await clock.advance(afterMs);
        for (const { network } of both) {
          if (fault === 'cut') network.cut();
          else network.delayMs = 6_000;
        }
        await clock.advance(6_000);
        for (const { network } of both) network.restore();
        await clock.advance(20_000);
        expect(runs, `after ${afterMs} ms: ${JSON.stringify(await Promise.all(calls))}`).to.equal(1);
      }
    });
  }

  it('is not skipped because an outage delayed the release of the previous run', async () => {
    const [previous, next] = [await replica(), await replica()];
    const lease = await previous.client.acquire('job');
    [previous.network.delayMs, next.network.delayMs] = [2_000, 500];
    void lease.release();
    const outcome = next.client.runScheduled('job', { at: new Date(clock.wallMs()) }, () => 1);
    await clock.advance(10_000);
    expect(await outcome).to.include({ ran: true });
  });

  it('is skipped while an earlier run goes on, also after an outage', async () => {
    const [running, next] = [await replica(), await replica()];
    await running.client.acquire('job');
    next.network.delayMs = 600;
    const outcome = next.client.runScheduled('job', { at: new Date(clock.wallMs()) }, () => 1);
    await clock.advance(10_000);
    expect(await outcome).to.include({ reason: 'overlap' });
  });

  it('is left to others by a replica with options that the server refuses', async () => {
    using warnings = new CaughtWarnings();
    const { client, network } = await replica();
    for (const wrong of [{ ttlMs: 600_000 }, { ttlMs: 5 }, { maxHoldMs: 5 }, { maxHoldMs: 1.5 }]) {
      const at = new Date(clock.wallMs() + 1);
      const connecting = await connectInProcess(network, clock, { background: true });
      replicas.push({ client: connecting, network });
      const refused = [connecting, client].map((each) =>
        each.runScheduled('job', { at, ...wrong }, String).catch(String),
      );
      await clock.advance(1_000);
      for (const error of await Promise.all(refused)) expect(error).to.include(Object.keys(wrong)[0]);
      expect(await client.runScheduled('job', { at }, String)).to.include({ ran: true });
    }
    expect(new Set(warnings.codes)).to.deep.equal(new Set(['HOLDFAST_JOB_INVALID']));
  });

  it('runs if a graceful close begins at any step after it was due', async () => {
    for (let afterMs = 5; afterMs < 50; afterMs += 10) {
      const { client, network } = await replica();
      network.delayMs = 10;
      const outcome = client.runScheduled('job', { at: new Date(clock.wallMs()) }, (lease) => lease.state);
      await clock.advance(afterMs);
      await Promise.all([client.close({ finishWithinMs: 5_000 }), clock.advance(1_000)]);
      expect(await outcome).to.include({ result: 'held' });
    }
  });
});

describe('a partition worker', () => {
  let clock: VirtualClock;
  let holdfast: TestServer;

  beforeEach(async () => {
    clock = new VirtualClock();
    holdfast = await openTestServer(clock, {});
  });
  afterEach(() => holdfast.close());

  it('doubles the delay after each failure up to 30 s, and starts over after a success', async () => {
    const calls: number[] = [];
    void holdfast.client.runPartitions('group', 1, { onError: () => undefined }, () => {
      if (calls.push(clock.nowMs()) !== 8) throw new Error('no database');
    });
    await holdfast.advance(96_000);
    const delays = calls.slice(1).map((atMs, index) => Math.round((atMs - (calls[index] ?? 0)) / 1_000));
    expect(delays).to.deep.equal([1, 2, 4, 8, 16, 30, 30, 1, 1, 2]);
  });

  it('keeps the lease of a partition that it gives up until the function has returned', async () => {
    const [leave, returned] = [new AbortController(), new AbortController()];
    void holdfast.client.runPartitions('group', 1, { signal: leave.signal }, () => once(returned.signal, 'abort'));
    await holdfast.advance(1_000);
    leave.abort();
    await holdfast.advance(60_000);
    const heldWhileRunning = (await holdfast.client.tryAcquire('group/partition/0')) === undefined;
    returned.abort();
    await holdfast.advance(1_000);
    expect(heldWhileRunning).to.equal(true);
    expect(await holdfast.client.tryAcquire('group/partition/0')).not.to.equal(undefined);
  });

  it('reports a lost partition, and takes it again', async () => {
    const [errors, tokens] = [[] as unknown[], [] as bigint[]];
    void holdfast.client.runPartitions('group', 1, { onError: (error) => errors.push(error) }, (_, lease) => {
      tokens.push(lease.token);
      return new Promise((_resolve, reject) =>
        lease.signal.addEventListener('abort', () => reject(lease.signal.reason)),
      );
    });
    await holdfast.advance(1_000);
    await holdfast.lose('group/partition/0');
    await holdfast.advance(40_000);
    expect(errors).to.have.length(1);
    expect(errors[0]).to.include({ code: 'LEASE_LOST' });
    expect(new Set(tokens).size).to.equal(2);
  });

  /** Starts a worker whose functions run until they are told to stop, and returns the partitions that it works on. */
  function work(
    client: Client,
    count: number | readonly string[],
    options: PartitionOptions = {},
    after?: (partition: string) => unknown,
  ) {
    const working: string[] = [];
    const left = client.runPartitions('group', count, { onError: String, ...options }, async (partition, lease) => {
      working.push(partition);
      await once(lease.signal, 'abort');
      await after?.(partition);
      working.splice(working.indexOf(partition), 1);
    });
    return { working, left };
  }

  it('does not start a function beside one that outlives its lease, and ends only when that has returned', async () => {
    const [leave, returned] = [new AbortController(), new AbortController()];
    const { left, working } = work(holdfast.client, 1, { signal: leave.signal }, () => once(returned.signal, 'abort'));
    await holdfast.advance(1_000);
    await holdfast.lose('group/partition/0');
    await holdfast.advance(60_000);
    expect(working).to.deep.equal(['0']);
    leave.abort();
    await holdfast.advance(60_000);
    expect(await outcomeOf(left)).to.equal('pending');
    returned.abort();
    await left;
  });

  for (const stuckWorkers of [1, 3]) {
    it(`finds an owner for each partition while ${stuckWorkers} of 3 workers are stuck after a loss`, async () => {
      const [returned, errors, hanging] = [new AbortController(), [] as string[], new Set<string>()];
      const hang = (partition: string) => hanging.delete(partition) && once(returned.signal, 'abort');
      const options = { onError: (error: unknown) => errors.push(String(error)) };
      const workers: ReturnType<typeof work>[] = [];
      for (let each = 0; each < 3; each += 1) workers.push(work(await holdfast.connect(), 6, options, hang));
      await holdfast.advance(5_000);
      for (const { working } of workers.slice(0, stuckWorkers)) {
        hanging.add(String(working[0]));
        await holdfast.lose(`group/partition/${working[0]}`);
      }
      await holdfast.advance(5_000);
      for (let partition = 0; partition < 6; partition += 1) {
        expect(await holdfast.client.holders(`group/partition/${partition}`)).to.have.length(1);
      }
      expect(errors.filter((error) => error.includes('function stuck'))).to.have.length(stuckWorkers);
      returned.abort();
      await holdfast.advance(5_000);
      expect(workers.map(({ working }) => working.length)).to.deep.equal([2, 2, 2]);
    });
  }

  describe('beside workers with other partitions', () => {
    let warnings: string[];
    const sizes = (...workers: ReturnType<typeof work>[]): number[] => workers.map(({ working }) => working.length);
    const start = async (count: number | readonly string[], after?: () => unknown) => {
      const leave = new AbortController();
      const worker = work(await holdfast.connect(), count, { signal: leave.signal, ttlMs: 5_000 }, after);
      await holdfast.advance(10_000);
      return { ...worker, leave: () => leave.abort() };
    };

    beforeEach(() => {
      warnings = [];
      mock.method(process, 'emitWarning', (message: string) => warnings.push(message));
    });
    afterEach(() => mock.restoreAll());

    it('starts with a new count only when the functions of the old count have returned', async () => {
      const returned = new AbortController();
      let stops = 0;
      const old = await start(4, () => {
        stops += 1;
        return once(returned.signal, 'abort');
      });
      const [one, other] = [await start(8), await start(8)];
      expect([stops, ...sizes(old, one, other)]).to.deep.equal([0, 4, 0, 0]);
      old.leave();
      await holdfast.advance(10_000);
      expect(sizes(old, one, other)).to.deep.equal([4, 0, 0]);
      returned.abort();
      await holdfast.advance(10_000);
      expect(sizes(old, one, other)).to.deep.equal([0, 4, 4]);
      expect(warnings).to.have.length(2);
      expect(warnings[0]).to.match(/^worker waiting: group has the count 8 here, .* worker \w{16}-of-4, /);
    });

    it("follows the oldest member's count", async () => {
      const [first, second, third] = [await start(4), await start(8), await start(4)];
      expect(sizes(first, second, third)).to.deep.equal([2, 0, 2]);
      first.leave();
      await holdfast.advance(10_000);
      expect(sizes(first, second, third)).to.deep.equal([0, 8, 0]);
    });

    it('does not start beside another count that its outdated view has missed', async () => {
      const { apply } = GroupView.prototype;
      let main: GroupView | undefined;
      mock.method(GroupView.prototype, 'apply', function (this: GroupView, response: Parameters<typeof apply>[0]) {
        main ??= this;
        const names = response.names.filter(({ name }) => this !== main || name !== 'group/partition/7');
        apply.call(this, { ...response, names });
      });
      const rival = await holdfast.client.acquire('group/partition/7', { value: 'other-of-8' });
      const worker = await start(4);
      expect(sizes(worker)).to.deep.equal([0]);
      await rival.release();
      await holdfast.advance(5_000);
      expect(sizes(worker)).to.deep.equal([4]);
    });

    it('makes way for a worker without a count, which never waits, unless that has the same partitions', async () => {
      const [counted, alike] = [await start(2), await start(['0', '1'])];
      expect(sizes(counted, alike)).to.deep.equal([1, 1]);
      alike.leave();
      const other = await start(['0', 'a', 'b']);
      expect(sizes(counted, other)).to.deep.equal([0, 3]);
    });

    it('lets different lists of names work together', async () => {
      const [old, next] = [await start(['a', 'b']), await start(['a', 'b', 'c'])];
      expect([...old.working, ...next.working]).to.have.members(['a', 'b', 'c']);
      expect([old.working.length > 0, warnings]).to.deep.equal([true, []]);
    });
  });

  it('reports a failure after it was told to stop, but not the cancellation itself', async () => {
    const [leave, errors] = [new AbortController(), [] as unknown[]];
    const thrown = [
      (reason: unknown) => reason,
      (cause: unknown) => Object.assign(new Error('aborted', { cause }), { name: 'AbortError' }),
      () => Object.assign(new Error('timed out', { cause: 'another signal' }), { name: 'AbortError' }),
      () => new Error('flush failed'),
    ];
    const options = { signal: leave.signal, onError: (_: unknown, partition: string) => errors.push(partition) };
    const left = holdfast.client.runPartitions('group', thrown.length, options, async (partition, { signal }) => {
      await once(signal, 'abort');
      throw thrown[Number(partition)]?.(signal.reason);
    });
    await holdfast.advance(1_000);
    leave.abort();
    await Promise.all([left, holdfast.advance(1_000)]);
    expect(errors).to.have.members(['2', '3']);
  });

  it('publishes the digest that other SDKs compute', () => {
    const digest = digestOf(Array.from({ length: 12 }, (_, index) => String(index)));
    expect(pageText('docs/internals/jobs.md')).to.include(`count of 12 it is \`${digest}\``);
  });
});

describe('a group with a worker in a crash loop', () => {
  for (const lifeMs of [1_500, 10_000]) {
    it(`leaves most partitions with the healthy workers, and starves none, at a crash every ${lifeMs} ms`, async () => {
      const clock = new VirtualClock();
      const server = new InProcessServer({ clock, random: { bytes: randomBytes, unit: () => 0 } }, {});
      const clients: Client[] = [];
      const start = async (fn: PartitionFunction): Promise<Network> => {
        const network = new Network(server, clock);
        const client = await connectInProcess(network, clock, { maxBackoffMs: 600_000 });
        clients.push(client);
        void client.runPartitions('group', 24, { onError: String }, fn);
        return network;
      };
      const working = new Set<string>();
      for (let healthy = 0; healthy < 3; healthy += 1) {
        await start(async (partition, { signal }) => {
          working.add(partition);
          await once(signal, 'abort');
          working.delete(partition);
        });
      }
      await clock.advance(3_000);
      const served = new Set<string>();
      for (let passedMs = 0; passedMs < 120_000; passedMs += lifeMs) {
        const crashing = await start((_, { signal }) => once(signal, 'abort'));
        await clock.advance(lifeMs);
        crashing.cut();
        void clients.at(-1)?.close();
        expect(working.size, `after ${passedMs} ms`).to.be.at.least(12);
        for (const partition of working) served.add(partition);
      }
      expect(served.size).to.equal(24);
      await Promise.all([...clients.map((client) => client.close()), clock.advance(5_000)]);
      await Promise.all([server.close(), clock.advance(10_000)]);
    });
  }
});
