import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Client } from '@holdfast/client';
import { type Clock, connectInProcess } from '@holdfast/client/in-process';
import { InProcessServer } from '@holdfast/server/in-process';
import { expect } from 'chai';
import { digestOf } from '../../../client/src/jobs/partition-group.js';
import { Network } from '../../../testing/src/network.js';
import { openTestServer, type TestServer } from '../../../testing/src/test-server.js';
import { VirtualClock } from '../../../testing/src/virtual-clock.js';
import { pageText } from '../../support/markdown-blocks.js';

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

  it('publishes the digest that other SDKs compute', () => {
    const digest = digestOf(Array.from({ length: 12 }, (_, index) => String(index)));
    expect(pageText('docs/internals/jobs.md')).to.include(`count of 12 it is \`${digest}\``);
  });
});
