import { expect } from 'chai';
import { PollingChecker } from '#support/history/polling-checker.js';
import { ModelStore } from '#support/model-store.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { type Hash, type LeaseId, resourceKey, type SessionId } from '../../../server/src/core/names.js';
import type { AcquireAnswer, Answered, Grantee, LeaseStore } from '../../../server/src/core/ports/index.js';

const SLACK_MS = 50;
const RESOURCE = resourceKey('default', 'r');
const GRANTEE: Grantee = {
  hash: '00' as Hash,
  leaseId: 'l' as LeaseId,
  sessionId: 'holder' as SessionId,
  clientName: 'holder',
  ttlMs: 1_000,
};

/** A server with a connected waiter. The test makes its store calls. */
class AskedByHand {
  readonly violations: string[] = [];
  /** Whether the holder's session has a stream here. */
  holderIsThere = true;
  /** How long the holder has been disconnected. */
  holderDisconnectedForMs = Number.POSITIVE_INFINITY;
  goesOn = true;
  /** The time that the server's clock has missed. */
  missedMs = 0;
  /** Whether the resource may be reserved for a multi-resource request. */
  mayBeReserved = false;
  readonly #clock = new VirtualClock();
  readonly #store: ModelStore;
  readonly #watch: PollingChecker;
  readonly #asked: LeaseStore;

  constructor(neighbours: boolean) {
    this.#store = new ModelStore(this.#clock);
    if (neighbours) new ModelStore(this.#clock, this.#store);
    const queues = {
      isConnected: () => this.holderIsThere,
      disconnectedForMs: () => this.holderDisconnectedForMs,
      mayBeReserved: () => this.mayBeReserved,
      mayBeReservedElsewhere: () => false,
      waitedFor: () => [{ resource: 'r', sinceMs: 0 }],
    };
    this.#watch = new PollingChecker(queues, {
      nowMs: () => this.#clock.nowMs(),
      violated: (guarantee) => void this.violations.push(guarantee),
    });
    this.#asked = this.#watch.begins('s', this.#store);
    this.#watch.begins('other', this.#store);
  }

  async passes(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += SLACK_MS) {
      await this.#clock.advance(SLACK_MS);
      this.#watch.check({ name: 's', nowMs: () => this.#clock.nowMs() - this.missedMs }, this.goesOn, SLACK_MS);
    }
  }

  async asks(grantee = GRANTEE, answered: Answered<AcquireAnswer> = () => undefined): Promise<void> {
    this.#asked.acquire(
      [{ claims: [{ resource: RESOURCE, mode: 'exclusive' }], grantee, earlierHashes: [], waits: true }],
      answered,
    );
    await this.#clock.settle();
  }

  /** Opens a unary `Acquire` at another server. The result answers it. */
  isAcquiredElsewhere(...names: string[]): () => void {
    return this.#watch.acquires(
      'other',
      names.map((name) => resourceKey('default', name)),
    );
  }

  async isReleased(): Promise<void> {
    const [{ token, hash } = { token: 0n, hash: GRANTEE.hash }] = [...this.#store.storedLeases()];
    this.#asked.release([{ resource: RESOURCE, hashes: [hash], token }], () => undefined);
    await this.#clock.settle();
  }

  set unavailable(unavailable: boolean) {
    this.#store.unavailable = unavailable;
  }

  set delayMs(delayMs: number) {
    this.#store.answerDelayMs = () => delayMs;
  }
}

describe('store polling checker (L1)', () => {
  it('does not count a suspend that fell between two checks, and excuses nothing else for it', async () => {
    const server = new AskedByHand(true);
    await server.passes(250);
    server.missedMs = 45;
    await server.passes(50);
    expect(server.violations).to.deep.equal([]);
    await server.passes(50);
    expect(server.violations).to.deep.equal(['L1']);
  });

  for (const [where, neighbours] of [
    ['with neighbours', true],
    ['without', false],
  ] as const) {
    it(`reports a server that does not poll for a waiter, ${where}`, async () => {
      const server = new AskedByHand(neighbours);
      await server.passes(250);
      expect(server.violations).to.deep.equal([]);
      await server.passes(50);
      expect(server.violations).to.deep.equal(['L1']);
    });

    it(`requires polling only after the local holder has released, ${where}`, async () => {
      const server = new AskedByHand(neighbours);
      await server.asks();
      await server.passes(900);
      await server.isReleased();
      await server.passes(250);
      expect(server.violations).to.deep.equal([]);
      await server.passes(100);
      expect(server.violations).to.deep.equal(['L1']);
    });

    it(`allows a pause while a call is in flight or the server is stalled, ${where}`, async () => {
      const server = new AskedByHand(neighbours);
      server.delayMs = 1_000;
      await server.asks();
      await server.passes(950);
      server.goesOn = false;
      await server.passes(3_000);
      expect(server.violations).to.deep.equal([]);
    });

    it(`allows a longer pause after the store was unavailable, ${where}`, async () => {
      const server = new AskedByHand(neighbours);
      server.unavailable = true;
      await server.asks();
      await server.passes(500);
      expect(server.violations).to.deep.equal([]);
      await server.passes(150);
      expect(server.violations).to.deep.equal(['L1']);
    });
  }

  it('allows a pause during a multi-resource reservation', async () => {
    const server = new AskedByHand(false);
    server.mayBeReserved = true;
    await server.passes(1_000);
    expect(server.violations).to.deep.equal([]);
    server.mayBeReserved = false;
    await server.passes(350);
    expect(server.violations).to.deep.equal(['L1']);
  });

  it('allows a pause only while a unary caller waits for the resource together with another', async () => {
    const server = new AskedByHand(true);
    const answered = server.isAcquiredElsewhere('r', 'q');
    await server.passes(1_000);
    expect(server.violations).to.deep.equal([]);
    answered();
    server.isAcquiredElsewhere('r');
    await server.passes(650);
    expect(server.violations).to.deep.equal(['L1']);
  });

  it('requires polling for the lock of a disconnected holder only if there are several servers', async () => {
    for (const [neighbours, expected] of [
      [true, ['L1']],
      [false, []],
    ] as const) {
      const server = new AskedByHand(neighbours);
      await server.asks();
      await server.passes(200);
      server.holderIsThere = false;
      await server.passes(400);
      expect(server.violations).to.deep.equal(expected);
    }
  });

  it('restarts the pause if the holder connects and leaves between two checks', async () => {
    const server = new AskedByHand(true);
    await server.asks();
    await server.passes(200);
    server.holderIsThere = false;
    await server.passes(200);
    server.holderDisconnectedForMs = 20;
    await server.passes(SLACK_MS);
    server.holderDisconnectedForMs = Number.POSITIVE_INFINITY;
    await server.passes(150);
    expect(server.violations).to.deep.equal([]);
    await server.passes(50);
    expect(server.violations).to.deep.equal(['L1']);
  });

  it('lets a single server wait until the expiry that its store reported', async () => {
    const server = new AskedByHand(false);
    await server.asks();
    server.holderIsThere = false;
    let reported = 0;
    await server.asks({ ...GRANTEE, hash: '01' as Hash }, (_, answer) => {
      if (answer.kind === 'held') reported = answer.retryAfterMs;
    });
    expect(reported).to.be.greaterThan(500);
    await server.passes(reported);
    expect(server.violations).to.deep.equal([]);
  });
});
