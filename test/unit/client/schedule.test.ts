import { mock } from 'node:test';
import {
  type Client,
  ClientClosedError,
  InvalidArgumentError,
  type Lease,
  type RecurringOptions,
  UnavailableError,
} from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
import { rejectionOf } from '#support/client/harness.js';
import { VirtualClock } from '../../../testing/src/virtual-clock.js';

const MINUTE_MS = 60_000;
const CRON = { cron: '* * * * *', timeZone: 'Europe/Berlin', catchUp: false } as const;
const catchUp = { withinMs: 60 * MINUTE_MS, since: new Date(0) };

describe('schedule', () => {
  let holdfast: TestServer;
  let client: Client;
  /** The whole minute that lies 30 s before the start of each test. */
  const zeroMs = Date.parse('2027-01-01T00:00Z');
  const minuteOf = (at: Date): number => (at.getTime() - zeroMs) / MINUTE_MS;
  /** The ticks that ran, and the errors with their ticks, in minutes after `zeroMs`. */
  let ran: number[];
  let errors: (readonly [message: string, minute: number | undefined])[];
  let calls: Promise<void>[];

  function start(options: RecurringOptions, work?: (lease: Lease) => unknown, on = client): Promise<void> {
    const onError = (error: unknown, at: Date | undefined): unknown =>
      errors.push([(error as Error).message, at && minuteOf(at)]);
    const call = on.schedule('billing', { onError, ...options }, (lease, at) => {
      ran.push(minuteOf(at));
      return work?.(lease);
    });
    calls.push(call);
    return call;
  }

  function gate(): { readonly open: () => void; readonly opened: Promise<void> } {
    let open = (): void => undefined;
    const opened = new Promise<void>((resolve) => {
      open = resolve;
    });
    return { open, opened };
  }

  beforeEach(async () => {
    [ran, errors, calls] = [[], [], []];
    holdfast = await startTestServer({ startTime: new Date(zeroMs + 30_000) });
    client = holdfast.client;
  });
  afterEach(async () => {
    mock.restoreAll();
    await holdfast.close();
    await Promise.all(calls);
  });

  for (const [kind, times] of Object.entries({ cron: CRON, interval: { everyMs: MINUTE_MS } })) {
    describe(`by ${kind}`, () => {
      it('runs each tick once among replicas, and with catchUp also the one before the start', async () => {
        for (const each of [client, await holdfast.connect()]) void start({ ...times, catchUp }, undefined, each);
        await holdfast.advance(3 * MINUTE_MS);
        expect({ ran, errors }).to.deep.equal({ ran: [0, 1, 2, 3], errors: [] });
      });

      it('runs only the latest tick after a long run', async () => {
        using warnings = new CaughtWarnings();
        const { open, opened } = gate();
        void start({ ...times, catchUp }, () => opened);
        await holdfast.advance(3 * MINUTE_MS);
        open();
        await holdfast.advance(MINUTE_MS);
        expect(ran).to.deep.equal([0, 3, 4]);
        expect(warnings.codes).to.deep.equal(['HOLDFAST_TICK_SKIPPED', 'HOLDFAST_TICK_SKIPPED']);
      });

      it('warns of a tick behind a hung run as soon as it can no longer start', async () => {
        const warned = mock.method(process, 'emitWarning', () => undefined);
        const { open, opened } = gate();
        void start({ ...times, catchUp: { ...catchUp, withinMs: 40_000 } }, () => opened);
        await holdfast.advance(69_000);
        const early = warned.mock.callCount();
        await holdfast.advance(3_000);
        open();
        await holdfast.advance(2 * MINUTE_MS);
        expect([early, warned.mock.callCount(), ran]).to.deep.equal([0, 1, [0, 2, 3]]);
        expect(warned.mock.calls[0]?.arguments[0]).to.include('at 2027-01-01T00:01:00.000Z was not handled here');
      });

      it('summarises the ticks that a jump of the clock passes, and warns when the clock is set back', async () => {
        const warned = mock.method(process, 'emitWarning', () => undefined);
        const { wallMs } = VirtualClock.prototype;
        void start(times);
        await holdfast.advance(1_000);
        const jumped = mock.method(VirtualClock.prototype, 'wallMs', function (this: VirtualClock) {
          return wallMs.call(this) + 1_000_000 * MINUTE_MS;
        });
        await holdfast.advance(5_000);
        jumped.mock.restore();
        await holdfast.advance(5_000);
        const [series, setBack, ...rest] = warned.mock.calls.map(({ arguments: [text] }) => text);
        expect(series).to.match(/10\d or more ticks of billing since 2027-01-01T00:01:00/);
        expect(setBack).to.include('the clock was set back');
        expect(rest).to.deep.equal([]);
      });

      it('reports the ticks that an outage cost, and then runs only the latest', async () => {
        void start({ ...times, catchUp });
        await holdfast.advance(1_000);
        await holdfast.cut();
        await holdfast.advance(3 * MINUTE_MS);
        await holdfast.restore();
        await holdfast.advance(20_000);
        expect(ran).to.deep.equal([0, 3]);
        expect(errors.map(([text, minute]) => `${text.split(':')[0]} ${minute}`)).to.deep.equal([
          'tick missed 1',
          'tick missed 2',
        ]);
      });

      it('reports a failed tick once, and goes on', async () => {
        void start(times, () => Promise.reject(new Error('no database')));
        await holdfast.advance(2 * MINUTE_MS);
        expect(errors).to.deep.equal([1, 2].map((minute) => ['no database', minute]));
      });
    });
  }

  it('does not start a tick without a record once the next one is due', async () => {
    using warnings = new CaughtWarnings();
    const seconds: number[] = [];
    calls.push(client.schedule('fast', { everyMs: 1_000 }, (_, at) => seconds.push(at.getUTCSeconds())));
    await holdfast.advance(500);
    await holdfast.cut();
    await holdfast.advance(5_000);
    await holdfast.restore();
    await holdfast.advance(5_000);
    expect(seconds[0]).to.equal(30);
    expect(seconds[1]).to.be.at.least(35);
    expect(warnings.codes).to.deep.equal(['HOLDFAST_TICK_SKIPPED']);
  });

  it('asks ahead, keeps its ticks while no server answers, and reports that every minute', async () => {
    const asked = mock.method(client, 'ticksAround');
    void start({ ...CRON, cron: '*/2 * * * * *' });
    await holdfast.advance(1_000);
    asked.mock.mockImplementation(() => Promise.reject(new UnavailableError('no answer')));
    await holdfast.advance(180_000);
    expect(ran).to.have.length(91);
    expect(errors).to.deep.equal([1, 2].map(() => ['no answer', undefined]));
    expect(asked.mock.callCount()).to.be.within(2, 130);
  });

  it('asks once for equal schedules, also if their start has to be repeated', async () => {
    const asked = mock.method(client, 'ticksAround');
    const reads = mock.method(client.serverRecords ?? expect.fail('no records'), 'read');
    reads.mock.mockImplementationOnce(() => Promise.reject(new UnavailableError('no answer')));
    for (const tenant of [1, 2, 3])
      calls.push(client.schedule(`tenant/${tenant}`, { ...CRON, catchUp }, () => ran.push(tenant)));
    await holdfast.advance(5_000);
    expect([asked.mock.callCount(), ran.sort()]).to.deep.equal([1, [1, 2, 3]]);
  });

  it('cannot be tested from a start time that is no valid date', async () => {
    for (const startTime of [new Date('never'), new Date(-1), '2027-01-01' as never])
      expect(String(await rejectionOf(startTestServer({ startTime })))).to.include('invalid startTime');
  });

  it('waits for a server at its start', async () => {
    await holdfast.cut();
    void start({ ...CRON, catchUp });
    await holdfast.advance(10_000);
    expect(errors).to.have.length(1);
    await holdfast.restore();
    await holdfast.advance(5_000);
    expect(ran).to.deep.equal([0]);
  });

  it('logs an error if it has no handler or the handler fails, and goes on', async () => {
    const warned = mock.method(process, 'emitWarning', () => undefined);
    const fail = (): never => expect.fail('broken');
    calls.push(client.schedule('plain', CRON, fail), client.schedule('handled', { ...CRON, onError: fail }, fail));
    await holdfast.advance(2 * MINUTE_MS);
    const times = [1, 2].map((minute) => new Date(zeroMs + minute * MINUTE_MS).toISOString());
    expect(warned.mock.calls.map(({ arguments: [text] }) => text)).to.have.members(
      times.flatMap((at) => [`tick failed: plain at ${at}`, `tick failed: handled at ${at}`]),
    );
  });

  it('warns of a tick that an earlier run keeps from running', async () => {
    const warned = mock.method(process, 'emitWarning', () => undefined);
    await holdfast.hold('billing');
    void start(CRON);
    await holdfast.advance(MINUTE_MS);
    expect(warned.mock.calls[0]?.arguments[0]).to.match(/^tick skipped: the previous run of billing/);
    expect({ ran, errors }).to.deep.equal({ ran: [], errors: [] });
  });

  it('lets a run finish and get its record in a graceful close, and then resolves', async () => {
    const { open, opened } = gate();
    const call = start({ ...CRON, catchUp }, (lease) => opened.then(() => lease.assertHeld()));
    await holdfast.advance(1_000);
    const closed = Promise.all([client.close({ finishWithinMs: 10_000 }), client[Symbol.asyncDispose]()]);
    await holdfast.advance(5_000);
    open();
    await Promise.all([call, closed, holdfast.advance(1_000)]);
    void start({ ...CRON, catchUp }, undefined, await holdfast.connect());
    await holdfast.advance(1_000);
    expect({ ran, errors }).to.deep.equal({ ran: [0], errors: [] });
    expect(await rejectionOf(client.schedule('billing', CRON, String))).to.be.instanceOf(ClientClosedError);
  });

  it('ends with its signal', async () => {
    const stop = new AbortController();
    const call = start({ ...CRON, signal: stop.signal });
    await holdfast.advance(MINUTE_MS);
    stop.abort();
    await call;
    await holdfast.advance(MINUTE_MS);
    expect({ ran, errors }).to.deep.equal({ ran: [1], errors: [] });
  });

  it('fails at once for a bad expression or option, also one that only the server can judge', async () => {
    const refused: readonly (readonly [object, RegExp])[] = [
      [{}, /^cron is undefined/],
      [{ cron: '0 3 * * *' }, /^timeZone is undefined/],
      [{ ...CRON, catchUp: undefined }, /^catchUp is undefined; it must be given with cron/],
      [{ ...CRON, cron: '0 3 ? * 2-6 *' }, /"0 3 \* \* 2-6 \*" to keep these ticks, or "0 3 \* \* MON-FRI"/],
      [{ ...CRON, cron: '0 0 3 ? * 6#3' }, /"0 0 3 \* \* 6#3" to keep these ticks, or "0 0 3 \* \* FRI#3"/],
      [{ ...CRON, everyMs: 1_000 }, /^everyMs/],
      [{ everyMs: 1_000, timeZone: 'UTC' }, /^timeZone/],
      [{ everyMs: 99 }, /^everyMs/],
      [{ everyMs: 3_600_000 }, /^catchUp is undefined; it must be given with cron, or an everyMs of an hour or more/],
      [{ ...CRON, at: new Date() }, /\bat\b/],
      [{ ...CRON, onError: 'log' }, /^onError/],
      [{ ...CRON, cron: 'H 3 * * *' }, /random/],
      [{ ...CRON, cron: '0 3 30 2 *' }, /fires on some date/],
      [{ ...CRON, timeZone: 'Berlin' }, /IANA/],
      [{ ...CRON, ttlMs: 3_600_000 }, /TTL|ttlMs/],
      [{ ...CRON, toleranceMs: 60_000 }, /--max-ttl/],
      [{ ...CRON, catchUp: { ...catchUp, withinMs: 15_000 } }, /at least toleranceMs, which is 20000/],
      [{ ...CRON, catchUp: { ...catchUp, withinMs: 300 * 86_400_000 } }, /--intents-keep/],
    ];
    const warned = mock.method(process, 'emitWarning', () => undefined);
    for (const [options, message] of refused) {
      const [error] = await Promise.all([rejectionOf(client.schedule('job', options, String)), holdfast.advance(50)]);
      expect(error).to.be.instanceOf(InvalidArgumentError).and.to.have.property('message').that.matches(message);
    }
    expect(warned.mock.calls.map(({ arguments: [text] }) => text)).to.deep.equal(
      refused.map(() => 'job cannot run: job'),
    );
  });
});
