import { expect } from 'chai';
import { ClientHarness } from '#support/client/harness.js';
import { readFailure } from '../../../../client/src/transport/failure-details.js';
import { wireStatus } from '../../../../server/src/rpc/failure-status.js';

describe('client: draining', () => {
  it('resumes on another server before it leaves the old one', async () => {
    const harness = await ClientHarness.connected({}, 2);
    const { lease, id } = await harness.hold('r');
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 10_000 } });
    expect(harness.client.state).to.equal('draining');
    expect(harness.stream.target).to.equal(1);
    expect(old?.ended).to.equal(false);
    await harness.clock.advance(1_000);
    expect(old?.sent('heartbeat'), 'the old one still carries the lease').to.have.length(1);
    harness.stream.ready();
    harness.stream.opened();
    expect(old?.ended).to.equal(true);
    await harness.clock.settle();
    expect(harness.stream.last('resume').value.entries[0]?.requestId).to.equal(BigInt(id));
    harness.stream.resumed({ request: id, outcome: 1, durationMs: 30_000 });
    expect(harness.client.state).to.equal('connected');
    expect(lease.state).to.equal('held');
  });

  it('leaves when no other server can be reached, so that its successor can start', async () => {
    const harness = await ClientHarness.connected({}, 3);
    await harness.clock.advance(2_500);
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
    harness.stream.close();
    expect(old?.ended).to.equal(false);
    await harness.clock.advance(10);
    harness.stream.close();
    expect(old?.ended).to.equal(true);
    expect(harness.client.state).to.equal('reconnecting');
    await harness.clock.advance(100);
    expect(harness.streams.slice(1).map(({ target }) => target)).to.deep.equal([1, 2, 0]);
  });

  for (const targets of [1, 2, 9]) {
    it(`keeps its stream while attempts to move time out, with ${targets} targets`, async () => {
      const harness = await ClientHarness.connected({}, targets);
      const [old] = harness.streams;
      old?.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
      for (let second = 0; second < 20; second += 1) {
        await harness.clock.advance(1_000);
        old?.say(0, { $case: 'extended', value: { anchor: 0n, groups: [], heartbeatIntervalMs: 0 } });
      }
      expect(harness.streams.length).to.be.greaterThan(4);
      expect(old?.ended).to.equal(false);
    });
  }

  it('keeps its stream while one server is slow and another refuses', async () => {
    const harness = await ClientHarness.connected({ maxBackoffMs: 100 }, 3);
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
    for (let round = 0; round < 3; round += 1) {
      await harness.clock.advance(3_200);
      expect(harness.stream.target).to.equal(2);
      harness.stream.close();
      old?.say(0, { $case: 'extended', value: { anchor: 0n, groups: [], heartbeatIntervalMs: 0 } });
    }
    expect(old?.ended).to.equal(false);
  });

  it('leaves within seconds if other servers refuse slowly', async () => {
    const harness = await ClientHarness.connected({}, 9);
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
    for (const isEnded of [false, true]) {
      await harness.clock.advance(2_000);
      harness.stream.close();
      expect(old?.ended).to.equal(isEnded);
    }
  });

  it('reconnects on GOAWAY before the connection closes', async () => {
    for (const targetCount of [1, 2]) {
      const harness = await ClientHarness.connected({}, targetCount);
      const { lease, id } = await harness.hold('r');
      const [old] = harness.streams;
      old?.closing();
      expect(harness.stream.target).to.equal(targetCount - 1);
      expect(old?.ended).to.equal(false);
      harness.stream.ready();
      old?.closing();
      harness.stream.opened();
      expect(old?.ended).to.equal(true);
      await harness.clock.settle();
      harness.stream.resumed({ request: id, outcome: 1, durationMs: 30_000 });
      expect(harness.streams).to.have.length(2);
      expect(harness.states).to.deep.equal(['connected']);
      expect(lease.state).to.equal('held');
    }
  });

  it('moves after a GOAWAY that precedes the first answer, and pauses if the next stream gets one too', async () => {
    const harness = await ClientHarness.connected();
    harness.stream.closing();
    for (const pauseMs of [0, 500, 1_500]) {
      const { stream } = harness;
      stream.ready();
      stream.closing();
      stream.opened();
      if (pauseMs > 0) await harness.clock.advance(pauseMs - 1);
      expect(harness.stream).to.equal(stream);
      await harness.clock.advance(2);
      expect(harness.stream).not.to.equal(stream);
      expect(stream.ended).to.equal(false);
    }
  });

  it('keeps its stream after a GOAWAY while no new one works', async () => {
    const harness = await ClientHarness.connected();
    const [old] = harness.streams;
    old?.closing();
    harness.stream.close({ message: 'ECONNREFUSED' });
    await harness.clock.advance(100);
    expect(harness.streams).to.have.length(3);
    expect(old?.ended).to.equal(false);
  });

  it('with preferFirst, tries the targets in order and keeps its stream meanwhile', async () => {
    const harness = await ClientHarness.connected({ preferFirst: true, maxBackoffMs: 100 }, 3);
    const dismiss = async (stream = harness.stream) => {
      await harness.clock.advance(100);
      stream.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
    };
    const accept = () => {
      harness.stream.ready();
      harness.stream.opened();
      return harness.stream;
    };
    await dismiss();
    expect(accept().target).to.equal(0);

    const old = harness.stream;
    await dismiss();
    for (const stepMs of [1_000, 1_000, 1_100]) {
      await harness.clock.advance(stepMs);
      old.extendAtHeartbeat(30_000);
    }
    harness.stream.close();
    await harness.clock.advance(100);
    expect(old.ended).to.equal(false);
    expect(accept().target).to.equal(2);

    await dismiss();
    expect(accept().target).to.equal(0);
    harness.stream.say(0, { $case: 'draining', value: { remainingMs: 30_000 } });
    expect(accept().target).to.equal(1);
    expect(harness.states).not.to.include('reconnecting');
  });

  it('returns to the drained target after its stream has ended', async () => {
    const harness = await ClientHarness.connected({}, 2);
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 10_000 } });
    harness.stream.close();
    old?.close();
    for (let failures = 0; failures < 2; failures += 1) {
      await harness.clock.advance(500);
      harness.stream.close();
    }
    expect(harness.streams.slice(1).map(({ target }) => target)).to.deep.equal([1, 0, 1]);
  });

  it('leaves as soon as no other server is found behind its only target, and comes back when one is', async () => {
    const harness = await ClientHarness.connected();
    const [old] = harness.streams;
    old?.say(0, { $case: 'draining', value: { remainingMs: 10_000 } });
    expect(harness.streams).to.have.length(2);
    expect(old?.ended).to.equal(false);
    harness.stream.close({ message: 'ECONNREFUSED' });
    expect(old?.ended).to.equal(true);
    expect(harness.client.state).to.equal('reconnecting');
    await harness.clock.advance(50);
    expect(harness.streams).to.have.length(3);
    harness.stream.close({ failure: readFailure(wireStatus({ reason: 'DRAINING', message: 'no' })) });
    await harness.clock.advance(1_000);
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    expect(harness.client.state).to.equal('connected');
  });
});
