import { expect } from 'chai';
import { ModelSentinelLink } from '#support/redlock/model-group.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { PrimaryWatch } from '../../../../../../../server/src/store/redlock/coordinator/group/primary-watch.js';

const T = 3_000;

function says(id: string, host: string, epoch: number, identity = `run-${host}`) {
  const master = { host, port: 6379, epoch: String(epoch), identity, ageMs: 60_000 };
  return { kind: 'replies' as const, id, before: master, address: { host, port: 6379 }, after: master };
}

/** Watches Sentinels that give these replies. One without replies is silent. */
async function watching(...replies: (ReturnType<typeof says> | undefined)[]) {
  const clock = new VirtualClock();
  const links = replies.map((_, at) => {
    const link = new ModelSentinelLink(`s${at + 1}`, { replies: () => replies[at] ?? says('', '', 0) }, clock);
    link.delayMs = () => replies[at] && 1;
    return link;
  });
  const watch = new PrimaryWatch(links, { clock, confirmedMs: T, clockRateDrift: 0 }, () => undefined);
  watch.start();
  await clock.advance(10);
  return { clock, links, replies, watch, host: (identity?: string) => watch.confirmations(identity)[0]?.primary.host };
}

describe('the watch of a group’s primary', () => {
  it('needs a majority of the listed Sentinels for one address and epoch', async () => {
    expect((await watching(says('1', 'a', 0), says('2', 'b', 1), says('3', 'b', 1))).host()).to.equal('b');
    expect((await watching(says('1', 'a', 0), undefined, undefined)).host()).to.equal(undefined);
    expect((await watching(says('1', 'a', 0), says('2', 'a', 2), says('3', 'b', 2))).host()).to.equal(undefined);
    expect((await watching(says('1', 'a', 0), says('2', 'a', 0), undefined, undefined)).host()).to.equal(undefined);
  });

  it('counts a Sentinel that is listed twice once', async () => {
    const { host, watch } = await watching(says('1', 'a', 0), says('1', 'a', 0), undefined);
    expect(host()).to.equal(undefined);
    expect(watch.statuses()).to.equal(
      's1 names a:6379 in epoch 0, s2 is the same Sentinel as s1, s3 has not answered yet',
    );
  });

  it('confirms a process only if the Sentinels know no other at its address', async () => {
    const { host } = await watching(says('1', 'a', 0, 'old'), says('2', 'a', 0, ''), undefined);
    expect([host('old'), host('new')]).to.deep.equal(['a', undefined]);
  });

  it('takes the new address from a Sentinel that still leads the failover', async () => {
    const leader = { ...says('1', 'a', 1), address: { host: 'b', port: 6379 } };
    expect((await watching(leader, says('2', 'b', 1), undefined)).host('run-b')).to.equal('b');
  });

  it('does not take a leader’s age for that of the new primary', async () => {
    const leader = { ...says('1', 'a', 1), address: { host: 'b', port: 6379 } };
    const { clock, watch } = await watching(leader, says('2', 'b', 1), undefined);
    const startMs = clock.nowMs();
    await clock.advance(2 * T);
    expect(watch.confirmations()[0]?.sinceMs).to.be.closeTo(startMs, 10);
  });

  it('ignores replies between which the epoch changed', async () => {
    const torn = (id: string) => ({ ...says(id, 'a', 0), after: says(id, 'b', 1).after });
    expect((await watching(torn('1'), torn('2'), undefined)).host()).to.equal(undefined);
  });

  it('counts a confirmation from the oldest question of its majority', async () => {
    const { clock, host, links, replies } = await watching(says('1', 'a', 0), says('2', 'a', 0), undefined);
    // The question at 500 ms is answered at 2.5 s, and none after it.
    const delays = [1_000, 1_000];
    (links[1] as ModelSentinelLink).delayMs = () => delays.shift();
    await clock.advance(500 + T - 20);
    expect(host()).to.equal('a');
    await clock.advance(20);
    expect(host()).to.equal(undefined);
    replies[2] = says('3', 'a', 0);
    await clock.advance(T);
    expect(host(), 'a silent Sentinel is asked again').to.equal('a');
  });
});
