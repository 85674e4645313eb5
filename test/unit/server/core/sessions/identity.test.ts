import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig, hash, request } from '#support/core-rig.js';
import { listed as fromWire } from '../../../../../client/src/cli/calls/lease-listing.js';

describe('a session with an identity', () => {
  it('cannot be resumed by another identity even with its secret, and labels its leases', async () => {
    const rig = new CoreRig();
    const sessionId = '01890000-0000-7000-8000-00000000abcd';
    const open = {
      kind: 'open' as const,
      protocolVersion: 1,
      sessionId,
      clientName: 'a',
      namespace: '',
      resume: false,
    };
    const answers: (string | undefined)[] = [];
    const streamOf = (id: number, identity?: string): void => {
      const port = {
        send: () => undefined,
        end: (failure?: { readonly reason: string }) => void answers.push(failure?.reason),
      };
      const frame = { ...open, id, secretHash: hash('s'), ...(identity !== undefined && { identity }) };
      rig.core
        .connect(port)
        .receive([frame, { kind: 'acquire', id: id + 1, request: request('r') }], rig.clock.nowMs());
    };
    streamOf(1, 'billing');
    await rig.clock.settle();
    for (const thief of ['reports', undefined]) streamOf(10, thief);
    expect(answers).to.deep.equal(['SESSION_SECRET_MISMATCH', 'SESSION_SECRET_MISMATCH']);
    const [lease] = (await new AdminRig(rig).list()).leases.map(fromWire);
    expect(lease).to.include({ identity: 'billing', clientName: 'a', sessionState: 'attached' });
    streamOf(20, 'billing');
    expect(answers.at(-1)).to.equal('SESSION_SUPERSEDED');
  });

  it('is refused forbidden requests on resume, and keeps its leases', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const client = await first.client('a');
    const held = client.acquire('held', { hash: hash('old') });
    await first.clock.settle();
    const { leaseId, tokens } = client.answer('granted', held);
    second.mayAcquire = () => false;
    const now = request('held', { hash: hash('new'), earlierHashes: [hash('old')] });
    // This request is lost in transit.
    const wanted = client.acquire('wanted', { waitMs: 1_000 });
    client.cut();
    client.moveTo(second, [
      { stage: 'held', requestId: held, request: now, leaseId, token: tokens[0] ?? 0n },
      { stage: 'open', requestId: wanted, request: request('wanted', { hash: hash('w'), waitMs: 1_000 }) },
    ]);
    await first.clock.settle();
    expect(client.all('resumed').flatMap(({ leases }) => leases.map(({ outcome }) => outcome))).to.deep.equal(['held']);
    expect(client.answer('failed', wanted).failure.reason).to.equal('NOT_PERMITTED');
  });

  it('loses waits that new permissions forbid, and keeps its leases', async () => {
    const rig = new CoreRig();
    const [client, other] = [await rig.client('a', 'billing'), await rig.client('b', 'reports')];
    const held = client.acquire('held');
    other.acquire('taken');
    await rig.clock.settle();
    const waits = client.acquire('taken', { waitMs: 60_000 });
    other.acquire('taken', { waitMs: 60_000 });
    rig.mayAcquire = (identity) => identity !== 'billing';
    rig.core.permissionsChanged();
    await rig.clock.settle();
    expect(client.answer('failed', waits).failure.reason).to.equal('NOT_PERMITTED');
    expect(other.all('failed')).to.deep.equal([]);
    const released = client.release(held);
    await rig.clock.settle();
    expect(client.answer('released', released).outcome).to.equal('released');
  });

  it('refuses a waiter whose permission is withdrawn during its store request', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    (await first.client('a', 'reports')).acquire('taken');
    const client = await second.client('b', 'billing');
    await first.clock.settle();
    const waits = client.acquire('taken', { waitMs: 60_000 });
    second.mayAcquire = () => false;
    second.core.permissionsChanged();
    await first.clock.settle();
    expect(client.answer('failed', waits).failure.reason).to.equal('NOT_PERMITTED');
  });
});
