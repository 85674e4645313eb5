import { once } from 'node:events';
import type { Client, Lease } from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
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

  const catchUp = { withinMs: 60_000, since: new Date(0) };
  const forms: Record<string, (work: (lease: Lease) => Promise<unknown>) => Promise<unknown>> = {
    using: (work) => client.using('work', work),
    'await using': async (work) => {
      await using lease = await client.acquire('work');
      await work(lease);
    },
    'a joined block': async (work) => {
      await using lease = await client.using('work', (join) => client.acquire('work', { join }));
      await work(lease);
    },
    once: (work) => client.once('work', {}, ({ lease }) => work(lease)),
    campaign: (work) => client.campaign('work', work),
    'a job': (work) => client.runScheduled('work', { everyMs: 60_000, catchUp }, work),
    'a partition': (work) => client.runPartitions('work', 1, (_, lease) => work(lease)),
  };
  for (const [form, run] of Object.entries(forms)) {
    for (const [finishWithinMs, isInTime] of [
      [0, true],
      [0, false],
      [3_000, true],
    ] as const) {
      const when = `${isInTime ? 'it has ended' : 'it expires'}, with a grace period of ${finishWithinMs} ms`;
      it(`keeps the lock of ${form} until ${when} (S1)`, async () => {
        using warnings = new CaughtWarnings();
        const [other, gate] = [await kit.connect(), new EventTarget()];
        const isHeld = async (name: string): Promise<boolean> => (await other.holders(name)).length > 0;
        let [name, signal] = ['', new AbortController().signal];
        const running = run((lease) => {
          ({ name, signal } = lease);
          return once(gate, 'open');
        }).catch(String);
        await Promise.all([client.acquire('idle'), kit.advance(1_000)]);
        const closed = client.close({ finishWithinMs });
        await kit.advance(finishWithinMs + 1_500);
        expect([signal.aborted, await isHeld(name), await isHeld('idle')]).to.deep.equal([true, true, false]);
        if (!isInTime) await Promise.all([closed, kit.advance(600)]);
        gate.dispatchEvent(new Event('open'));
        await Promise.all([closed, running, kit.advance(10)]);
        expect(await isHeld(name)).to.equal(!isInTime);
        await kit.advance(31_000);
        expect(await isHeld(name)).to.equal(false);
        // The work returns an event, which `once` cannot record.
        expect(warnings.codes).to.deep.equal(form === 'once' ? ['HOLDFAST_RESULT_MISSING'] : []);
      });
    }
  }

  it('keeps the lock of running work through a reconnection, and frees it when its holder releases it', async () => {
    using warnings = new CaughtWarnings();
    const other = await kit.connect();
    const work = async (lease: Lease): Promise<void> => {
      const closed = client.close();
      await kit.cut();
      await kit.restore();
      await kit.advance(0);
      expect(await other.holders('work')).to.have.length(1);
      await Promise.all([lease.release(), closed, kit.advance(300)]);
    };
    await client.campaign('work', work);
    expect([await other.holders('work'), client.state]).to.deep.equal([[], 'closed']);
    expect(warnings.codes).to.deep.equal(['HOLDFAST_LEASE_LOST']);
  });

  const stops: Record<string, (lease: Lease, kept: AbortSignal) => unknown> = {
    'client.closing': () => client.closing,
    'a signal that it has kept': (_, kept) => kept.aborted,
    'lease.revoked': (lease) => kit.revoke(lease.name).then(() => lease.revoked),
    nothing: String,
  };
  for (const [name, see] of Object.entries(stops)) {
    it(`reports a job as interrupted only if it has seen a stop: ${name}`, async () => {
      const job = async (lease: Lease): Promise<void> => {
        const kept = client.closing;
        expect([kept.aborted, lease.revoked]).to.deep.equal([false, false]);
        void client.close({ finishWithinMs: 20_000 });
        await see(lease, kept);
      };
      // Another part of the program sees the close too.
      client.closing.addEventListener('abort', () => client.closing.aborted);
      const call = client.runScheduled('job', { everyMs: 60_000, catchUp }, job).catch((error: unknown) => error);
      const [outcome] = await Promise.all([call, kit.advance(1_000)]);
      expect(outcome).to.include(name === 'nothing' ? { ran: true } : { code: 'OUTCOME_UNKNOWN' });
    });
  }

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
