import { ErrorInfo } from '@holdfast/protocol';
import { expect } from 'chai';
import { ClientHarness, rejectionOf } from '#support/client/harness.js';
import { readFailure } from '../../../../client/src/transport/failure-details.js';
import type { FailureReason } from '../../../../server/src/core/failure.js';
import { wireStatus } from '../../../../server/src/rpc/failure-status.js';

const failure = (reason: FailureReason, message = 'no') => readFailure(wireStatus({ reason, message }));

describe('client: connecting', () => {
  it('opens with the protocol version, its name and namespace', async () => {
    const harness = await ClientHarness.connected({ clientName: 'invoicer', namespace: 'billing' });
    const { value } = harness.stream.last('open');
    expect(value).to.include({ protocolVersion: 1, clientName: 'invoicer', namespace: 'billing', resume: false });
    expect(value.sessionId).to.match(/^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
    expect(value.sessionSecret).to.have.length(16);
    expect(harness.client).to.include({ state: 'connected', name: 'invoicer', sessionId: value.sessionId });
    expect(harness.engaged).to.equal(false);
  });

  it('sends nothing before there is a connection', async () => {
    const harness = new ClientHarness();
    void harness.client.open(10_000);
    await harness.clock.advance(1_000);
    expect(harness.stream.messages).to.have.length(0);
    expect(harness.engaged).to.equal(true);
  });

  it('retries indefinitely in the background, while calls keep their own timeouts', async () => {
    const harness = new ClientHarness();
    await harness.client.open();
    const early = rejectionOf(harness.client.acquire('early', { waitMs: 5_000 }));
    const trying = rejectionOf(harness.client.tryAcquire('early'));
    for (let failures = 0; failures < 10; failures += 1) {
      harness.stream.close({ message: 'ECONNREFUSED' });
      await harness.clock.advance(2_000);
    }
    for (const error of [await early, await trying]) expect(error).to.include({ code: 'UNAVAILABLE' });
    const pending = harness.client.acquire('late');
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    harness.stream.grantLast();
    expect((await pending).state).to.equal('held');
    expect(harness.client.state).to.equal('connected');
  });

  it('waits in the background for a token that is refused at first', async () => {
    const harness = new ClientHarness();
    await harness.client.open();
    const early = rejectionOf(harness.client.acquire('early', { waitMs: 1_000.25 }));
    const pending = harness.client.acquire('late');
    for (let refusals = 0; refusals < 3; refusals += 1) {
      harness.stream.close({ statusCode: 16, failure: failure('UNAUTHENTICATED', 'unknown token') });
      await harness.clock.advance(2_000);
    }
    expect((await early).message).to.match(/within 1001 ms.*unknown token/);
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    harness.stream.grantLast();
    expect((await pending).state).to.equal('held');
  });

  it('times out with the cause', async () => {
    const harness = new ClientHarness();
    const rejection = rejectionOf(harness.client.open(5_000));
    harness.stream.close({ message: 'ECONNREFUSED' });
    for (let passed = 0; passed < 10; passed += 1) {
      await harness.clock.advance(500);
      harness.stream.close({ message: 'ECONNREFUSED' });
    }
    const error = await rejection;
    expect(error).to.include({ code: 'UNAVAILABLE' });
    expect(error.message).to.equal('no server answered within 5000 ms: ECONNREFUSED');
    expect(harness.client.state).to.equal('closed');
    expect(harness.engaged).to.equal(false);
    const attempts = harness.streams.length;
    await harness.clock.advance(10_000);
    expect(harness.streams).to.have.length(attempts);
  });

  it('tries the next target when one does not answer', async () => {
    const harness = new ClientHarness({}, 3);
    const opening = harness.client.open(10_000);
    expect(harness.stream.target).to.equal(0);
    harness.stream.close();
    await harness.clock.advance(10);
    expect(harness.stream.target).to.equal(1);
    harness.stream.ready();
    await harness.clock.advance(3_100);
    expect(harness.streams[1]?.ended, 'connected, and then silent').to.equal(true);
    expect(harness.stream.target).to.equal(2);
    await harness.clock.advance(3_200);
    expect(harness.streams[2]?.ended, 'never connected').to.equal(true);
    expect(harness.stream.target).to.equal(0);
    harness.stream.ready();
    harness.stream.opened();
    await opening;
  });

  it('tries every target at once before it pauses', async () => {
    const harness = new ClientHarness({}, 4);
    const opening = harness.client.open(10_000);
    for (const target of [0, 1, 2, 3, 0]) {
      expect(harness.stream.target).to.equal(target);
      harness.stream.close();
      await harness.clock.advance(10);
    }
    expect(harness.streams).to.have.length(5);
    await harness.clock.advance(90);
    expect(harness.stream.target).to.equal(1);
    harness.stream.ready();
    harness.stream.opened();
    await opening;
  });

  it('skips a target that rejects permanently, and fails when all do', async () => {
    const harness = await ClientHarness.connected({}, 3);
    await harness.clock.advance(3_000);
    harness.stream.close();
    const refused = { message: 'refused', failure: failure('FIELD_INVALID', 'refused') };
    for (const statusCode of [12, 3]) {
      await harness.clock.advance(10);
      harness.stream.close({ statusCode, ...refused });
      expect(harness.client.state).to.equal('reconnecting');
    }
    await harness.reconnect();
    expect(harness.client.state).to.equal('connected');
    await harness.clock.advance(3_000);
    harness.stream.close();
    for (const statusCode of [12, 3, 9]) {
      await harness.clock.advance(10);
      harness.stream.close({ statusCode, ...refused });
    }
    expect(harness.client.state).to.equal('failed');
  });

  it('backs off with jitter up to a cap', async () => {
    const harness = await ClientHarness.connected();
    await harness.clock.advance(3_000);
    const pauses: number[] = [];
    for (let failures = 0; failures < 12; failures += 1) {
      const before = harness.streams.length;
      const brokenAtMs = harness.clock.nowMs();
      harness.stream.close();
      while (harness.streams.length === before) await harness.clock.advance(1);
      pauses.push(harness.clock.nowMs() - brokenAtMs);
    }
    expect(pauses[0]).to.be.at.most(10);
    for (const [index, pause] of pauses.slice(1).entries()) {
      const ceilingMs = Math.min(2_000, 50 * 2 ** (index + 1));
      expect(pause).to.be.within(ceilingMs / 2, ceilingMs + 1);
    }
  });

  it('resets the backoff after a long-lived stream', async () => {
    const harness = await ClientHarness.connected();
    for (let breaks = 0; breaks < 5; breaks += 1) {
      await harness.clock.advance(2_500);
      await harness.breakAndReconnect();
    }
    expect(harness.states.at(-1)).to.equal('connected');
  });

  it('reports state changes', async () => {
    const harness = await ClientHarness.connected();
    await harness.breakAndReconnect();
    expect(harness.states.slice(0, 3)).to.deep.equal(['connected', 'reconnecting', 'connected']);
  });

  for (const [statusCode, reason, code] of [
    [3, 'FIELD_INVALID', 'INVALID_ARGUMENT'],
    [3, 'FRAME_ID_NOT_RISING', 'PROTOCOL'],
    [7, 'SESSION_SECRET_MISMATCH', 'ACCESS_DENIED'],
    [9, 'PROTOCOL_VERSION_UNSUPPORTED', 'PROTOCOL'],
  ] as const) {
    it(`fails permanently on status ${statusCode} ${reason}, keeping lease deadlines`, async () => {
      const harness = await ClientHarness.connected();
      const { lease } = await harness.hold('held', { ttlMs: 10_000 });
      const { lease: released } = await harness.hold('released', { ttlMs: 10_000 });
      const releasing = released.release();
      const waiting = rejectionOf(harness.client.acquire('r'));
      harness.stream.close({ statusCode, message: 'refused', failure: failure(reason, 'refused') });
      expect(await waiting).to.include({ code });
      expect((await waiting).message).to.contain('refused');
      expect(await releasing).to.deep.equal({ outcome: 'unknown' });
      expect(await rejectionOf(harness.client.acquire('s'))).to.include({ code });
      expect(harness.client.state).to.equal('failed');
      expect(lease.state).to.equal('held');
      await harness.clock.advance(9_500);
      expect(lease.state).to.equal('lost');
      expect(harness.streams).to.have.length(1);
      await harness.clock.advance(1_000);
      expect(harness.engaged).to.equal(false);
    });
  }

  it('fails permanently on a protocol version mismatch', async () => {
    const harness = new ClientHarness();
    const rejection = rejectionOf(harness.client.open(10_000));
    harness.stream.ready();
    const value = { protocolVersion: 2, serverId: 's', heartbeatIntervalMs: 1_000, limits: undefined };
    harness.stream.say(1, { $case: 'opened', value });
    expect(await rejection).to.include({ code: 'PROTOCOL' });
  });

  for (const [statusCode, reason] of [
    [0, undefined],
    [2, undefined],
    [8, 'SLOW_READER'],
    [10, 'SESSION_SUPERSEDED'],
    [13, 'INTERNAL'],
    [14, 'DRAINING'],
    // The gRPC codes for a proxy's 404, 401 and 403.
    [12, undefined],
    [16, undefined],
    [7, undefined],
  ] as const) {
    it(`reconnects after status ${statusCode} ${reason ?? ''}`, async () => {
      const harness = await ClientHarness.connected();
      const details = reason === undefined ? {} : { failure: failure(reason) };
      harness.stream.close({ statusCode, ...details });
      expect(harness.client.state).to.equal('reconnecting');
      await harness.reconnect();
      expect(harness.client.state).to.equal('connected');
    });
  }

  it('does not treat error details from another service as permanent', async () => {
    const harness = await ClientHarness.connected();
    const wire = wireStatus({ reason: 'SESSION_SECRET_MISMATCH', message: 'no' });
    const [info] = wire.details;
    const value = ErrorInfo.encode({ reason: 'RBAC', domain: 'mesh.example', metadata: {} }).finish();
    const details = [{ typeUrl: info?.typeUrl ?? '', value: Buffer.from(value) }];
    harness.stream.close({ statusCode: 7, failure: readFailure({ ...wire, details }) });
    expect(harness.client.state).to.equal('reconnecting');
    await harness.reconnect();
  });

  it('honours the retry delay of its only server, up to a cap', async () => {
    const harness = await ClientHarness.connected();
    harness.stream.close({ statusCode: 8, failure: { ...failure('LIMIT_REACHED'), retryAfterMs: 700 } });
    await harness.clock.advance(699);
    expect(harness.streams).to.have.length(1);
    await harness.clock.advance(1);
    expect(harness.streams).to.have.length(2);
  });

  it('rejects and releases a grant that has no token', async () => {
    const harness = await ClientHarness.connected();
    const waiting = rejectionOf(harness.client.acquire('r'));
    await harness.clock.settle();
    harness.stream.grantLast({ tokens: [] });
    expect(await waiting).to.include({ code: 'PROTOCOL' });
    await harness.clock.settle();
    expect(harness.stream.sent('release')).to.have.length(1);
  });
});
