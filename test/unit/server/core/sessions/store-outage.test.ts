import { expect } from 'chai';
import { CoreRig, hash, type ManualClient, request } from '#support/core-rig.js';
import { nodeReport, ScriptedNodes } from '#support/scripted-nodes.js';
import { StoreSpeed } from '../../../../../server/src/core/storage/store-speed.js';

const TTL_MS = 6_000;

async function holder(rig: CoreRig): Promise<{ readonly client: ManualClient; readonly id: number }> {
  const client = await rig.client('ada');
  const id = client.acquire('r', { ttlMs: TTL_MS, hash: hash('first') });
  await rig.clock.settle();
  return { client, id };
}

/** Sends heartbeats, and returns how often the server has advised the client to move. */
async function heartbeat(rig: CoreRig, client: ManualClient, times: number): Promise<number> {
  for (let count = 0; count < times; count += 1) {
    await rig.clock.advance(TTL_MS / 6);
    client.heartbeat();
    await rig.clock.settle();
  }
  return client.all('extended').filter(({ storeUnavailable }) => storeUnavailable).length;
}

describe('core: a store outage', () => {
  for (const fault of ['fails', 'hangs']) {
    it(`is reported while a third of the TTL is left, when a shared store ${fault}`, async () => {
      const [rig] = CoreRig.several(2) as [CoreRig];
      const { client } = await holder(rig);
      if (fault === 'fails') rig.store.unavailable = true;
      else rig.store.answerDelayMs = () => TTL_MS;
      expect(await heartbeat(rig, client, 4)).to.be.above(0);
    });
  }

  it('is not reported by a healthy replica, or by a single server', async () => {
    for (const rig of [CoreRig.several(2)[0] as CoreRig, new CoreRig()]) {
      const { client } = await holder(rig);
      rig.store.unavailable = !rig.store.capabilities.severalServers;
      expect(await heartbeat(rig, client, 20)).to.equal(0);
    }
  });

  it('is not reported for a failed extension, if the store has answered another session since', async () => {
    const [rig] = CoreRig.several(2) as [CoreRig];
    const { client } = await holder(rig);
    const other = await rig.client('bob');
    rig.store.unavailable = true;
    for (let beats = 0; beats < 4; beats += 1) {
      expect(await heartbeat(rig, client, 1)).to.equal(0);
      rig.store.unavailable = false;
      other.acquire(`other ${beats}`, { ttlMs: TTL_MS });
      await rig.clock.settle();
      rig.store.unavailable = true;
    }
  });

  for (const [fault, isEarly] of [
    ['waits', false],
    ['fails', true],
  ] as const) {
    it(`is reported ${isEarly ? 'early' : 'late'} if an extension ${fault} while slow calls are answered`, async () => {
      const [rig] = CoreRig.several(2) as [CoreRig];
      const { client } = await holder(rig);
      const nodes = new ScriptedNodes([nodeReport()], 1);
      Object.defineProperty(nodes, 'slowAnswerAtMs', { get: () => rig.clock.nowMs() - 1 });
      Object.defineProperty(rig.store, 'nodes', { value: nodes });
      if (fault === 'fails') rig.store.unavailable = true;
      else rig.store.answerDelayMs = () => TTL_MS;
      await heartbeat(rig, client, 3);
      await rig.clock.advance(TTL_MS / 10);
      client.heartbeat();
      expect((await heartbeat(rig, client, 0)) > 0, 'with over a third of the TTL left').to.equal(isEarly);
      expect(await heartbeat(rig, client, 1)).to.be.above(0);
    });
  }

  it('is reported for unreachable nodes only once the store has stopped answering', async () => {
    const [rig] = CoreRig.several(2) as [CoreRig];
    const { client } = await holder(rig);
    const nodes = new ScriptedNodes([nodeReport({ state: 'unavailable' })], 1);
    Object.defineProperty(rig.store, 'nodes', { value: nodes });
    client.heartbeat();
    expect(await heartbeat(rig, client, 0)).to.equal(0);
    expect(await heartbeat(rig, client, 1)).to.equal(1);
  });

  it('is reported only to sessions without leases, if leases cannot move', async () => {
    const [rig] = CoreRig.several(2) as [CoreRig];
    Object.defineProperty(rig.store, 'capabilities', {
      value: { ...rig.store.capabilities, resumeAfterRestart: false },
    });
    const { client } = await holder(rig);
    Object.defineProperty(rig.store, 'nodes', { value: new ScriptedNodes([nodeReport({ state: 'unavailable' })], 1) });
    rig.store.unavailable = true;
    expect(await heartbeat(rig, client, 5)).to.equal(0);
    expect(await heartbeat(rig, await rig.client('bob'), 1)).to.equal(1);
  });

  it('is logged once if extensions succeed while grants are paused', async () => {
    const [rig] = CoreRig.several(2) as [CoreRig];
    const { client } = await holder(rig);
    const nodes = new ScriptedNodes([nodeReport()], 1);
    Object.defineProperty(rig.store, 'nodes', { value: nodes });
    const logged = () => rig.telemetry.events.map(({ kind }) => kind).filter((kind) => kind.startsWith('store_'));
    nodes.doubt = 'nothing is granted for another 60 s';
    for (const name of ['a', 'b', 'c']) {
      rig.store.unavailable = true;
      client.acquire(name, { waitMs: 0 });
      await rig.clock.settle();
      rig.store.unavailable = false;
      await heartbeat(rig, client, 3);
    }
    expect(logged()).to.deep.equal(['store_unavailable']);
    nodes.doubt = undefined;
    await heartbeat(rig, client, 3);
    expect(logged()).to.deep.equal(['store_unavailable', 'store_available']);
  });

  it('does not slow the heartbeats of a client that moves during it', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const { client, id } = await holder(first);
    const { leaseId, tokens } = client.answer('granted', id);
    const resumed = request('r', { ttlMs: TTL_MS, hash: hash('second'), earlierHashes: [hash('first')] });
    second.store.unavailable = true;
    client.moveTo(second, [{ stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: resumed }]);
    await second.clock.settle();
    expect(client.all('resumed').at(-1)).to.include({ heartbeatIntervalMs: TTL_MS / 6 });
  });

  it('is named when a wait ends in a pause, instead of the holder that the store reported earlier', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    await holder(first);
    const nodes = new ScriptedNodes([nodeReport()], 1);
    Object.defineProperty(second.store, 'nodes', { value: nodes });
    const client = await second.client('bob');
    const [early = 0, ...late] = [500, 2_000, 1_500].map((waitMs) => client.acquire('r', { waitMs }));
    await second.clock.advance(1_000);
    expect(client.answer('denied', early)).to.have.nested.property('holder.clientName', 'ada');
    nodes.doubt = 'database failover: nothing is granted for another 60 s';
    await second.clock.advance(1_100);
    for (const id of late)
      expect(client.answer('denied', id)).to.include({ holder: undefined, storeProblem: nodes.doubt });
  });

  it('is named when a wait ends behind a hanging call, but not behind a holder', async () => {
    const rig = new CoreRig();
    const { client } = await holder(rig);
    const nodes = new ScriptedNodes([nodeReport()], 1);
    Object.defineProperty(rig.store, 'nodes', { value: nodes });
    nodes.doubt = 'the database does not answer';
    rig.store.answerDelayMs = () => TTL_MS;
    client.acquire('free', { waitMs: 5_000 });
    const waits = ['free', 'r'].map((name) => client.acquire(name, { waitMs: 500 }));
    await rig.clock.advance(600);
    const denials = waits.map((id) => client.answer('denied', id));
    expect(denials[0]).to.include({ storeProblem: nodes.doubt });
    expect(denials[1]).to.include({ reason: 'wait_expired' }).and.not.to.have.property('storeProblem');
  });
});

describe('core: a server with a slow store', () => {
  function slowDown(rig: CoreRig, delayMs: number): void {
    const nodes = new ScriptedNodes([nodeReport()], 1);
    Object.defineProperty(nodes, 'slowAnswerAtMs', { get: () => rig.clock.nowMs() - 1 });
    Object.defineProperty(rig.store, 'nodes', { value: nodes });
    rig.store.answerDelayMs = () => delayMs;
  }

  /** Holds a lease and waits for another. `beat` waits until an extension is due, and asks for it. */
  async function start(delayMs: number, knowsOtherServers = true) {
    const [rig, peer] = CoreRig.several(2) as [CoreRig, CoreRig];
    const client = await rig.client('ada');
    client.knowsOtherServers = knowsOtherServers;
    client.open();
    client.acquire('r', { ttlMs: 30_000 });
    client.acquire('r', { ttlMs: 30_000, waitMs: 60_000 });
    await rig.clock.settle();
    slowDown(rig, delayMs);
    const speed = new StoreSpeed(peer, peer.core.peers);
    const beat = async (reports: 'before' | 'during'): Promise<void> => {
      await rig.clock.advance(10_900);
      if (reports === 'before') speed.reportFastCall();
      await rig.clock.advance(100);
      client.heartbeat();
      await rig.clock.advance(100);
      if (reports === 'during') speed.reportFastCall();
      await rig.clock.advance(3_000);
    };
    const pushes = () =>
      client
        .all('extended')
        .filter(({ id }) => id === 0)
        .map(({ storeUnavailable }) => (storeUnavailable ? 'move' : 'alive'));
    return { peer, client, beat, pushes };
  }

  it('withholds its sign of life beside a fast one, and advises a move once after an extension', async () => {
    const { beat, pushes } = await start(2_000);
    await beat('during');
    await beat('during');
    expect(pushes()).to.deep.equal(['move']);
  });

  it('advises a move beside a fast one as soon as an extension is overdue', async () => {
    const { client, beat, pushes } = await start(4_000);
    await beat('during');
    client.heartbeat();
    expect(pushes()).to.deep.equal(['move']);
  });

  it('keeps a client that knows no other server', async () => {
    for (const delayMs of [2_000, 4_000]) {
      const { client, beat, pushes } = await start(delayMs, false);
      await beat('during');
      client.heartbeat();
      expect(pushes()).to.deep.equal(['alive']);
    }
  });

  it('ignores a report that may predate a slowdown of all servers', async () => {
    const { beat, pushes } = await start(2_000);
    await beat('before');
    expect(pushes()).to.deep.equal(['alive']);
  });

  it('gets no report from a server that has slow calls too', async () => {
    const { peer, beat, pushes } = await start(2_000);
    slowDown(peer, 0);
    await beat('during');
    expect(pushes()).to.deep.equal(['alive']);
  });
});
