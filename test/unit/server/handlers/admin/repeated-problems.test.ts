import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig } from '#support/core-rig.js';
import type { SessionId } from '../../../../../server/src/core/names.js';

type Three<T> = [T, T, T];
const SHORT = { ttlMs: 2_000, waitMs: 10_000 };

describe('the diagnosis of repeated problems on three replicas', () => {
  let rigs: Three<CoreRig>;
  let admins: Three<AdminRig>;
  const pass = (ms: number): Promise<void> => rigs[0].clock.advance(ms);
  const reuse = (rig: CoreRig, clientName: string, key = 'pay-1'): void =>
    rig.core.recent.reusedKey({ namespace: 'shop', key, clientName });

  async function findings(): Promise<string> {
    const { symptoms } = await admins[0].call(admins[0].handlers.diagnose, {});
    return symptoms.map(({ finding, subject }) => `${subject}: ${finding}`).join('\n');
  }

  beforeEach(async () => {
    rigs = CoreRig.several(3) as Three<CoreRig>;
    admins = rigs.map((rig) => new AdminRig(rig)) as Three<AdminRig>;
    for (const [index, { replicas }] of admins.entries()) replicas.join({ name: `host-${index}`, version: '1' });
    await pass(20_000);
  });

  it('names a lock that three holders lose in turn, although each loses other locks with it', async () => {
    for (const [index, rig] of rigs.entries()) {
      expect(await findings()).to.equal('');
      const client = await rig.client(`worker-${index}`);
      client.acquire('report', SHORT);
      client.acquire(`part/${index}`, SHORT);
      await pass(3_000);
    }
    expect(await findings()).to.match(
      /^lock "report": was lost by its holders 3 times in 10 min, the last \d s ago by "worker-2" \(expired\)$/,
    );
    await pass(600_000);
    expect(await findings()).to.equal('');
  });

  it('names only the client if nobody else loses its lock', async () => {
    for (const rig of rigs) {
      (await rig.client('worker')).acquire('report', SHORT);
      await pass(3_000);
    }
    expect(await findings()).to.match(/^client "worker": lost leases 3 times.*$/);
  });

  it('counts the readers that one outage takes at several servers once', async () => {
    for (const [index, rig] of rigs.entries()) {
      (await rig.client(`reader-${index}`)).acquire('catalog', { ...SHORT, isShared: true });
      await pass(500);
    }
    await pass(3_000);
    expect(rigs.flatMap(({ telemetry }) => telemetry.ends)).to.deep.equal(['expired', 'expired', 'expired']);
    expect(await findings()).to.equal('');
  });

  it('adds up the reused keys of a client over the servers and its processes', async () => {
    reuse(rigs[0], 'cron/101');
    reuse(rigs[1], 'cron/102');
    reuse(rigs[1], 'web');
    expect(await findings()).to.equal('');
    await pass(1_000);
    reuse(rigs[2], 'cron/103', 'pay-"2"');
    expect(await findings()).to.equal(
      'client "cron": reused idempotency keys with a changed fingerprint 3 times in 10 min, ' +
        'the last 0 s ago: "pay-\\"2\\"" in namespace "shop"',
    );
    await pass(660_000);
    expect(await findings()).to.equal('');
  });

  const breakStream = (rig: CoreRig, name: string, lastedMs = 60_000): void =>
    rig.core.recent.streamBroke({ id: name as SessionId, clientName: name.replace(/#.*/, '') }, lastedMs);

  it('adds up the broken streams of a session over the servers', async () => {
    for (const rig of rigs) breakStream(rig, 'web');
    expect(await findings()).to.equal('');
    breakStream(rigs[0], 'web');
    expect(await findings()).to.equal(
      'client "web": keeps reconnecting: its stream broke 4 times in 10 min, the last 0 s ago, after it had been open for 60 s',
    );
    await pass(660_000);
    expect(await findings()).to.equal('');
  });

  it('ignores the streams of a deploy, and those that waited for a stalled server', async () => {
    for (let index = 0; index < 20; index += 1) {
      breakStream(rigs[0], `web#${index}`);
      breakStream(rigs[0], 'impatient', 5);
    }
    expect(await findings()).to.equal('');
  });

  it('notices a proxy that cuts more clients than a server remembers', async () => {
    for (let round = 0; round < 4; round += 1) {
      for (let index = 0; index < 1_000; index += 1) breakStream(rigs[1], `web-${index}`);
      await pass(60_000);
    }
    expect(rigs[1].core.recent.brokenStreams()).to.have.length(100);
    expect((await findings()).match(/keeps reconnecting/g)).to.have.length(5);
  });

  it('remembers a bounded number of clients, and names the five worst', async () => {
    for (let index = 0; index < 3_000; index += 1) reuse(rigs[1], `client-${Math.floor(index / 3)}`);
    expect(rigs[1].core.recent.reusedKeys()).to.have.length(100);
    expect((await findings()).split('\n')).to.have.length(5);
  });
});
