import { inspect } from 'node:util';
import type { Wanted } from '@holdfast/client';
import { Denied_Reason } from '@holdfast/protocol';
import { expect } from 'chai';
import { ClientHarness, rejectionOf } from '#support/client/harness.js';

describe('client: lease reporting', () => {
  let harness: ClientHarness;
  beforeEach(async () => {
    harness = await ClientHarness.connected();
  });

  async function denialBy(leaseId: string, clientName: string, wanted: Wanted = 'r'): Promise<string> {
    const rejection = rejectionOf(harness.client.acquire(wanted, { waitMs: 0 }));
    await harness.clock.settle();
    const { id } = harness.stream.last('acquire');
    harness.stream.deny(id, Denied_Reason.REASON_HELD, { leaseId, clientName, heldMs: 12n });
    return (await rejection).message;
  }

  it('tells a client that it is waiting for its own lease', async () => {
    const { lease } = await harness.hold('r');
    const own = 'r is not free: held by this client for 12 ms (see the join option)';
    expect(await denialBy(lease.id, 'tester')).to.equal(own);
    expect(await denialBy(lease.id, '')).to.equal(own);
    const namesake = lease.id.replace(/.$/, (last) => (last === '0' ? '1' : '0'));
    expect(await denialBy(namesake, 'tester')).to.equal('r is not free: held by "tester" for 12 ms');
    harness = await ClientHarness.connected({}, 1, { maxPermits: 1_000 });
    const { lease: held } = await harness.hold('r');
    const permit = 'a permit for r is not free: one of 5 is held by this client for 12 ms';
    expect(await denialBy(held.id, 'tester', { name: 'r', of: 5 })).to.equal(permit);
  });

  it('formats a lease in any state for console.log and JSON', async () => {
    const { lease } = await harness.hold('r');
    const token = String(lease.token);
    await harness.clock.advance(500);
    const { id } = lease;
    const held = { name: 'r', id, state: 'held', token, ttlMs: 30_000, remainingMs: 29_000 };
    expect(JSON.parse(JSON.stringify(lease))).to.deep.equal(held);
    const shown = `Lease { name: 'r', id: '${id}', state: 'held', token: '${token}', ttlMs: 30000, remainingMs: 29000 }`;
    expect(inspect(lease)).to.equal(shown);
    expect(inspect({ lease })).to.include(shown);
    harness.stream.close();
    await harness.clock.advance(30_000);
    expect(lease.toJSON()).to.deep.equal({ ...held, state: 'lost', remainingMs: 0 });
    expect(inspect(lease)).to.include("state: 'lost'");
  });

  it('reports a revocation, then a loss if the lease is not released in time', async () => {
    const { lease, id } = await harness.hold('r');
    const received: string[] = [];
    lease.on('state', (state, error) => received.push(`${state} ${lease.revoked} ${error?.how}`));
    harness.stream.say(0, { $case: 'revokeRequested', value: { requestId: BigInt(id) } });
    await harness.clock.settle();
    expect(received).to.deep.equal(['atRisk true undefined']);
    lease.assertHeld();
    await harness.clock.advance(1_000);
    harness.stream.say(0, { $case: 'lost', value: { requestId: BigInt(id), reason: 3, push: 2n } });
    await harness.clock.settle();
    expect(received[1]).to.equal('lost true revoked');
    expect(() => lease.token).to.throw('was revoked by an operator');
  });

  it('names the revocation when a revoked lease runs out', async () => {
    const { lease, id } = await harness.hold('r');
    harness.stream.say(0, { $case: 'revokeRequested', value: { requestId: BigInt(id) } });
    await harness.clock.settle();
    harness.clock.stall(lease.ttlMs);
    expect(() => lease.token).to.throw('was revoked by an operator');
  });

  it('formats a released lease', async () => {
    const { lease } = await harness.hold('r');
    void lease.release();
    expect(lease.toJSON()).to.include({ state: 'released', remainingMs: 0 });
  });
});
