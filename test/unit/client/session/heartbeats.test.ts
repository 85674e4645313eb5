import { expect } from 'chai';
import { ClientHarness } from '#support/client/harness.js';
import { leaseIdOf } from '#support/client/scripted-stream.js';

/** The hash as the protocol defines it, from whole lease ids. */
function hashOf(...requests: readonly number[]): bigint {
  return requests
    .map((request) => BigInt(`0x${leaseIdOf(request).replaceAll('-', '').slice(16)}`))
    .reduce((all, one) => all ^ one, 0n);
}

describe('client: heartbeats', () => {
  it('follow the latest interval from the server', async () => {
    const harness = await ClientHarness.connected();
    await harness.heartbeat(3_000);
    expect(harness.stream.sent('heartbeat')).to.have.length(3);
    await harness.hold('r', { ttlMs: 1_200 }, { heartbeatIntervalMs: 200, durationMs: 30_000 });
    await harness.clock.advance(200);
    expect(harness.stream.sent('heartbeat')).to.have.length(4);
    const { id } = harness.stream.last('heartbeat');
    harness.stream.say(id, { $case: 'extended', value: { anchor: 0n, groups: [], heartbeatIntervalMs: 2_500 } });
    await harness.clock.advance(2_499);
    expect(harness.stream.sent('heartbeat')).to.have.length(4);
    await harness.clock.advance(1);
    expect(harness.stream.sent('heartbeat')).to.have.length(5);
  });

  it('report the count and hash of held leases and the last push seen', async () => {
    const harness = await ClientHarness.connected();
    const { id: a } = await harness.hold('a');
    const { id: b } = await harness.hold('b');
    const { id: c, lease } = await harness.hold('c');
    await harness.clock.advance(1_000);
    expect(harness.stream.last('heartbeat').value).to.deep.equal({
      pushSeen: 3n,
      heldCount: 3,
      heldHash: hashOf(a, b, c),
    });
    harness.stream.extendAtHeartbeat(30_000, a, b, c);
    void lease.release();
    harness.stream.lose(a);
    await harness.clock.advance(1_000);
    expect(harness.stream.last('heartbeat').value).to.deep.equal({ pushSeen: 4n, heldCount: 1, heldHash: hashOf(b) });
    expect(harness.stream.last('release').id).to.be.lessThan(harness.stream.last('heartbeat').id);
  });

  it('count a lost lease until it is released', async () => {
    const harness = await ClientHarness.connected({ abortMarginMs: 5_000 });
    const { id, lease } = await harness.hold('r', { ttlMs: 10_000 });
    await harness.heartbeat(6_000);
    expect(lease.state).to.equal('lost');
    expect(harness.stream.last('heartbeat').value).to.deep.include({ heldCount: 1, heldHash: hashOf(id) });
    await harness.heartbeat(5_000);
    expect(harness.stream.last('heartbeat').value).to.deep.include({ heldCount: 0, heldHash: 0n });
  });

  it('are followed by the list of what was held at the time, when the server asks', async () => {
    const harness = await ClientHarness.connected();
    const { id: kept } = await harness.hold('kept');
    const { lease, id: released } = await harness.hold('released');
    await harness.clock.advance(1_000);
    const heartbeat = harness.stream.last('heartbeat');
    void lease.release();
    await harness.hold('later');
    harness.stream.say(heartbeat.id, { $case: 'heldListRequested', value: {} });
    await harness.clock.settle();
    expect(harness.stream.sent('heldList').map(({ value }) => value)).to.deep.equal([
      { heartbeatId: BigInt(heartbeat.id), requestIds: [BigInt(kept), BigInt(released)], last: true },
    ]);
  });

  it('are followed by an empty list when nothing was held', async () => {
    const harness = await ClientHarness.connected();
    await harness.clock.advance(1_000);
    const { id } = harness.stream.last('heartbeat');
    harness.stream.say(id, { $case: 'heldListRequested', value: {} });
    await harness.clock.settle();
    expect(harness.stream.last('heldList').value).to.deep.equal({
      heartbeatId: BigInt(id),
      requestIds: [],
      last: true,
    });
  });

  it('split a long held list across frames', async () => {
    const harness = await ClientHarness.connected({}, 1, { maxMessageBytes: 16_384 });
    const pending = Array.from({ length: 2_000 }, (_, index) => harness.client.acquire(`r${index}`));
    await harness.clock.settle();
    const requests = harness.stream.sent('acquire').map(({ id }) => id);
    for (const id of requests) harness.stream.grant(id);
    await Promise.all(pending);
    await harness.clock.advance(1_000);
    const { id, value } = harness.stream.last('heartbeat');
    expect(value).to.deep.include({ heldCount: 2_000, heldHash: hashOf(...requests) });
    harness.stream.say(id, { $case: 'heldListRequested', value: {} });
    await harness.clock.settle();
    const lists = harness.stream.sent('heldList').map((sent) => sent.value);
    expect(lists.flatMap(({ requestIds }) => requestIds)).to.deep.equal(requests.map(BigInt));
    expect(lists.map(({ last }) => last)).to.deep.equal([false, true]);
  });

  it('make a holder try another server after two go unanswered, while it keeps its stream', async () => {
    const harness = await ClientHarness.connected({}, 2);
    await harness.hold('r');
    await harness.clock.advance(2_999);
    expect(harness.streams).to.have.length(1);
    await harness.clock.advance(1);
    expect(harness.streams.map(({ ended, target }) => [target, ended])).to.deep.equal([
      [0, false],
      [1, false],
    ]);
  });

  it('drop the stream after three go unanswered', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r');
    await harness.clock.advance(3_999);
    expect(harness.streams[0]?.ended).to.equal(false);
    await harness.clock.advance(1);
    expect(harness.streams[0]?.ended).to.equal(true);
    expect(harness.states.at(-1)).to.equal('reconnecting');
    const { stream } = harness;
    stream.ready();
    stream.opened();
    await harness.clock.settle();
    expect(stream.last('resume').value.entries[0]?.requestId).to.equal(BigInt(id));
    expect(lease.state).to.equal('held');
  });

  it('suit the leases from `Opened` on, so that a server that freezes before `Resumed` is left in time', async () => {
    const harness = await ClientHarness.connected({}, 3);
    const { lease } = await harness.hold('r', { ttlMs: 3_000 }, { heartbeatIntervalMs: 500 });
    harness.stream.close();
    await harness.clock.advance(10);
    harness.stream.ready();
    harness.stream.opened({ heartbeatIntervalMs: 5_000 });
    await harness.clock.advance(1_500);
    expect([harness.stream.target, lease.state]).to.deep.equal([2, 'held']);
  });

  it('do not take a stall of this process for a silent server', async () => {
    const harness = await ClientHarness.connected();
    await harness.hold('r', { ttlMs: 60_000 });
    harness.clock.stall(20_000);
    await harness.clock.advance(0);
    expect(harness.stream.ended).to.equal(false);
  });

  it('keep the stream if any is answered', async () => {
    const harness = await ClientHarness.connected();
    await harness.heartbeat(30_000);
    expect(harness.streams).to.have.length(1);
  });
});

describe('client: a move away from a silent server that then answers', () => {
  async function moving() {
    const harness = await ClientHarness.connected({}, 2);
    const { id } = await harness.hold('r');
    const old = harness.stream;
    await harness.clock.advance(3_000);
    return { harness, old, next: harness.stream, answer: () => old.extendAtHeartbeat(30_000, id) };
  }

  it('is cancelled, and the other server is still the next to try', async () => {
    const { answer, harness, next, old } = await moving();
    answer();
    expect([old.ended, next.ended]).to.deep.equal([false, true]);
    old.close();
    await harness.clock.advance(10);
    expect(harness.streams.map(({ target }) => target)).to.deep.equal([0, 1, 1]);
  });

  for (const [serverId, resumes, title] of [
    ['other', 0, 'is cancelled if `Open` has reached another server'],
    ['s', 1, 'is finished if `Open` has replaced the old stream at its server'],
  ] as const) {
    it(title, async () => {
      const { answer, harness, next, old } = await moving();
      next.ready();
      answer();
      next.opened({ serverId });
      await harness.clock.settle();
      expect([next.sent('resume').length, old.ended, next.ended]).to.deep.equal([resumes, resumes > 0, resumes === 0]);
    });
  }

  it('is not retried, whether its attempt fails before or after the answer', async () => {
    for (const failsFirst of [true, false]) {
      const { answer, harness, next } = await moving();
      next.ready();
      if (failsFirst) next.close();
      answer();
      if (!failsFirst) next.close();
      await harness.clock.advance(1_000);
      expect(harness.streams).to.have.length(2);
    }
  });

  it('is finished if the session must also move for another reason', async () => {
    for (const closesFirst of [true, false]) {
      const { answer, next, old } = await moving();
      next.ready();
      if (closesFirst) old.closing();
      answer();
      if (!closesFirst) old.closing();
      next.opened({ serverId: 'other' });
      expect([old.ended, next.ended]).to.deep.equal([true, false]);
    }
  });
});

describe('client: an overdue request', () => {
  const connected = () => ClientHarness.connected({}, 2, { heartbeatIntervalMs: 5_000 });

  it('causes a heartbeat, and a move to another server if that stays unanswered too', async () => {
    const harness = await connected();
    const pending = harness.client.tryAcquire('r');
    await harness.clock.advance(1_000);
    expect(harness.stream.sent('heartbeat')).to.have.length(1);
    await harness.clock.advance(1_499);
    expect(harness.streams).to.have.length(1);
    await harness.clock.advance(1);
    expect(harness.streams.map(({ ended, target }) => [target, ended])).to.deep.equal([
      [0, false],
      [1, false],
    ]);
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    const { id, value } = harness.stream.last('resume');
    harness.stream.grant(Number(value.entries[0]?.requestId), { anchor: id });
    expect(await pending).to.include({ state: 'held' });
  });

  it('causes another move if the server answers late and then falls silent again', async () => {
    const harness = await connected();
    void harness.client.acquire('r').catch(() => undefined);
    await harness.clock.advance(2_500);
    harness.streams[0]?.extendAtHeartbeat(0);
    await harness.clock.advance(2_500);
    expect(harness.streams.map(({ ended }) => ended)).to.deep.equal([false, true, false]);
  });

  it('stays at a server that answers the heartbeats', async () => {
    const harness = await connected();
    void harness.client.acquire('r').catch(() => undefined);
    await harness.heartbeat(20_000);
    expect(harness.streams).to.have.length(1);
  });

  it('is not one that waits in a queue, until its wait is over', async () => {
    const harness = await connected();
    void harness.client.acquire('r', { waitMs: 3_500 }).catch(() => undefined);
    await harness.clock.settle();
    harness.stream.queue(harness.stream.last('acquire').id, 1);
    await harness.clock.advance(3_499);
    expect(harness.stream.sent('heartbeat')).to.have.length(0);
    await harness.clock.advance(2_001);
    expect(harness.streams).to.have.length(2);
  });
});
