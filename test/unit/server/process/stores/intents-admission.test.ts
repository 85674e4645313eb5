import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { PeerChannel } from '../../../../../server/src/core/peers/peer-channel.js';
import type { DatabaseIds } from '../../../../../server/src/core/peers/topics.js';
import {
  IntentsAdmission,
  type IntentsAdmissionOptions,
} from '../../../../../server/src/process/stores/intents-admission.js';

describe('a server that starts with --intents-url', () => {
  const MAIN = { place: '7/1', instance: 'first' };
  const COPY = { place: '7/1', instance: 'second' };
  let clock: VirtualClock;
  let events: string[];
  let channels: PeerChannel[];
  /** The database of each server; `undefined` while it is unavailable. */
  let databases: Record<string, DatabaseIds | undefined>;
  /** How long a server's query takes to reach its database. */
  let delaysMs: Record<string, number>;

  beforeEach(() => {
    [clock, events, channels, databases, delaysMs] = [new VirtualClock(), [], [], {}, {}];
  });

  async function pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 20) {
      await new Promise(setImmediate);
      await clock.advance(20);
    }
  }

  const ask = (name: string, server: IntentsAdmission): void =>
    void server.admit().then(
      () => events.push(`${name} admitted`),
      ({ message }: Error) => events.push(`${name} begins nothing: ${message.split(':')[0]}`),
    );

  function start(name: string, ids?: DatabaseIds, options: Partial<IntentsAdmissionOptions> = {}): IntentsAdmission {
    databases[name] = ids;
    const server = new IntentsAdmission({
      serverId: name,
      clock,
      readIds: async () => {
        await new Promise<void>((resolve) => clock.after(delaysMs[name] ?? 1, resolve));
        return databases[name] ?? Promise.reject(new Error('unreachable'));
      },
      messaging: () => 'subscribed',
      onRefusal: () => events.push(`${name} refused`),
      ...options,
    });
    const channel = new PeerChannel(name, clock, (texts) => {
      for (const text of texts) for (const each of channels) each.receive(text);
    });
    channels.push(channel);
    server.start(channel);
    ask(name, server);
    return server;
  }

  async function runFirst(): Promise<void> {
    start('a', MAIN);
    await pass(1_000);
    expect(events.splice(0)).to.deep.equal(['a admitted']);
  }

  const REFUSED = ['b refused', 'b begins nothing: record databases differ'];

  for (const [what, ids] of Object.entries({ 'a copy': COPY, 'a database without a start time': { place: '8/1' } })) {
    it(`is refused for ${what} of its own, and keeps no other server from starting`, async () => {
      await runFirst();
      start('b', ids);
      start('c', MAIN);
      await pass(2_000);
      expect(events).to.deep.equal([...REFUSED, 'c admitted']);
    });
  }

  it('is refused if it is the later of two that start together with different databases', async () => {
    start('b', COPY);
    await pass(100);
    start('a', MAIN);
    await pass(2_000);
    expect(events).to.deep.equal(['a admitted', ...REFUSED]);
  });

  it('is admitted if the database fails over between its read and that of a peer', async () => {
    await runFirst();
    delaysMs['a'] = 100;
    start('b', MAIN);
    await pass(60);
    databases = { a: COPY, b: COPY };
    await pass(2_000);
    expect(events).to.deep.equal(['b admitted']);
  });

  it('begins nothing while it verifies an objection at a slow database', async () => {
    await runFirst();
    [delaysMs['a'], delaysMs['b']] = [2_500, 1_000];
    start('b', COPY);
    await pass(6_000);
    expect(events).to.deep.equal(REFUSED);
  });

  it('does not wait for a slow peer, but ends at its objection', async () => {
    await runFirst();
    delaysMs['a'] = 3_000;
    const server = start('b', COPY);
    await pass(4_000);
    ask('b', server);
    await pass(1_000);
    expect(events).to.deep.equal(['b admitted', ...REFUSED]);
  });

  it('ignores the objection of a peer that was frozen', async () => {
    await runFirst();
    delaysMs['a'] = 12_000;
    start('b', COPY);
    await pass(14_000);
    expect(events).to.deep.equal(['b admitted']);
  });

  it('asks at its first attempt if Redis or its database was unreachable at the start', async () => {
    await runFirst();
    let isUp = false;
    const server = start('b', undefined, { messaging: () => (isUp ? 'subscribed' : 'unreached') });
    await pass(3_000);
    isUp = true;
    for (const ids of [undefined, COPY]) {
      databases['b'] = ids;
      ask('b', server);
      await pass(1_000);
    }
    const waiting = ['b begins nothing: the server has reached no Redis node yet', 'b begins nothing: unreachable'];
    expect(events).to.deep.equal([...waiting, ...REFUSED]);
  });

  it('is admitted if Redis denies the channel', async () => {
    start('a', MAIN, { messaging: () => 'reached' });
    await pass(3_000);
    expect(events).to.deep.equal(['a admitted']);
  });
});
