import fs from 'node:fs';
import { mock } from 'node:test';
import { expect } from 'chai';
import { ClientHarness } from '#support/client/harness.js';
import { INTERVAL_MS } from '#support/client/scripted-stream.js';
import { randomId, SystemRandom } from '../../../../client/src/runtime/system-random.js';
import { WEB_RUNTIME } from '../../../../client/src/unary/web-runtime.js';

const UUID_V4 = /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

/** Returns a client that has taken and released a lock. All copies have one state, and then other randomness. */
async function restoreCopy(number: number): Promise<ClientHarness> {
  const copy = await ClientHarness.connected();
  const releasing = (await copy.hold('warm')).lease.release();
  await copy.clock.settle();
  copy.stream.released();
  await releasing;
  copy.random.bytes(number);
  return copy;
}

function suspend({ clock }: ClientHarness, forMs: number): void {
  const wallMs = clock.wallMs.bind(clock);
  clock.wallMs = () => wallMs() + forMs;
}

async function request(copy: ClientHarness): Promise<void> {
  copy.client.acquire('orders/42').catch(() => undefined);
  await copy.clock.settle();
}

async function requestOnNextStream(copy: ClientHarness): Promise<void> {
  await request(copy);
  await copy.reconnect();
}

describe('client: the copies of a snapshot', () => {
  afterEach(() => mock.restoreAll());

  for (const [when, continueCopy] of Object.entries<(copy: ClientHarness) => Promise<void>>({
    'they reconnect before their request': async (copy) => {
      await copy.breakAndReconnect();
      await request(copy);
    },
    'they have no stream at their request': (copy) => {
      copy.stream.close();
      return requestOnNextStream(copy);
    },
    'only the wall clock shows the pause': (copy) => {
      suspend(copy, 60_000);
      return requestOnNextStream(copy);
    },
    'a heartbeat is unanswered': async (copy) => {
      await copy.clock.advance(INTERVAL_MS + 1_001);
      await requestOnNextStream(copy);
    },
    'an answer has waited in the snapshot': async (copy) => {
      await copy.clock.advance(INTERVAL_MS);
      suspend(copy, 60_000);
      copy.stream.extendAtHeartbeat(30_000);
      await requestOnNextStream(copy);
    },
    'a move comes before their request': async (copy) => {
      suspend(copy, 60_000);
      copy.stream.closing();
      copy.stream.ready();
      copy.stream.opened();
      await request(copy);
    },
  })) {
    it(`share neither a session nor a secret when ${when}`, async () => {
      const [first, second] = await Promise.all(
        [1, 2].map(async (number) => {
          const copy = await restoreCopy(number);
          await continueCopy(copy);
          const { resume, sessionId, sessionSecret } = copy.stream.last('open').value;
          expect({ resume, sessionId }).to.deep.equal({ resume: false, sessionId: copy.client.sessionId });
          return [sessionId, sessionSecret, copy.stream.last('acquire').value.secret];
        }),
      );
      for (const [index, drawn] of (first ?? []).entries()) expect(drawn).to.not.deep.equal(second?.[index]);
    });
  }

  it('are not suspected while an idle stream answers', async () => {
    const copy = await restoreCopy(1);
    await copy.heartbeat(60_000);
    await copy.clock.advance(INTERVAL_MS - 1);
    await request(copy);
    expect(copy.streams).to.have.length(1);
    expect(copy.stream.sent('acquire')).to.have.length(2);
  });

  it('return to their server after a pause, but leave one that is silent', async () => {
    const [paused, ignored] = [await ClientHarness.connected({}, 3), await ClientHarness.connected({}, 3)];
    suspend(paused, 60_000);
    await ignored.clock.advance(INTERVAL_MS + 1_001);
    for (const harness of [paused, ignored]) await requestOnNextStream(harness);
    expect([paused.stream.target, ignored.stream.target]).to.deep.equal([0, 1]);
  });

  it('keep their stream and their session while they hold a lease', async () => {
    const harness = await ClientHarness.connected();
    await harness.hold('held');
    const { sessionId } = harness.client;
    suspend(harness, 10_000);
    await request(harness);
    expect(harness.stream.ended).to.equal(false);
    expect((await harness.breakAndReconnect()).last('open').value).to.include({ resume: true, sessionId });
  });

  for (const [what, draw] of Object.entries<() => unknown>({
    secrets: () => new SystemRandom().bytes(16),
    'ids of attempts': randomId,
    'keys of unary locks': WEB_RUNTIME.newKey,
  })) {
    it(`draw different ${what} although they share the generator of Node.js`, () => {
      mock.method(crypto, 'getRandomValues', (bytes: Uint8Array) => bytes.fill(7));
      expect(draw()).to.not.deep.equal(draw());
    });
  }

  it("still get random ids if the kernel's device is hidden", () => {
    mock.method(fs, 'openSync', () => {
      throw new Error('access denied');
    });
    expect(randomId()).to.match(UUID_V4).and.not.equal(randomId());
  });
});
