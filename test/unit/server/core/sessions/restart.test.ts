import { LeaseInfo_SessionState } from '@holdfast/protocol';
import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { hash, ManualClient, request, SETTINGS } from '#support/core-rig.js';
import { RestartableServer } from '#support/restartable-server.js';
import { soFar } from '#support/stores/embedded-in-memory.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import type { ResumeEntry } from '../../../../../server/src/core/frames.js';
import { type SessionId, sealedHash } from '../../../../../server/src/core/names.js';
import { Revoker } from '../../../../../server/src/handlers/admin/revoker.js';
import { unknownHolder } from '../../../../../server/src/store/embedded/leases/unknown-holder.js';
import type { LeaseRecord } from '../../../../../server/src/store/embedded/log/commit-log.js';

function revoke(server: RestartableServer, name: string, now: boolean) {
  return new Revoker(server.core, undefined, undefined as never, server.clock).revoke(resource(name), now);
}

function again(stage: 'open' | 'given_up', requestId: number, secret: string, waitMs = 50_000): ResumeEntry {
  const options = { waitMs, hash: hash(`${secret}, newer`), earlierHashes: [hash(secret)] };
  return { stage, requestId, request: request('hot', options) };
}

/** Resumes the session with these entries. */
function resumeSession(client: ManualClient, ...entries: readonly ResumeEntry[]): void {
  client.heard.length = 0;
  client.open(entries.length > 0);
  if (entries.length > 0) client.resume(entries);
}

/** Opens the session without any request, and sends a heartbeat once the server has answered. */
async function returnEmpty(server: RestartableServer, client: ManualClient): Promise<void> {
  resumeSession(client);
  await server.clock.settle();
  client.heartbeat();
  await server.settle();
}

describe('core: a contended resource after a restart', () => {
  let server: RestartableServer;
  let holder: ManualClient;
  let waiters: readonly { readonly client: ManualClient; readonly id: number; readonly secret: string }[];
  let id: number;

  beforeEach(async () => {
    server = new RestartableServer();
    holder = server.client('holder');
    id = holder.acquire('hot', { hash: hash('h') });
    await server.settle();
    waiters = ['first', 'second', 'third'].map((secret) => {
      const client = server.client(secret);
      return { client, secret, id: client.acquire('hot', { waitMs: 60_000, hash: hash(secret) }) };
    });
    await server.settle();
  });

  /** Resumes the waiters in reverse order, with their ages. */
  function resumeWaiters(): void {
    for (const [index, { client, id, secret }] of [...waiters].reverse().entries()) {
      const entry = again('open', id, secret);
      resumeSession(client, { ...entry, request: { ...entry.request, waitedMs: 1_000 * (index + 1) } });
    }
  }

  for (const how of ['crash', 'stop'] as const) {
    it(`goes to the next waiter once all sessions have resumed, after a ${how}`, async () => {
      holder.release(id);
      await server.clock.settle();
      // The hand-off is not on disk yet.
      await server[how]();
      const rival = server.client('rival');
      const later = rival.acquire('hot', { waitMs: 60_000, hash: hash('rival') });
      await server.settle();
      resumeWaiters();
      await server.settle();
      if (how === 'crash') expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
      resumeSession(holder, again('given_up', id, 'h'));
      await server.settle();
      const [first] = waiters;
      expect(first?.client.answer('granted', first.id).validity.durationMs).to.be.greaterThan(20_000);
      expect(rival.all('granted')).to.deep.equal([]);
      for (const { client, id: held } of waiters) {
        client.release(held);
        await server.settle();
      }
      expect(rival.answer('granted', later).tokens).to.have.length(1);
    });
  }

  it('stays with the resuming holder, whoever resumed first', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    server.crash();
    resumeWaiters();
    await server.settle();
    const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
    resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
    await server.settle();
    expect(holder.all('resumed')[0]?.leases[0]).to.include({ outcome: 'held' });
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
  });

  it('is denied immediately to a try-acquire while its holder resumes', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    server.crash();
    const hasty = server.client('hasty');
    const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
    resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
    await server.clock.settle();
    expect(holder.all('resumed')).to.deep.equal([]);
    expect(hasty.answer('denied', hasty.acquire('hot'))).to.deep.include({ reason: 'held' });
    await server.settle();
    expect(holder.all('resumed')[0]?.leases[0]).to.include({ outcome: 'held' });
  });

  it('is refused to a self-deadlocked holder that missed the first refusal (L5)', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    server.crash();
    const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
    const own = { ...request('hot', { waitMs: 50_000, hash: hash('own') }), under: [leaseId] };
    resumeSession(
      holder,
      { stage: 'open', requestId: id + 1, request: own },
      { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented },
    );
    await server.settle();
    await server.clock.advance(100);
    expect(holder.answer('failed', id + 1).failure.reason).to.equal('DEADLOCK');
  });

  it('goes to a try-acquire whose grant was never delivered', async () => {
    for (const { client, id: waiting } of waiters) client.say({ kind: 'cancel', requestId: waiting });
    holder.release(id);
    const hasty = server.client('hasty');
    const own = hasty.acquire('hot', { hash: hash('own') });
    await server.settle();
    hasty.answer('granted', own);
    server.crash();
    const rival = server.client('rival');
    rival.acquire('hot', { waitMs: 60_000, hash: hash('rival') });
    await server.settle();
    resumeSession(hasty, again('open', own, 'own', 0));
    await server.settle();
    hasty.answer('granted', own);
    expect(rival.all('granted')).to.deep.equal([]);
  });

  it('stays locked until its holder resumes, for one TTL at most', async () => {
    server.crash();
    resumeWaiters();
    await server.clock.advance(30_000);
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
    await server.clock.advance(305);
    waiters[0]?.client.heartbeat();
    await server.settle();
    expect(waiters[0]?.client.all('granted')).to.have.length(1);
  });

  it('is not freed by a refused resume, since the client still relies on the lease', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    server.crash();
    resumeWaiters();
    const presented = request('hot', { ttlMs: 5, hash: hash('h2'), earlierHashes: [hash('h')] });
    resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
    await server.settle();
    expect(holder.all('resumed')[0]?.leases).to.deep.equal([{ requestId: id, outcome: 'lost' }]);
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
  });

  it('is neither reassigned early nor extended after revocation, since the holder still relies on it', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    server.core.revocations.revoke(resource('hot'), false);
    await server.settle();
    server.crash();
    resumeWaiters();
    const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
    resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
    await server.settle();
    expect(holder.all('resumed')[0]?.leases).to.deep.equal([{ requestId: id, outcome: 'lost' }]);
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
  });

  for (const isResuming of [false, true]) {
    it(`is not freed by an abandoned attempt to ${isResuming ? 'resume' : 'connect'} that arrives late (S1)`, async () => {
      const { leaseId, tokens } = holder.answer('granted', id);
      // The frame ids of the abandoned attempt are lower than those that follow.
      holder.heartbeat();
      await server.stop();
      resumeWaiters();
      const late = new ManualClient(server, 'holder', holder.sessionId);
      late.open(isResuming);
      if (isResuming) late.resume([]);
      await server.settle();
      expect(late.all('opened')).to.have.length(1);
      late.heartbeat();
      await server.settle();
      expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
      const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
      resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
      await server.settle();
      expect(holder.all('resumed')[0]?.leases[0]).to.include({ outcome: 'held' });
    });
  }

  it('is not freed by a Resume that omits it (S1)', async () => {
    server.crash();
    resumeWaiters();
    holder.open(true);
    await server.settle();
    holder.resume([]);
    await server.settle();
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
  });

  it('stays taken until the announced end of a revocation, through two restarts (S1)', async () => {
    const { leaseId, tokens } = holder.answer('granted', id);
    const revoked = revoke(server, 'hot', false);
    await server.settle();
    const { response } = await revoked;
    const endMs = server.clock.nowMs() + Number(response.freeWithinMs);
    await server.stop();
    const presented = request('hot', { hash: hash('h2'), earlierHashes: [hash('h')] });
    resumeSession(holder, { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, request: presented });
    await server.settle();
    await server.stop();
    await returnEmpty(server, holder);
    await server.clock.advance(endMs - server.clock.nowMs() - 1);
    const rival = server.client('rival');
    const asked = rival.acquire('hot', { hash: hash('rival') });
    await server.settle();
    expect(rival.answer('denied', asked)).to.include({ reason: 'held' });
  });

  it("cannot be freed with only the holder's session id", async () => {
    server.crash();
    resumeWaiters();
    const thief = new ManualClient(server, 'thief', holder.sessionId, 'guess');
    thief.open();
    await server.settle();
    expect(thief.ended?.failure?.reason).to.equal('SESSION_SECRET_MISMATCH');
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
  });

  it('lets in a session without leases whose hash has changed, as when authentication is turned off', async () => {
    const idle = server.client('idle');
    idle.release(idle.acquire('other', { hash: hash('idle') }));
    await server.settle();
    holder.acquire('flushed', { hash: hash('flushed') });
    await server.settle();
    server.crash();
    const returned = new ManualClient(server, 'idle', idle.sessionId, 'without an identity');
    returned.open();
    returned.acquire('free', { hash: hash('free') });
    await server.settle();
    expect(returned.ended).to.equal(undefined);
    expect(returned.all('granted')).to.have.length(1);
  });

  it('refuses a session with the id of a held unary lock, also without authentication', async () => {
    const granted = new UnaryLockCaller(server.core, server.clock).acquire('job', 'key');
    await server.settle();
    const stored = [...server.embedded.store.storedLeases()].find((each) => each.resource === resource('job'));
    const borrower = new ManualClient(server, 'borrower', stored?.sessionId);
    borrower.open();
    await server.settle();
    expect(borrower.ended?.failure?.reason).to.equal('SESSION_SECRET_MISMATCH');
    server.crash();
    const extended = new UnaryLockCaller(server.core, server.clock).extend('job', 'key');
    await server.settle();
    expect(await extended).to.equal(await granted);
  });

  it('stays locked for its TTL if written by a version without session secrets', async () => {
    server.embedded.disk.sessions.clear();
    server.crash();
    await returnEmpty(server, holder);
    resumeWaiters();
    await server.clock.advance(30_000);
    expect(waiters.flatMap(({ client }) => client.all('granted'))).to.deep.equal([]);
    await server.clock.advance(305);
    waiters[0]?.client.heartbeat();
    await server.settle();
    expect(waiters[0]?.client.all('granted')).to.have.length(1);
  });

  it('is freed with all other resources of a grant that its client never received', async () => {
    const names = ['one', 'two', 'three'];
    const several = server.client('several');
    const lease = several.acquire('', { names, hash: hash('several') });
    await server.settle();
    several.answer('granted', lease);
    server.crash();
    const rival = server.client('rival');
    const ids = names.map((name) => rival.acquire(name, { waitMs: 60_000, hash: hash(`rival ${name}`) }));
    await server.settle();
    expect(rival.all('granted')).to.deep.equal([]);
    const repeated = request('', { names, hash: hash('several, newer'), earlierHashes: [hash('several')] });
    resumeSession(several, { stage: 'open', requestId: lease, request: repeated });
    await server.settle();
    several.answer('granted', lease);
    several.release(lease);
    await server.settle();
    expect(ids.map((id) => rival.answer('granted', id).tokens.length)).to.deep.equal([1, 1, 1]);
  });

  it('leaves no session data on disk after the sessions end (L4)', async () => {
    const known = server.embedded.disk.sessions;
    expect([...known.keys()]).to.include(holder.sessionId as SessionId);
    server.crash();
    for (const client of [holder, ...waiters.map((waiter) => waiter.client)]) {
      resumeSession(client);
      client.say({ kind: 'close' });
    }
    await server.clock.advance(60_000);
    await server.embedded.granted('other', 'somebody');
    expect([...known.keys()]).to.deep.equal([]);
  });
});

describe('core: a request whose grant was lost in a restart', () => {
  const KINDS = {
    'a tick': { holdLeastMs: 20_000 },
    'a read lock': { isShared: true },
    'a permit': { permit: { of: 1 } },
    'two names': { names: ['hot', 'other'] },
  } as const;
  for (const [kind, use] of Object.entries(KINDS)) {
    it(`gets a new token before a later waiter: ${kind} (L2)`, async () => {
      const server = new RestartableServer();
      const client = server.client('client');
      const requestId = client.acquire('hot', { ...use, hash: hash('own') });
      await server.settle();
      const lost = client.answer('granted', requestId);
      server.crash();
      const rival = server.client('rival');
      rival.acquire('hot', { ...use, isShared: false, waitMs: 60_000, hash: hash('rival') });
      await server.clock.advance(100);
      const repeated = request('hot', { ...use, hash: hash('newer'), earlierHashes: [hash('own')] });
      resumeSession(client, { stage: 'open', requestId, request: repeated });
      await server.settle();
      expect(client.answer('granted', requestId).tokens).to.not.deep.equal(lost.tokens);
      expect(rival.all('granted')).to.deep.equal([]);
    });
  }
});

describe('core: a unary lock after restarts with a lower --max-ttl', () => {
  it('lasts as long as its caller was first told (S3)', async () => {
    const server = new RestartableServer();
    const call = async (method: 'acquire' | 'extend', key: string): Promise<string> => {
      const answer = new UnaryLockCaller(server.core, server.clock)[method]('job', key);
      await server.settle();
      return await answer;
    };
    const token = await call('acquire', 'key');
    server.settings = { ...SETTINGS, limits: { ...SETTINGS.limits, maxTtlMs: 5_000, defaultTtlMs: 5_000 } };
    for (const restart of ['first', 'second']) {
      server.crash();
      // The answer to this extension is lost, and a delayed copy of the Acquire arrives just after its TTL.
      await call('extend', 'key');
      await server.clock.advance(5_010);
      expect(await call('acquire', 'key'), `after the ${restart} restart`).to.equal(token);
    }
    await server.clock.advance(15_000);
    expect(await call('acquire', 'rival')).to.equal('HELD');
  });
});

describe('core: a unary lock after a restart with a lower --max-hold', () => {
  for (const maxHoldMs of [1_000, 3_000]) {
    it(`lasts as long as its caller was first told, with ${maxHoldMs} ms (S3)`, async () => {
      const server = new RestartableServer();
      const call = async (method: 'acquire' | 'extend', key: string): Promise<string> => {
        const answer = new UnaryLockCaller(server.core, server.clock)[method]('job', key);
        await server.settle();
        return await answer;
      };
      const token = await call('acquire', 'key');
      await server.clock.advance(2_000);
      server.settings = { ...SETTINGS, maxHoldMs };
      await server.stop();
      for (let count = 0; count < 3; count += 1) {
        expect([await call('acquire', 'key'), await call('extend', 'key')]).to.deep.equal([token, token]);
        await server.clock.advance(8_000);
        expect(await call('acquire', 'rival')).to.equal('HELD');
      }
      await server.clock.advance(7_000);
      expect(await call('extend', 'key')).to.equal('LEASE_LOST');
    });
  }

  it('still ends at the maximum hold that its caller has set', async () => {
    const server = new RestartableServer();
    const granted = new UnaryLockCaller(server.core, server.clock).acquire('job', 'key', { maxHoldMs: 5_000 });
    await server.settle();
    await server.clock.advance(4_000);
    server.crash();
    const caller = new UnaryLockCaller(server.core, server.clock);
    const extended = caller.extend('job', 'key');
    await server.settle();
    expect(await extended).to.equal(await granted);
    await server.clock.advance(1_000);
    expect(await caller.extend('job', 'key')).to.equal('LEASE_LOST');
  });
});

describe('core: a revocation on the embedded store', () => {
  const USES = {
    'a lock': {},
    'a read lock': { isShared: true },
    'a permit': { permit: { of: 1 } },
    'two names': { names: ['hot', 'other'] },
  } as const;
  for (const [kind, use] of Object.entries(USES)) {
    for (const isClaimed of [true, false]) {
      it(`of ${kind} ${isClaimed ? 'with' : 'without'} its holder is confirmed only once it outlasts a crash (S4)`, async () => {
        const server = new RestartableServer();
        const client = server.client('holder');
        const requestId = client.acquire('hot', { ...use, hash: hash('h') });
        await server.settle();
        const { leaseId, tokens } = client.answer('granted', requestId);
        if (!isClaimed) server.crash();
        const revoked = revoke(server, 'hot', false);
        expect(await soFar(revoked, server.clock)).to.equal('pending');
        await server.settle();
        expect(await revoked).to.have.property('response');
        server.crash();
        const stored = [...server.embedded.store.storedLeases()].filter((lease) => lease.token === tokens[0]);
        expect([...new Set(stored.map((lease) => lease.hash))]).to.deep.equal([sealedHash(hash('h'))]);
        const slots = 'permit' in use && { permit: { of: 1, slots: [0] } };
        const presented = request('hot', { ...use, ...slots, hash: hash('h2'), earlierHashes: [hash('h')] });
        resumeSession(client, { stage: 'held', requestId, leaseId, token: tokens[0] ?? 0n, request: presented });
        await server.settle();
        expect(client.all('resumed')[0]?.leases).to.deep.equal([{ requestId, outcome: 'lost' }]);
      });
    }
  }

  it('leaves a unary lock from before a restart its remainder, until the next restart (S4)', async () => {
    const server = new RestartableServer();
    const granted = new UnaryLockCaller(server.core, server.clock).acquire('job', 'key');
    await server.settle();
    await server.stop();
    void revoke(server, 'job', false);
    await server.settle();
    const caller = new UnaryLockCaller(server.core, server.clock);
    const extended = caller.extend('job', 'key');
    await server.settle();
    expect([await extended, caller.lastWasRevoked]).to.deep.equal([await granted, true]);
    await server.stop();
    expect(await new UnaryLockCaller(server.core, server.clock).extend('job', 'key')).to.equal('LEASE_LOST');
  });
});

describe('core: a row with several possible holders, as versions up to 0.15.0 left it after a crash', () => {
  const NAMES = ['first', 'second', 'third'];
  let server: RestartableServer;
  let clients: ManualClient[];
  let records: LeaseRecord[];

  beforeEach(async () => {
    server = new RestartableServer();
    clients = NAMES.map((name) => server.client(name));
    records = [];
    for (const [index, client] of clients.entries()) {
      const id = client.acquire('hot', { hash: hash(NAMES[index] as string), ttlMs: index === 2 ? 40_000 : 30_000 });
      await server.settle();
      records.push(server.embedded.disk.resources.get(resource('hot')) as LeaseRecord);
      client.release(id);
      await server.settle();
    }
    const [first, ...successors] = records as [LeaseRecord, ...LeaseRecord[]];
    server.embedded.disk.resources.set(resource('hot'), unknownHolder(first, successors));
    server.crash();
  });

  async function resumeAsHeld(index: number): Promise<string | undefined> {
    const [client, { hash: earlier, leaseId, token }] = [clients[index] as ManualClient, records[index] as LeaseRecord];
    const presented = request('hot', { hash: hash(`${index} again`), earlierHashes: [earlier] });
    resumeSession(client, { stage: 'held', requestId: 2, leaseId, token, request: presented });
    await server.settle();
    return client.all('resumed')[0]?.leases[0]?.outcome;
  }

  async function tryAcquire(): Promise<string> {
    const answer = new UnaryLockCaller(server.core, server.clock).acquire('hot', 'rival');
    await server.settle();
    return await answer;
  }

  for (const [index, name] of NAMES.entries()) {
    it(`goes to the ${name} if that one resumes it as held, and then to no other (S1)`, async () => {
      expect(await resumeAsHeld(index)).to.equal('held');
      expect(await resumeAsHeld((index + 1) % 3)).to.equal('lost');
      clients[index]?.release(2);
      await server.settle();
      expect(BigInt(await tryAcquire()) > (records[2]?.token ?? 0n)).to.equal(true);
    });
  }

  it("is not freed by an earlier holder's minimum hold, by releases or by waiters (S1)", async () => {
    const [first, , third] = clients as [ManualClient, ManualClient, ManualClient];
    const kept = request('hot', { holdLeastMs: 1_000, hash: hash('newer'), earlierHashes: [hash('first')] });
    resumeSession(first, { stage: 'given_up', requestId: 2, heldMs: 10, request: kept });
    resumeSession(third, again('given_up', 2, 'third'));
    await server.settle();
    await server.clock.advance(2_000);
    await returnEmpty(server, first);
    expect(await tryAcquire()).to.equal('HELD');
    expect(await resumeAsHeld(1)).to.equal('held');
  });

  it('expires after the longest of their TTLs (L3)', async () => {
    await server.clock.advance(40_000);
    expect(await tryAcquire()).to.equal('HELD');
    await server.clock.advance(500);
    expect(await tryAcquire()).to.match(/^\d+$/);
  });

  it('is revoked only with --now, which names a token above them all', async () => {
    expect(await revoke(server, 'hot', false)).to.nested.include({ 'failure.reason': 'ORDER_REFUSED' });
    const revoked = revoke(server, 'hot', true);
    await server.settle();
    expect(await revoked).to.nested.include({ 'response.token': records[2]?.token });
    expect(await resumeAsHeld(1)).to.equal('lost');
  });

  it('keeps its holder after a refused revocation and further restarts, also with --defer-flush', async () => {
    await revoke(server, 'hot', false);
    server.embedded.defersFlush = true;
    await server.stop();
    await server.embedded.granted('other', 'somebody');
    await server.stop();
    expect(await resumeAsHeld(0)).to.equal('held');
  });
});

describe('core: a resource with several holders after a restart', () => {
  it('can be explained and revoked before any holder resumes', async () => {
    const server = new RestartableServer();
    const client = server.client('holder');
    for (const count of ['1', '2']) {
      client.acquire('report', { isShared: true, hash: hash(`report ${count}`) });
      client.acquire('api', { permit: { of: 3 }, hash: hash(`api ${count}`) });
    }
    await server.settle();
    expect(client.all('granted')).to.have.length(4);
    server.crash();
    for (const name of ['report', 'api']) {
      const admin = new AdminRig(server);
      const explain = () => admin.call(admin.handlers.explainResource, { namespace: '', name });
      const { alsoHeldBy, lease } = await explain();
      expect(lease, name).to.include({
        name,
        clientName: 'holder',
        sessionState: LeaseInfo_SessionState.SESSION_STATE_UNCLAIMED,
      });
      expect(alsoHeldBy, name).to.have.length(1);
      expect(server.core.revocations.revoke(resource(name), true), name).to.include({ others: 1, freeWithinMs: 0 });
      await server.settle();
      expect((await explain()).lease, name).to.equal(undefined);
    }
  });
});
