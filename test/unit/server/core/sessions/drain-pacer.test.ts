import { expect } from 'chai';
import { CoreRig, hash, type ManualClient } from '#support/core-rig.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import { SESSION_MOVED } from '../../../../../server/src/core/peers/topics.js';

const isAsked = (client: ManualClient): boolean => client.all('draining').length > 0;

/** A server with many sessions, beside another that announces the sessions that it takes. */
class Fleet {
  readonly rig = new CoreRig({ maxSessions: 10_000 }, new CoreRig(), 1);
  readonly #other = new CoreRig({}, this.rig, 2);
  readonly clients: ManualClient[] = [];
  readonly #left = new Set<ManualClient>();
  hasOtherServer = true;
  /** How often the drain has reported that it has asked all sessions. */
  finished = 0;

  static async of(count: number, isBusy = (_index: number) => true): Promise<Fleet> {
    const fleet = new Fleet();
    while (fleet.clients.length < count) fleet.clients.push(await fleet.rig.client('worker'));
    for (const [index, client] of fleet.clients.entries())
      if (isBusy(index)) client.acquire(`lock ${index}`, { ttlMs: 60_000 });
    await fleet.rig.clock.settle();
    return fleet;
  }

  get asked(): number {
    return this.clients.filter(isAsked).length;
  }

  drain(limitMs = 30_000): void {
    const onAllAsked = (): void => {
      this.finished += 1;
    };
    this.rig.core.drain(limitMs, { hasOtherServer: () => this.hasOtherServer, onAllAsked });
  }

  move(client: ManualClient): void {
    this.#left.add(client);
    client.cut();
    this.#other.core.peers.send(SESSION_MOVED, {
      session: client.sessionId,
      openId: 0,
      secretHash: hash(`session ${client.sessionId}`),
    });
  }

  /** Lets 100 ms pass at a time, after each of which `most` of the asked clients move. Returns the time taken. */
  async moveUntilAllAsked(most: number, clients = this.clients): Promise<number> {
    const beganMs = this.rig.clock.nowMs();
    while (this.finished === 0) {
      await this.rig.clock.advance(100);
      for (const client of clients.filter((each) => isAsked(each) && !this.#left.has(each)).slice(0, most)) {
        this.move(client);
      }
    }
    return this.rig.clock.nowMs() - beganMs;
  }
}

describe('core: the pace of a drain', () => {
  for (const [when, sessions, limitMs, hasOtherServer] of [
    ['there are only some dozens', 96, 30_000, true],
    ['there is no other server', 200, 30_000, false],
    ['the limit is short', 200, 5_000, true],
  ] as const) {
    it(`asks all sessions at once if ${when}`, async () => {
      const fleet = Object.assign(await Fleet.of(sessions), { hasOtherServer });
      fleet.drain(limitMs);
      expect([fleet.asked, fleet.finished]).to.deep.equal([sessions, 1]);
    });
  }

  it('asks one more session for each that was asked and has left, and each only once', async () => {
    const fleet = await Fleet.of(600);
    fleet.drain();
    expect(fleet.asked).to.equal(4);
    fleet.move(fleet.clients[0]);
    await fleet.rig.clock.advance(250);
    expect(fleet.asked).to.equal(33);
    fleet.move(fleet.clients[1]);
    fleet.clients[599].cut();
    expect(fleet.asked).to.equal(34);

    expect(await fleet.moveUntilAllAsked(10)).to.be.within(4_500, 5_000);
    await fleet.rig.clock.advance(30_000);
    fleet.rig.core.endStreams();
    expect([fleet.clients.flatMap((client) => client.all('draining')).length, fleet.finished]).to.deep.equal([599, 1]);
  });

  it('begins with the sessions that have requests', async () => {
    const fleet = await Fleet.of(200, (index) => index === 199);
    fleet.drain();
    expect([fleet.asked, isAsked(fleet.clients[199])]).to.deep.equal([4, true]);
  });

  it("grants a session's requests until it has been asked", async () => {
    const fleet = await Fleet.of(200);
    const last = fleet.clients[199];
    fleet.drain();
    const id = last.acquire('r');
    await fleet.rig.clock.settle();
    last.answer('granted', id);
    await fleet.moveUntilAllAsked(10, fleet.clients.slice(0, -1));
    expect(last.answer('failed', last.acquire('s')).failure.reason).to.equal('DRAINING');
  });

  for (const [which, isMoving] of [
    ['first', (index: number) => index >= 100],
    ['alternate', (index: number) => index % 2 === 0],
  ] as const) {
    it(`is not held up if the ${which} 100 of 200 clients are paused`, async () => {
      const fleet = await Fleet.of(200);
      fleet.drain();
      const moving = fleet.clients.filter((_, index) => isMoving(index));
      expect(await fleet.moveUntilAllAsked(Infinity, moving)).to.be.at.most(3_000);
    });
  }

  for (const limitMs of [7_000, 30_000]) {
    it(`asks the last session 5 s before a limit of ${limitMs} ms, although sessions move slowly`, async () => {
      const fleet = await Fleet.of(2_000);
      fleet.drain(limitMs);
      await fleet.moveUntilAllAsked(1);
      const allowed = fleet.clients.map((client) => client.all('draining')[0].remainingMs);
      expect(Math.min(...allowed)).to.be.at.least(5_000);
      // The rate is even, so about half are asked in the first half of that time.
      expect(allowed.filter((ms) => ms > (limitMs + 5_000) / 2).length).to.be.within(800, 1_100);
    });
  }

  for (const [how, leaves] of [
    ['stay, as beside a frozen server', false],
    ['leave, as when they know no other server', true],
  ] as const) {
    it(`asks the rest after 1 s if the first clients ${how}`, async () => {
      const fleet = await Fleet.of(600);
      fleet.drain();
      if (leaves) for (const client of fleet.clients.filter(isAsked)) client.cut();
      await fleet.rig.clock.advance(990);
      expect(fleet.asked).to.be.at.most(8);
      await fleet.rig.clock.advance(10);
      expect([fleet.asked, fleet.finished]).to.deep.equal([600, 1]);
    });
  }

  it('asks the rest 1 s after one client has left and not arrived, although others do', async () => {
    const fleet = await Fleet.of(2_000);
    fleet.drain();
    fleet.clients[0].cut();
    expect(await fleet.moveUntilAllAsked(10, fleet.clients.slice(1))).to.equal(1_000);
  });

  it('asks the rest when the other servers stop too', async () => {
    const fleet = await Fleet.of(600);
    fleet.drain();
    fleet.hasOtherServer = false;
    await fleet.rig.clock.advance(250);
    expect([fleet.asked, fleet.finished]).to.deep.equal([600, 1]);
  });

  it('finishes if it is cut short', async () => {
    const fleet = await Fleet.of(200);
    fleet.drain();
    fleet.rig.core.endStreams();
    await fleet.rig.clock.advance(30_000);
    expect([fleet.rig.core.openStreams(), fleet.finished]).to.deep.equal([0, 1]);
  });

  it('refuses new sessions, unary locks and the sessions that it has asked from the start', async () => {
    const fleet = await Fleet.of(200);
    fleet.drain();
    const [first] = fleet.clients;
    expect(first.answer('failed', first.acquire('r')).failure.reason).to.equal('DRAINING');
    expect(await new UnaryLockCaller(fleet.rig.core, fleet.rig.clock).acquire('r', 'key')).to.equal('DRAINING');
    expect((await fleet.rig.client('late')).ended?.failure?.reason).to.equal('DRAINING');
    expect(fleet.finished).to.equal(0);
  });

  it('asks all sessions at once if leases cannot move', async () => {
    const fleet = await Fleet.of(200);
    const { store } = fleet.rig;
    Object.defineProperty(store, 'capabilities', { value: { ...store.capabilities, resumeAfterRestart: false } });
    fleet.drain();
    expect([fleet.asked, fleet.finished]).to.deep.equal([200, 1]);
  });
});
