import { randomUUID } from 'node:crypto';
import { credentials } from '@grpc/grpc-js';
import { BeginRequest, IdempotencyServiceClient } from '@holdfast/protocol';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { LockCaller } from '#support/wire/lock-caller.js';

const KINDS: Readonly<Record<string, (name: string) => object>> = {
  'an exclusive lock': (name) => ({ names: [name] }),
  'a shared lock': (name) => ({ shared_names: [name] }),
  'a permit': (name) => ({ permit: { name, of: 2 } }),
};

feature('unary locks', (deployment) => {
  let caller: LockCaller;
  let name: string;

  beforeEach(() => {
    caller = new LockCaller(deployment.address);
    name = `unary/${randomUUID()}`;
  });
  afterEach(() => caller.close());

  /** Repeats a call after UNAVAILABLE, as the manual says. The balancer sends each call to the next replica. */
  const call: LockCaller['call'] = (method, request) =>
    eventually(PATIENCE_MS, method, async () => {
      const answer = await caller.call(method, request, 50_000);
      return answer.code === 'UNAVAILABLE' ? undefined : answer;
    });

  for (const [kind, target] of Object.entries(KINDS)) {
    it(`keep the id, token, TTL, name and value of ${kind} at every replica`, async () => {
      const lock = { ...target(name), key: randomUUID() };
      const held = await call('Acquire', { ...lock, ttl_ms: 50_000, client_name: 'worker', value: 'worker:80' });
      expect(held['lease_id']).to.have.length(36);
      for (let round = 0; round < 2; round += 1) {
        expect(Number((await call('Extend', lock))['valid_ms'])).to.be.within(45_000, 55_000);
        expect(await call('Acquire', lock)).to.include({ token: held['token'], lease_id: held['lease_id'] });
      }
      const [listed] = JSON.parse((await deployment.cli('ls', name, '--json')).stdout);
      expect(listed).to.include({ clientName: 'worker', value: 'worker:80', leaseId: held['lease_id'] });
      expect(await call('Release', lock)).to.deep.equal({ outcome: 'OUTCOME_RELEASED' });
      expect(await call('Extend', lock)).to.include({ reason: 'LEASE_LOST' });
    });

    it(`grant ${kind} to only one of several named clients that use the same key at once`, async () => {
      for (let round = 0; round < 5; round += 1) {
        const lock = { ...target(`${name}/${round}`), key: 'nightly-report-for-orders' };
        const acquire = (client: string) => call('Acquire', { ...lock, client_name: client, wait_ms: 2_000 });
        const answers = await Promise.all(['host-1', '10.0.0.2:80', 'host-3'].map(acquire));
        expect(answers.map(({ code }) => code)).to.have.members([undefined, 'INVALID_ARGUMENT', 'INVALID_ARGUMENT']);
        await call('Release', lock);
      }
    });
  }

  it('compare client names only if both are explicit', async () => {
    for (const holder of ['host-1', '10.0.0.1:80', '']) {
      const lock = { names: [name + holder], key: randomUUID() };
      const { token } = await call('Acquire', { ...lock, client_name: holder });
      for (let round = 0; round < 3; round += 1) {
        const other = await call('Acquire', { ...lock, client_name: 'host-2' });
        expect(other).to.include(holder === '' ? { token } : { code: 'INVALID_ARGUMENT' });
        expect(await call('Acquire', lock)).to.include({ token });
      }
      expect(await call('Acquire', { ...lock, client_name: holder })).to.include({ token });
      await call('Release', lock);
    }
  });

  it('end at the maximum hold, however often they are extended', async () => {
    const lock = { names: [name], key: randomUUID() };
    expect(await call('Acquire', { ...lock, max_hold_ms: 1_000 })).to.have.property('token');
    await eventually(10_000, 'the end of the lock', async () => {
      const extended = await call('Extend', lock);
      expect(Number(extended['valid_ms'] ?? 0)).to.be.at.most(1_000);
      return extended.reason === 'LEASE_LOST' || undefined;
    });
    expect(await (await deployment.connect()).acquire(name, { waitMs: 5_000 })).to.include({ state: 'held' });
  });

  it('stay taken for the minimum hold, whichever replica releases them', async () => {
    for (const target of [{ names: [name] }, { permit: { name, of: 1 } }]) {
      const lock = { ...target, key: randomUUID() };
      expect(await call('Acquire', { ...lock, hold_least_ms: 20_000 })).to.have.property('token');
      expect(await call('Release', lock)).to.deep.equal({ outcome: 'OUTCOME_RELEASED' });
      expect(await call('Extend', lock)).to.include({ reason: 'LEASE_LOST' });
      expect(await call('Acquire', { ...target, key: randomUUID() })).to.include({ reason: 'HELD' });
    }
  });

  it('return what an idempotent operation needs to begin', async () => {
    const held = await call('Acquire', { names: [`intent:${name}`], key: randomUUID() });
    const intents = new IdempotencyServiceClient(deployment.address, credentials.createInsecure());
    const attempt = { key: name, leaseId: held['lease_id'] ?? '', token: BigInt(held['token'] ?? 0) };
    const error = await new Promise((resolve) => intents.begin(BeginRequest.fromPartial({ attempt }), resolve));
    intents.close();
    expect(error).to.equal(null);
  });

  it('are extended and released while more calls wait on the channel than the balancer has streams', async () => {
    const lock = { names: [name], key: randomUUID() };
    await call('Acquire', lock);
    const waiters = Array.from({ length: 132 }, async () => {
      const waiter = { names: [name], key: randomUUID() };
      const { token } = await call('Acquire', { ...waiter, wait_ms: 60_000 });
      await call('Release', waiter);
      return token;
    });
    // Left alone, a waiting call would occupy its stream for almost a minute.
    expect(await caller.call('Extend', lock, 8_000)).to.have.property('valid_ms');
    expect(await caller.call('Release', lock, 8_000)).to.deep.equal({ outcome: 'OUTCOME_RELEASED' });
    expect(new Set((await Promise.all(waiters)).filter(Boolean)).size).to.equal(waiters.length);
  });
});
