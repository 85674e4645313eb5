import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { CatchUp, Client, Lease, TickOptions } from '@holdfast/client';
import { connectInProcess } from '@holdfast/client/in-process';
import { InProcessServer } from '@holdfast/server/in-process';
import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import { AccessDeniedError, HoldfastError, UnavailableError } from '../../../client/src/errors.js';
import { NotStartedError } from '../../../client/src/jobs/owed-tick.js';
import { parseTickKey, tickKey } from '../../../client/src/jobs/tick-key.js';
import { Network } from '../../../testing/src/network.js';
import { VirtualClock } from '../../../testing/src/virtual-clock.js';

const MINUTE = 60_000;
const CATCH_UP: CatchUp = { withinMs: 10 * MINUTE, since: new Date(0) };
const RETRY: CatchUp = { ...CATCH_UP, ifUnknown: 'retry' };

describe('a job', () => {
  let clock: VirtualClock;
  let server: InProcessServer;
  let clients: Client[];
  let runs: number[];
  let warnings: string[];
  const { emitWarning } = process;

  beforeEach(async () => {
    clock = new VirtualClock();
    // Start just after a full hour, so that the ticks of all intervals are known.
    await clock.advance(60 * MINUTE - (clock.wallMs() % (60 * MINUTE)) + 1);
    server = new InProcessServer({ clock, random: { bytes: randomBytes, unit: () => 0 } }, { intentsKeep: '1h' });
    [clients, runs, warnings] = [[], [], []];
    process.emitWarning = (warning: string | Error) => void warnings.push(String(warning));
  });
  afterEach(async () => {
    await Promise.all([...clients.map((client) => client.close()), clock.advance(30_000)]);
    await Promise.all([server.close(), clock.advance(10_000)]);
    process.emitWarning = emitWarning;
  });

  async function replica(): Promise<{ client: Client; network: Network }> {
    const network = new Network(server, clock);
    const client = await connectInProcess(network, clock);
    clients.push(client);
    return { client, network };
  }

  const work = (_: Lease, at: Date): void => void runs.push(at.getTime());
  const untilLost = async (lease: Lease, at: Date): Promise<void> => {
    if (runs.push(at.getTime()) === 1) await once(lease.signal, 'abort');
  };
  const ago = (ms: number): Date => new Date(clock.wallMs() - ms);
  /** Resolves to `ran`, the reason of a skip, or the code or message of an error. */
  const tick = (
    client: Client,
    options: TickOptions,
    fn: (lease: Lease, at: Date) => unknown = work,
  ): Promise<string> =>
    client.runScheduled('job', { catchUp: CATCH_UP, ...options }, fn).then(
      (outcome) => (outcome.ran ? 'ran' : outcome.reason),
      (error) => error.code ?? error.message,
    );
  const passing = async <T>(ms: number, promise: Promise<T>): Promise<T> =>
    (await Promise.all([promise, clock.advance(ms)]))[0];
  function loop(client: Client, options: TickOptions, fn?: (lease: Lease, at: Date) => unknown): string[] {
    const outcomes: string[] = [];
    void (async () => {
      while (!client.closing.aborted) outcomes.push(await tick(client, options, fn));
    })();
    return outcomes;
  }

  describe('with catchUp', () => {
    it('closes in time and leaves no call behind if a withdrawal gets no answer', async () => {
      const { client, network } = await replica();
      const records = client.serverRecords as NonNullable<Client['serverRecords']>;
      const withdraw = records.withdraw.bind(records);
      let open = 0;
      records.begin = () => Promise.reject(new Error('no reply'));
      records.withdraw = (attempt) => {
        open += 1;
        return withdraw(attempt).finally(() => open--);
      };
      expect(await passing(100, tick(client, { at: ago(MINUTE) }))).to.equal('no reply');
      network.delayMs = MINUTE;
      const startMs = clock.nowMs();
      const closing = client.close({ finishWithinMs: 500 }).then(() => clock.nowMs() - startMs);
      expect({ tookMs: await passing(5_000, closing), open }).to.deep.equal({ tookMs: 2_500, open: 0 });
    });

    it('frees only its own record if it closes during Begin (S7)', async () => {
      const next = await replica();
      for (const hasCrashed of [false, true]) {
        const [{ client }, at] = [await replica(), ago(MINUTE)];
        const key = tickKey('job', at.getTime());
        if (hasCrashed)
          await passing(1_000, client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(String));
        const records = client.serverRecords as NonNullable<Client['serverRecords']>;
        const begin = records.begin.bind(records);
        // After a crash, the answer comes while the client could still take the record over.
        const answered = new Promise<void>((resolve) => hasCrashed && clock.after(1_500, resolve));
        records.begin = (...given) => begin(...given).finally(() => answered);
        void tick(client, { at, catchUp: RETRY });
        await clock.advance(1_000);
        await passing(10_000, client.close({ finishWithinMs: 2_000 }));
        expect(await passing(MINUTE, tick(next.client, { at }))).to.equal(hasCrashed ? 'OUTCOME_UNKNOWN' : 'ran');
      }
    });

    it('does not begin again if it closes during Begin', async () => {
      const [{ client }, next, at] = [await replica(), await replica(), ago(MINUTE)];
      const records = client.serverRecords as NonNullable<Client['serverRecords']>;
      const begin = records.begin.bind(records);
      let begins = 0;
      records.begin = (...given) => {
        begins += 1;
        return begin(...given).finally(() => new Promise<void>((resolve) => clock.after(1_500, resolve)));
      };
      void tick(client, { at });
      await clock.advance(1_000);
      await passing(10_000, client.close({ finishWithinMs: 5_000 }));
      expect(begins).to.equal(1);
      expect(await passing(MINUTE, tick(next.client, { at }))).to.equal('ran');
    });

    describe('and a fault before its function', () => {
      const token = new AccessDeniedError('unknown token', { reason: 'UNAUTHENTICATED' });
      const noRoute = new HoldfastError('REFUSED', 'call not served', false);
      const lost = new HoldfastError('LEASE_LOST', 'not held', false, { reason: 'LEASE_LOST' });

      /** Returns the fate of a tick whose `Begin` fails as `faultAt` says, and after how many seconds it was known. */
      async function fate(faultAt: (seconds: number) => Error | false, options = {}): Promise<readonly unknown[]> {
        const { client } = await replica();
        const records = client.serverRecords as NonNullable<Client['serverRecords']>;
        const [begin, startMs] = [records.begin.bind(records), clock.wallMs()];
        const seconds = (): number => Math.round((clock.wallMs() - startMs) / 1_000);
        records.begin = (...given) => {
          const fault = faultAt(seconds());
          return fault ? Promise.reject(fault) : begin(...given);
        };
        const ended = client.runTick('job', startMs, Infinity, { catchUp: CATCH_UP, ...options }, work).then(
          ({ ran }) => [ran, seconds()],
          (error) => [error.code, seconds()],
        );
        return await passing(11 * MINUTE, ended);
      }

      it('retries a refused token or a missing route for 30 s, within the window', async () => {
        for (const error of [token, noRoute]) {
          expect(await fate((seconds) => seconds < 29 && error)).to.deep.equal([true, 29]);
          expect(await fate(() => error)).to.deep.equal([error.code, 30]);
          expect(await fate(() => error, { catchUp: { ...CATCH_UP, withinMs: 20_000 } })).to.deep.equal([
            error.code,
            20,
          ]);
        }
      });

      it('retries a lost lease for longer, and gives a later refusal its own 30 s', async () => {
        expect(await fate((seconds) => (seconds > 5 && seconds < 90 ? lost : token))).to.deep.equal([token.code, 120]);
      });

      it('reports other refusals at once', async () => {
        const denied = new AccessDeniedError('no', { reason: 'NOT_PERMITTED' });
        const notKept = new HoldfastError('REFUSED', 'no', false, { reason: 'INTENTS_NOT_KEPT' });
        for (const error of [denied, notKept]) expect(await fate(() => error)).to.deep.equal([error.code, 0]);
      });
    });

    it('keeps the unknown outcome of a run whose retry does not start', async () => {
      const { client } = await replica();
      const at = ago(5 * MINUTE);
      const crash = client.once(tickKey('job', at.getTime()), {}, () => Promise.reject(new Error('crash')));
      await passing(1_000, crash.catch(String));
      await passing(
        1_000,
        tick(client, { at, catchUp: RETRY }, () => Promise.reject(new NotStartedError())),
      );
      expect(await passing(1_000, tick(client, { at }))).to.equal('OUTCOME_UNKNOWN');
    });

    it('runs a finished tick only once, long after its tick lock has ended', async () => {
      const [ada, ben] = [await replica(), await replica()];
      const at = ago(5 * MINUTE);
      const outcomes = await passing(2_000, Promise.all([tick(ada.client, { at }), tick(ben.client, { at })]));
      expect(outcomes).to.have.members(['ran', 'claimed']);
      await clock.advance(2 * MINUTE);
      const { client } = await replica();
      expect(await tick(client, { at })).to.equal('claimed');
      expect([runs, warnings]).to.deep.equal([[at.getTime()], []]);
    });

    it('owes no tick beyond the window, up to `since`, or before a newer one', async () => {
      const { client } = await replica();
      const at = ago(5 * MINUTE);
      expect(await tick(client, { at: ago(10 * MINUTE + 1) })).to.equal('late');
      expect(await tick(client, { at, catchUp: { ...CATCH_UP, since: at } })).to.equal('late');
      expect(await tick(client, { at: ago(MINUTE) })).to.equal('ran');
      expect(await tick(client, { at })).to.equal('late');
    });

    it('runs only the latest tick after a long outage, and reports the others', async () => {
      const { client, network } = await replica();
      const startMs = clock.wallMs() - 1;
      const outcomes = loop(client, { everyMs: MINUTE });
      await clock.advance(1_000);
      network.cut();
      await clock.advance(3.5 * MINUTE);
      network.restore();
      await clock.advance(10_000);
      expect(runs).to.deep.equal([startMs, startMs + 3 * MINUTE]);
      expect(outcomes).to.deep.equal(['ran', 'UNAVAILABLE', 'UNAVAILABLE', 'ran']);
    });

    it('waits for an earlier run, with one waiter in a process', async () => {
      const { client } = await replica();
      const running = await (await replica()).client.acquire('job');
      const [older, newer] = [ago(2 * MINUTE), ago(MINUTE)];
      const first = tick(client, { at: older });
      await clock.advance(MINUTE);
      const second = tick(client, { at: newer });
      expect(await passing(1_000, Promise.all([first, tick(client, { at: newer })]))).to.deep.equal([
        'overlap',
        'claimed',
      ]);
      await running.release();
      expect([await second, runs]).to.deep.equal(['ran', [newer.getTime()]]);
    });

    it('does not start after its window, even if the locks were requested in time', async () => {
      const { client, network } = await replica();
      network.delayMs = 400;
      for (let leftMs = 200; leftMs < 6_000; leftMs += 400) {
        const at = ago(CATCH_UP.withinMs - leftMs);
        await passing(
          10_000,
          tick(client, { at }, () => runs.push(clock.wallMs() - at.getTime())),
        );
      }
      expect(runs).not.to.be.empty;
      expect(Math.max(...runs)).to.be.at.most(CATCH_UP.withinMs);
    });

    it('keeps a client without the option from a timely tick, and needs no valid tick lock itself', async () => {
      const [ada, ben] = [await replica(), await replica()];
      const at = ago(0);
      expect(await tick(ada.client, { at })).to.equal('ran');
      expect(await passing(2_000, tick(ben.client, { at, catchUp: undefined }))).to.equal('claimed');
      expect(await tick(ada.client, { at: ago(0), toleranceMs: 3 * MINUTE })).to.equal('ran');
    });

    it('tells a loop once of a run that lost its lease, and then waits for the next tick', async () => {
      const outcomes = loop((await replica()).client, { everyMs: 2 * MINUTE }, untilLost);
      await clock.advance(2_000);
      server.revoke('default', 'job', true);
      await clock.advance(2 * MINUTE);
      expect(outcomes).to.deep.equal(['LEASE_LOST', 'OUTCOME_UNKNOWN', 'ran']);
      expect(new Set(runs).size).to.equal(2);
    });

    it('backs off between retries, and reports an unknown outcome at the end of the window', async () => {
      const outcome = tick((await replica()).client, { at: ago(8 * MINUTE), catchUp: RETRY }, async ({ signal }) => {
        runs.push(clock.nowMs());
        server.revoke('default', 'job', true);
        if (!signal.aborted) await once(signal, 'abort');
      });
      expect(await passing(3 * MINUTE, outcome)).to.equal('OUTCOME_UNKNOWN');
      const pauses = runs.slice(1).map((ms, index) => Math.round((ms - (runs[index] ?? 0)) / 500) / 2);
      expect(pauses).to.deep.equal([0.5, 1, 2, 4, 8, 16, 30, 30]);
      expect(warnings.join()).to.include('run interrupted');
    });

    it('keeps a loop from starting further runs beside a function that hangs', async () => {
      const options = { everyMs: MINUTE, maxHoldMs: 5_000, catchUp: RETRY };
      const outcomes = loop((await replica()).client, options, () => new Promise(() => runs.push(0)));
      await clock.advance(2.5 * MINUTE);
      expect([outcomes, runs.length]).to.deep.equal([['LEASE_LOST', 'OUTCOME_UNKNOWN', 'overlap'], 1]);
    });

    for (const [end, expected] of Object.entries({
      window: 'OUTCOME_UNKNOWN',
      close: 'CLIENT_CLOSED',
      signal: 'cancelled',
    })) {
      it(`ends the wait of a retry for the earlier function with the ${end}`, async () => {
        const [{ client }, cancel] = [await replica(), new AbortController()];
        const options = { at: ago(9 * MINUTE), catchUp: RETRY, signal: cancel.signal };
        const outcome = tick(client, options, () => new Promise(() => server.revoke('default', 'job', true)));
        await clock.advance(20_000);
        if (end === 'close') void client.close({ finishWithinMs: MINUTE });
        if (end === 'signal') cancel.abort(new Error('cancelled'));
        expect(await passing(end === 'window' ? MINUTE : 10, outcome)).to.equal(expected);
      });
    }

    it('refuses invalid options at once', async () => {
      const { client } = await replica();
      const invalid = [
        true,
        { withinMs: 6 },
        { since: '2026-01-01' },
        { since: undefined },
        { ifUnknown: 'again' },
        { within: 1 },
      ];
      for (const each of invalid) {
        const catchUp = (each === true ? each : { ...CATCH_UP, ...(each as object) }) as CatchUp;
        expect(await tick(client, { everyMs: MINUTE, catchUp }), JSON.stringify(each)).to.equal('INVALID_ARGUMENT');
      }
    });

    it('has keys that sort by job and then newest first, as documented', () => {
      const ticks = ['a', 'a/1', 'a@1', 'a%401'].flatMap((name) =>
        [2e12, 1e12, 5].map((ms) => ({ name, at: new Date(ms) })),
      );
      const sorted = ticks
        .map(({ at, name }) => tickKey(name, at.getTime()))
        .sort()
        .map(parseTickKey);
      for (const name of new Set(ticks.map((each) => each.name))) {
        const first = sorted.findIndex((each) => each?.name === name);
        expect(sorted.slice(first, first + 3)).to.deep.equal(ticks.filter((each) => each.name === name));
      }
      expect(pageText('docs/internals/jobs.md')).to.include(tickKey('billing@eu', 1_800_000_000_000));
    });
  });

  for (const kind of ['tick', 'once']) {
    describe(`whose outcome cannot be written (${kind})`, () => {
      const key = (at: Date): string => tickKey('job', at.getTime());
      const ends: Record<string, readonly [seconds: number, (client: Client, at: Date) => unknown]> = {
        'for five minutes under a valid lease': [300, () => undefined],
        'for 20 s without the lease': [20, (_, at) => server.revoke('default', `intent:${key(at)}`, true)],
        "until a close's deadline": [8, (client) => void client.close({ finishWithinMs: 8_000 })],
      };
      for (const [title, [seconds, meanwhile]] of Object.entries(ends)) {
        it(`keeps trying ${title}`, async () => {
          const [{ client }, at, startMs] = [await replica(), ago(MINUTE), clock.nowMs()];
          Reflect.get(client.serverRecords as object, 'calls').complete = async () => {
            if (runs.push(clock.nowMs() - startMs) === 1) meanwhile(client, at);
            throw new UnavailableError('the database is down');
          };
          const call =
            kind === 'tick'
              ? tick(client, { at }, () => 1)
              : client.once(key(at), {}, () => 1).catch(({ code }) => code);
          expect(await passing(6 * MINUTE, call)).to.equal(
            kind === 'once' && seconds < 300 ? 'LEASE_LOST' : 'OUTCOME_UNKNOWN',
          );
          expect(runs.at(-1)).to.be.within((seconds - 1) * 1_000, seconds * 1_000 + 100);
        });
      }
    });
  }

  describe('that cannot run', () => {
    const mistakes: Record<string, TickOptions> = {
      toleranceMs: { toleranceMs: 3 * MINUTE, catchUp: undefined },
      ttlMs: { ttlMs: 60 * MINUTE, catchUp: undefined },
      '--intents-keep': { catchUp: { withinMs: 60 * MINUTE, since: new Date(0) } },
    };
    for (const [cause, options] of Object.entries(mistakes)) {
      it(`because of ${cause} gets one warning at once, and fails when it is due`, async () => {
        const { client } = await replica();
        const outcomes = [1, 2].map((minutes) => tick(client, { ...options, at: ago(-minutes * MINUTE) }));
        await clock.advance(1_000);
        expect(warnings).to.have.lengthOf(1);
        expect(warnings[0]).to.include('job cannot run: job').and.include(cause);
        expect(await passing(2 * MINUTE, Promise.all(outcomes))).to.deep.equal([
          'INVALID_ARGUMENT',
          'INVALID_ARGUMENT',
        ]);
        expect([runs, warnings.length]).to.deep.equal([[], 1]);
      });
    }

    it('after a restart, because `since` is the present, gets a warning', async () => {
      void tick((await replica()).client, { everyMs: MINUTE, catchUp: { ...CATCH_UP, since: ago(0) } });
      expect(warnings.join()).to.include('give a fixed date');
    });
  });
});
