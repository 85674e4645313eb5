import type { Client } from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';

describe('a client that is closing', () => {
  let kit: TestServer;
  let client: Client;

  beforeEach(async () => {
    kit = await startTestServer();
    client = kit.client;
  });
  afterEach(() => kit.close());

  const calls: Record<string, (signal?: AbortSignal) => Promise<unknown>> = {
    acquire: (signal) => client.acquire('a', { signal }),
    tryAcquire: (signal) => client.tryAcquire('a', { signal }),
    using: (signal) => client.using('a', { signal }, String),
    runScheduled: (signal) => client.runScheduled('a', { everyMs: 1_000, signal }, String),
    runPartitions: () => client.runPartitions('a', 2, String),
    holders: () => client.holders('a'),
    once: (signal) => client.once('a', { signal }, String),
    campaign: () => client.campaign('a', String),
    observe: () => client.observe('a').next(),
    watch: () => client.watch('a').next(),
  };
  for (const [name, call] of Object.entries(calls)) {
    it(`lets the event loop turn before ${name} rejects`, async () => {
      await client.acquire('running work');
      void client.close({ finishWithinMs: 1_000 });
      for (const signal of [undefined, client.closing]) {
        let hasTurned = false;
        setImmediate(() => {
          hasTurned = true;
        });
        expect(await rejectionOf(call(signal))).to.include({ code: 'CLIENT_CLOSED' });
        expect(hasTurned).to.equal(true);
      }
    });
  }

  it('tells the holder of an acquired lease how to take a further lock', async () => {
    const lease = await client.acquire('running work');
    await kit.hold('busy');
    const waiting = rejectionOf(client.acquire('busy'));
    void client.close({ finishWithinMs: 1_000 });
    for (const error of [await waiting, await rejectionOf(client.acquire('a'))]) {
      expect(String(error)).to.contain('`under: lease`');
    }
    expect((await client.acquire('a', { under: lease })).state).to.equal('held');
  });

  it('ends the loops that have its signal, and keeps a term until its function has returned', async () => {
    const options = { signal: client.closing };
    const events: string[] = [];
    const loops = [
      () =>
        client.campaign('leader', options, async (term) => {
          await kit.advance(1);
          void client.close({ finishWithinMs: 1_000 });
          events.push(`${term.state}, aborted: ${term.signal.aborted}`);
        }),
      () => client.campaign('taken', options, () => events.push('elected')),
      async () => {
        for await (const _ of client.observe('free', options));
      },
    ];
    await kit.hold('taken');
    await Promise.all(loops.map((loop) => loop()));
    expect(events).to.deep.equal(['held, aborted: true']);
  });
});
