import { expect } from 'chai';
import { History } from '#support/history/history.js';
import { WaitObserver } from '#support/history/wait-observer.js';
import type { ClientFrame, ServerFrame } from '../../../server/src/core/frames.js';
import type { ServerCoreApi, StreamHandler } from '../../../server/src/core/session-api.js';

/** Two clients hold one lock each, and the first waits for the second. */
function twoHolders(): { history: History; passes: (ms: number) => void } {
  const scene = { nowMs: 0, note: () => undefined };
  const history = new History(scene);
  const { cycles } = history;
  cycles.holds('lease 1', 's', ['a']);
  cycles.holds('lease 2', 's', ['b']);
  cycles.waits({ id: 'request 3', server: 's', resources: ['b'], under: ['lease 1'] });
  const passes = (ms: number): void => {
    for (const endMs = scene.nowMs + ms; scene.nowMs < endMs; scene.nowMs += 50) cycles.check(() => true, false, 50);
  };
  return { history, passes };
}

describe('deadlock checker', () => {
  it('accepts a refusal only if there is a cycle (L5)', () => {
    const { history } = twoHolders();
    const { cycles } = history;
    cycles.refused('request 3', 'so it is said');
    expect(history.violations).to.have.length(1);
    expect(history.violations[0]).to.contain('L5/I12 at 0.000 ms: request 3 is in no cycle of declared waits');
    cycles.waits({ id: 'request 4', server: 's', resources: ['c', 'a'], under: ['lease 2'] });
    cycles.refused('request 4', 'so it is said');
    expect(history.violations).to.have.length(1);
    expect([cycles.closed, cycles.victims]).to.deep.equal([1, 1]);
  });

  it('accepts a refusal for a lease that ended while its server was suspended, for a second (L5)', () => {
    const { history, passes } = twoHolders();
    const { cycles } = history;
    const violationsAfter = (message: string): number => {
      cycles.refused('request 3', message);
      return history.violations.length;
    };
    cycles.suspended('s');
    expect(violationsAfter('held by lease 2')).to.equal(1);
    cycles.over('lease 2');
    expect(violationsAfter('held by lease 2')).to.equal(1);
    expect(violationsAfter('held by lease 1')).to.equal(2);
    passes(1_050);
    expect(violationsAfter('held by lease 2')).to.equal(3);
  });

  for (const firstEnds of [true, false]) {
    it(`times each cycle of a request on its own, if the first ${firstEnds ? 'ends' : 'lasts'} (L5)`, () => {
      const { history, passes } = twoHolders();
      const { cycles } = history;
      cycles.waits({ id: 'request 4', server: 's', resources: ['c', 'a'], under: ['lease 2'] });
      passes(900);
      if (firstEnds) cycles.over('lease 1');
      cycles.holds('lease 5', 's', ['c']);
      cycles.waits({ id: 'request 6', server: 's', resources: ['b'], under: ['lease 5'] });
      passes(firstEnds ? 1_100 : 200);
      expect(history.violations).to.deep.equal([]);
      passes(50);
      expect(history.violations.join()).to.contain(`each other: request 4 at s for ${firstEnds ? 'c' : 'a'}`);
    });
  }

  it('ignores undeclared waits and ended leases', () => {
    const { history, passes } = twoHolders();
    const { cycles } = history;
    cycles.waits({ id: 'request 4', server: 's', resources: ['a'], under: [] });
    cycles.waits({ id: 'request 5', server: 's', resources: ['a'], under: ['lease 2'] });
    cycles.over('lease 1');
    passes(5_000);
    expect(history.violations).to.deep.equal([]);
    cycles.refused('request 5', 'so it is said');
    expect(history.violations).to.have.length(1);
  });

  it('lets a reader wait for other readers only behind a writer at its own server (L5)', () => {
    const { history } = twoHolders();
    const { cycles } = history;
    const refuseNestedReader = (id: string): void => {
      cycles.waits({ id, server: 's', resources: ['c'], under: ['reader 1'], isShared: true });
      cycles.refused(id, 'deadlock');
    };
    cycles.holds('reader 1', 's', ['c'], true);
    cycles.holds('reader 2', 's', ['c'], true);
    cycles.waits({ id: 'remote writer', server: 't', resources: ['c'], under: [] });
    refuseNestedReader('request 4');
    expect([history.violations.length, cycles.victims]).to.deep.equal([1, 0]);
    cycles.waits({ id: 'local writer', server: 's', resources: ['c'], under: [] });
    refuseNestedReader('request 5');
    expect([history.violations.length, cycles.victims]).to.deep.equal([1, 1]);
    cycles.left('local writer');
    cycles.waits({ id: 'local writer', server: 't', lingersAt: (at) => at === 's', resources: ['c'], under: [] });
    refuseNestedReader('request 6');
    expect([history.violations.length, cycles.victims], 'the writer has moved').to.deep.equal([1, 2]);
    cycles.left('local writer');
    refuseNestedReader('request 7');
    expect([history.violations.length, cycles.victims], 'the writer has stopped waiting').to.deep.equal([2, 2]);
  });

  it('counts a moved writer at its old server only while its connection there seems alive (L5)', () => {
    const ignore = (): void => undefined;
    const core: Pick<ServerCoreApi, 'connect'> = {
      connect: (port) => {
        port.send({ kind: 'opened', heartbeatIntervalMs: 1_000 } as ServerFrame);
        return { receive: ignore, drain: ignore, closed: ignore };
      },
    };
    const acceptsRefusal = (atMs: number, event: (old: StreamHandler, observer: WaitObserver) => void = ignore) => {
      const { cycles } = twoHolders().history;
      const observer = new WaitObserver(cycles);
      const send = (server: string, nowMs: number, ...frames: readonly object[]): StreamHandler => {
        const stream = observer.over(core, server, () => true).connect({ send: ignore, end: ignore });
        stream.receive(frames as ClientFrame[], nowMs);
        return stream;
      };
      const [open, request] = [{ kind: 'open', sessionId: 'writer' }, { names: ['c'] }];
      cycles.holds('reader', 's', ['c'], true);
      const old = send('s', 0, { ...open, id: 1 }, { kind: 'acquire', id: 2, request });
      const entries = [{ stage: 'open', requestId: 2, request }];
      send('t', 0, { ...open, id: 3, resume: true }, { kind: 'resume', id: 4, entries, last: true });
      event(old, observer);
      send('s', atMs, { kind: 'open', sessionId: 'reader', id: 1 });
      cycles.waits({ id: 'nested reader', server: 's', resources: ['c'], under: ['reader'], isShared: true });
      cycles.refused('nested reader', 'deadlock');
      return cycles.victims === 1;
    };
    expect({
      alive: acceptsRefusal(3_000),
      silent: acceptsRefusal(3_001),
      closed: acceptsRefusal(0, (old) => old.closed()),
      restarted: acceptsRefusal(0, (_, observer) => observer.serverDied('s')),
    }).to.deep.equal({ alive: true, silent: false, closed: false, restarted: false });
  });

  it('reports a cycle that lasts more than a second (L5)', () => {
    const { history, passes } = twoHolders();
    history.cycles.waits({ id: 'request 4', server: 's', resources: ['a'], under: ['lease 2'] });
    passes(1_000);
    expect(history.violations).to.deep.equal([]);
    passes(500);
    expect(history.violations[0]).to.contain('L5/I12').and.to.contain('wait for each other: request');
  });
});
