import { expect } from 'chai';
import { CoreRig, hash, type ManualClient, request } from '#support/core-rig.js';
import { resource } from '#support/stores/store-entries.js';
import type { ResumeEntry } from '../../../../../server/src/core/frames.js';

const TTL_MS = 10_000;
/** The store keeps a lease for TTL·(1+ρ) + δ. */
const STORED_MS = 10_105;

describe('core: revoked leases', () => {
  let rig: CoreRig;
  let holder: ManualClient;
  let waiter: ManualClient;
  let lease: number;

  beforeEach(async () => {
    rig = new CoreRig();
    [holder, waiter] = [await rig.client('holder'), await rig.client('waiter')];
    lease = holder.acquire('r', { ttlMs: TTL_MS });
    await rig.clock.settle();
  });

  async function heartbeats(client: ManualClient, ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += 1_000) {
      await rig.clock.advance(1_000);
      client.heartbeat();
      waiter.heartbeat();
      await rig.clock.settle();
    }
  }

  it('are reported to their client, no longer extended, and freed at expiry', async () => {
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await heartbeats(holder, 20_000);
    const { freeWithinMs = 0 } = rig.core.explain(resource('r'));
    const token = holder.answer('granted', lease).tokens[0];
    const revoked = rig.core.revocations.revoke(resource('r'), false);
    expect(revoked).to.deep.equal({ clientName: 'holder', token, isNotified: true, freeWithinMs });
    expect(holder.all('revoke_requested')).to.deep.equal([{ kind: 'revoke_requested', id: 0, requestId: lease }]);
    expect(rig.core.explain(resource('r')).revoked).to.equal(true);
    const extend = holder.say({ kind: 'extend', requestId: lease });
    expect(holder.answer('failed', extend).failure.reason).to.equal('ORDER_REFUSED');
    await heartbeats(holder, Math.floor(freeWithinMs / 1_000) * 1_000);
    expect(waiter.all('granted')).to.have.length(0);
    await rig.clock.advance(1_000);
    expect(waiter.answer('granted', waiting).tokens[0] > (token ?? 0n)).to.equal(true);
    expect(rig.telemetry.events.filter(({ kind }) => kind === 'lease_revoked')).to.have.length(1);
  });

  it('cannot be kept by resuming', async () => {
    await rig.clock.advance(2_000);
    rig.core.revocations.revoke(resource('r'), false);
    holder.cut();
    holder.open(true);
    const { leaseId, tokens } = holder.answer('granted', lease);
    const again = request('r', { ttlMs: TTL_MS, hash: hash('new'), earlierHashes: [hash('holder 2')] });
    const entry: ResumeEntry = { stage: 'held', requestId: lease, leaseId, token: tokens[0] ?? 0n, request: again };
    holder.resume([entry]);
    await rig.clock.settle();
    expect(holder.all('resumed')[0]?.leases[0]?.outcome).to.equal('held');
    expect(holder.all('revoke_requested')).to.have.length(2);
    expect(rig.core.explain(resource('r')).freeWithinMs).to.equal(STORED_MS - 2_000);
  });

  it('go to the next waiter immediately when forced, even within a minimum hold time', async () => {
    holder.release(lease);
    await rig.clock.settle();
    lease = holder.acquire('r', { ttlMs: TTL_MS, holdLeastMs: 9_000 });
    await rig.clock.settle();
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await rig.clock.settle();
    expect(rig.core.revocations.revoke(resource('r'), true)).to.include({ freeWithinMs: 0, isNotified: true });
    await rig.clock.settle();
    expect(holder.all('lost')).to.deep.include.members([{ ...holder.all('lost')[0], reason: 'revoked' }]);
    expect(waiter.answer('granted', waiting).leaseId).to.be.a('string');
    expect(rig.telemetry.ends).to.deep.equal(['released', 'revoked']);
    await heartbeats(holder, 30_000);
    expect(waiter.all('lost')).to.have.length(0);
  });

  it('include every holder, even permits with equal tokens', async () => {
    rig.store.tokensByTime = true;
    for (const client of [holder, waiter]) client.acquire('api', { permit: { of: 2 } });
    await rig.clock.settle();
    expect(rig.core.revocations.revoke(resource('api'), false)).to.include({ others: 1 });
    expect([holder, waiter].map((client) => client.all('revoke_requested').length)).to.deep.equal([1, 1]);
  });

  it('are free by the time reported to the operator, even during an extension', async () => {
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await rig.clock.advance(6_000);
    rig.store.answerDelayMs = () => 50;
    holder.heartbeat();
    await rig.clock.settle();
    const revoked = rig.core.revocations.revoke(resource('r'), false);
    expect(rig.core.explain(resource('r')).freeWithinMs).to.equal(revoked?.freeWithinMs);
    holder.cut();
    const untilMs = rig.clock.nowMs() + (revoked?.freeWithinMs ?? 0) + 250;
    while (rig.clock.nowMs() < untilMs) {
      await rig.clock.advance(Math.min(1_000, untilMs - rig.clock.nowMs()));
      waiter.heartbeat();
      await rig.clock.settle();
    }
    expect(waiter.answer('granted', waiting).leaseId).to.be.a('string');
  });

  it('are an empty set for a free resource', () => {
    expect(rig.core.revocations.revoke(resource('other'), true)).to.equal(undefined);
  });

  it('cannot be kept at a server that missed the revocation notice', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    first.store.servers.hints = false;
    const client = await first.client('traveller');
    const held = client.acquire('r', { ttlMs: TTL_MS, hash: hash('1') });
    await first.clock.settle();
    const { leaseId, tokens } = client.answer('granted', held);
    first.core.revocations.revoke(resource('r'), false);
    await first.clock.settle();
    client.cut();
    const again = request('r', { ttlMs: TTL_MS, hash: hash('2'), earlierHashes: [hash('1')] });
    client.moveTo(second, [{ stage: 'held', requestId: held, leaseId, token: tokens[0] ?? 0n, request: again }]);
    await first.clock.settle();
    expect(client.all('resumed')[0]?.leases[0]?.outcome).to.equal('lost');
    expect([...first.store.storedLeases()]).to.have.length(1);
    await first.clock.advance(STORED_MS);
    expect([...first.store.storedLeases()]).to.deep.equal([]);
  });

  it('are not lengthened at a server that read the notice late', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    first.store.servers.messageMs = 6_000;
    const client = await first.client('traveller');
    const held = client.acquire('r', { ttlMs: TTL_MS, hash: hash('1') });
    await first.clock.settle();
    const { leaseId, tokens } = client.answer('granted', held);
    const { freeWithinMs = 0 } = first.core.revocations.revoke(resource('r'), false) ?? {};
    await first.clock.advance(7_000);
    client.cut();
    const again = request('r', { ttlMs: TTL_MS, hash: hash('2'), earlierHashes: [hash('1')] });
    client.moveTo(second, [{ stage: 'held', requestId: held, leaseId, token: tokens[0] ?? 0n, request: again }]);
    await first.clock.settle();
    expect(client.all('revoke_requested')).to.have.length(2);
    await first.clock.advance(freeWithinMs - 7_000);
    expect([...first.store.storedLeases()]).to.deep.equal([]);
  });

  describe('while another server is adopting them', () => {
    let first: CoreRig;
    let client: ManualClient;
    let moveTo: (server: CoreRig, secret: string, ...earlier: readonly string[]) => void;

    beforeEach(async () => {
      const [one, second] = CoreRig.several(2) as [CoreRig, CoreRig];
      first = one;
      client = await first.client('traveller');
      const requestId = client.acquire('r', { ttlMs: TTL_MS, hash: hash('1') });
      await first.clock.settle();
      const { leaseId, tokens } = client.answer('granted', requestId);
      moveTo = (server, secret, ...earlier) => {
        const again = request('r', { ttlMs: TTL_MS, hash: hash(secret), earlierHashes: earlier.map(hash) });
        client.cut();
        client.moveTo(server, [{ stage: 'held', requestId, leaseId, token: tokens[0] ?? 0n, request: again }]);
      };
      second.store.answerDelayMs = () => 500;
      moveTo(second, '2', '1');
      await first.clock.advance(100);
    });

    it('are revoked at that server and cannot be kept', async () => {
      first.core.revocations.revoke(resource('r'), false);
      await first.clock.advance(1_500);
      expect(client.all('resumed')[0]?.leases[0]?.outcome).to.equal('held');
      expect(client.all('revoke_requested')).to.have.length(1);
      // This server started later and missed the revocation notice.
      moveTo(new CoreRig({}, first, 3), '3', '1', '2');
      await first.clock.advance(500);
      expect(client.all('resumed')[1]?.leases[0]?.outcome).to.equal('lost');
      await first.clock.advance(STORED_MS);
      expect([...first.store.storedLeases()]).to.deep.equal([]);
    });

    for (const forced of [[true], [false, true]]) {
      it(`are freed at that server when forced${forced.length > 1 ? ' after a plain revocation' : ''}`, async () => {
        for (const now of forced) first.core.revocations.revoke(resource('r'), now);
        await first.clock.advance(1_500);
        expect(client.all('lost').map(({ reason }) => reason)).to.include('revoked');
        expect([...first.store.storedLeases()]).to.deep.equal([]);
      });
    }
  });

  it('are free as soon as their clients release them', async () => {
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    rig.core.revocations.revoke(resource('r'), false);
    await rig.clock.settle();
    holder.release(lease);
    await rig.clock.settle();
    expect(waiter.answer('granted', waiting).leaseId).to.be.a('string');
  });

  it('are revoked at any server that their client uses or moves to', async () => {
    const [first, second, third] = CoreRig.several(3) as [CoreRig, CoreRig, CoreRig];
    const client = await first.client('traveller');
    const held = client.acquire('r', { ttlMs: TTL_MS, hash: hash('1') });
    await first.clock.settle();
    const { leaseId, tokens } = client.answer('granted', held);
    const token = tokens[0] ?? 0n;
    expect(second.core.revocations.revoke(resource('r'), false)).to.equal(undefined);
    const [stored] = await second.core.inspection.holders([resource('r')]);
    second.core.revocations.announce(stored?.kind === 'known' ? stored.holders : [], false);
    await first.clock.advance(100);
    expect(client.all('revoke_requested')).to.have.length(1);
    client.cut();
    const again = request('r', { ttlMs: TTL_MS, hash: hash('2'), earlierHashes: [hash('1')] });
    client.moveTo(third, [{ stage: 'held', requestId: held, leaseId, token, request: again }]);
    await first.clock.settle();
    expect(client.all('revoke_requested')).to.have.length(2);
    for (let passedMs = 0; passedMs < 12_000; passedMs += 1_000) {
      await first.clock.advance(1_000);
      if (client.all('lost').length === 0) client.heartbeat();
    }
    expect(client.all('lost')).to.have.length(1);
    expect([...first.store.storedLeases()]).to.deep.equal([]);
  });
});
