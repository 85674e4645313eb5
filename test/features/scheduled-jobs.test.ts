import type { Client } from '@holdfast/client';
import { expect } from 'chai';
import { eventually } from '../support/deadline.js';
import { feature } from './support/feature.js';

feature('scheduled jobs', (deployment) => {
  let replicas: [Client, Client, Client];

  beforeEach(async () => {
    replicas = [await deployment.connect(), await deployment.connect(), await deployment.connect()];
  });

  it('run each tick on exactly one of three replicas that start it together', async () => {
    const startMs = Date.now();
    const ticks = Array.from({ length: 50 }, (_, tick) => {
      const options = { at: new Date(startMs + 20 * tick) };
      return Promise.all(replicas.map((each) => each.runScheduled(`jobs/${tick}`, options, () => 'ran')));
    });
    for (const outcomes of await Promise.all(ticks)) {
      const results = outcomes.map((each) => (each.ran ? each.result : each.reason));
      expect(results).to.have.members(['ran', 'claimed', 'claimed']);
    }
  });

  it('do not repeat a tick whose run has failed and whose client has closed', async () => {
    const [ada, ben] = replicas;
    const [at, failure] = [new Date(), new Error('no mail server')];
    const failed = ada.runScheduled('jobs/failed', { at }, () => Promise.reject(failure));
    expect(await failed.catch((error: unknown) => error)).to.equal(failure);
    await ada.close();
    expect(await ben.runScheduled('jobs/failed', { at }, () => 1)).to.deep.equal({ ran: false, at, reason: 'claimed' });
  });

  it('do not repeat a tick after its tick lock has ended', async () => {
    const [ada, ben] = replicas;
    const options = { at: new Date(), toleranceMs: 1_000 };
    expect(await ada.runScheduled('jobs/late', options, () => 1)).to.include({ ran: true });
    const tickLock = `jobs/late/tick/${options.at.getTime()}`;
    await eventually(
      20_000,
      'the end of the tick lock',
      async () => (await ben.holders(tickLock)).length === 0 || undefined,
    );
    expect(await ben.runScheduled('jobs/late', options, () => 1)).to.include({ ran: false, reason: 'late' });
  });

  it('skip a tick while the previous run is going, and fence the next run', async () => {
    const [ada, ben] = replicas;
    const first = await ada.runScheduled('jobs/slow', { everyMs: 10 }, async ({ token }, at) => {
      expect(at.getTime() % 10).to.equal(0);
      const during = await ben.runScheduled('jobs/slow', { everyMs: 10 }, () => 1);
      expect(during).to.include({ ran: false, reason: 'overlap' });
      return token;
    });
    const next = await ben.runScheduled('jobs/slow', { everyMs: 10 }, ({ token }) => token);
    expect(first.ran && next.ran && next.result > first.result).to.equal(true);
  });

  it('stop waiting for a tick when the signal aborts or the client closes', async () => {
    const [ada] = replicas;
    const [at, stop] = [new Date(Date.now() + 3_600_000), new AbortController()];
    const waits = [{ at, signal: stop.signal }, { at }].map((options) =>
      ada.runScheduled('jobs/waiting', options, () => 1).catch((error: unknown) => error),
    );
    stop.abort(new Error('shutting down'));
    expect(await waits[0]).to.equal(stop.signal.reason);
    await ada.close({ finishWithinMs: 3_600_000 });
    expect(await waits[1]).to.include({ code: 'CLIENT_CLOSED' });
  });

  it('refuse a missing or invalid time, and a tolerance that the server cannot keep', async () => {
    const at = new Date();
    for (const [options, field] of [
      [{}, 'at'],
      [{ at: new Date(Number.NaN) }, 'at'],
      [{ at: at.getTime() }, 'at'],
      [{ at, everyMs: 1_000 }, 'everyMs'],
      [{ at, toleranceMs: 30_000 }, 'toleranceMs'],
    ] as const) {
      const refused = replicas[0].runScheduled('jobs/refused', options as object, () => 1);
      expect(await refused.catch((error: unknown) => error)).to.include({ code: 'INVALID_ARGUMENT', field });
    }
  });
});
