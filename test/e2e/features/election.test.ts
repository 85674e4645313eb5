import { EventEmitter, once } from 'node:events';
import type { CampaignOptions, Client, Lease } from '@holdfast/client';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';

feature('leader election', (deployment) => {
  let ada: Client;
  let ben: Client;

  beforeEach(async () => {
    ada = await deployment.connect({ name: 'ada' });
    ben = await deployment.connect({ name: 'ben' });
  });

  /** Stands for election, and leads until `resign` is called. */
  function stand(client: Client, name: string, options: CampaignOptions = {}) {
    const events = new EventEmitter();
    const [elected, resigned] = [once(events, 'term').then(([term]) => term as Lease), once(events, 'resign')];
    const ended = client.campaign(name, options, async (term) => {
      events.emit('term', term);
      await resigned;
    });
    const resign = (): Promise<unknown> => {
      events.emit('resign');
      return ended;
    };
    return { elected, resign };
  }

  it('has one leader at a time, in order of arrival at a replica, with increasing tokens', async () => {
    ada = await deployment.connect({}, deployment.replica(0).address);
    ben = await deployment.connect({}, deployment.replica(0).address);
    const adas = stand(ada, 'election/turns');
    const first = await adas.elected;
    const { token } = first;
    const bens = stand(ben, 'election/turns');
    expect(await ben.tryAcquire('election/turns')).to.equal(undefined);
    // Ada asks for another term: Ben has waited for longer.
    const again = stand(ada, 'election/turns');
    await adas.resign();
    const second = await bens.elected;
    expect(first.state).to.equal('released');
    expect(second.token > token).to.equal(true);
    await bens.resign();
    const third = await again.elected;
    expect(third.token > token).to.equal(true);
    await again.resign();
    expect(third.state).to.equal('released');
    await using free = (await ada.tryAcquire('election/turns')) ?? expect.fail('still taken');
    expect(free.state).to.equal('held');
  });

  it('aborts the term with the campaign, and holds the lease until the function returns', async () => {
    const stop = new AbortController();
    const leader = stand(ada, 'election/stopped', { signal: stop.signal });
    const term = await leader.elected;
    stop.abort(new Error('shutting down'));
    expect(term.signal.reason).to.equal(stop.signal.reason);
    expect(await ben.tryAcquire('election/stopped')).to.equal(undefined);
    term.assertHeld();
    const successor = stand(ben, 'election/stopped');
    await leader.resign();
    expect([term.state, (await successor.elected).state]).to.deep.equal(['released', 'held']);
    await successor.resign();
  });

  it('aborts the term however it ends', async () => {
    for (const ending of ['release', 'return', 'close'] as const) {
      const { elected, resign } = stand(ada, `election/${ending}`);
      const term = await elected;
      const aborted = once(term.signal, 'abort');
      const ended = ending === 'release' ? term.release() : ending === 'close' ? ada.close() : resign();
      await aborted;
      expect(term.signal.reason, ending).to.include({ code: 'LEASE_LOST' });
      await Promise.all([ended, resign()]);
    }
  });

  it('withdraws a waiting candidate whose signal aborts', async () => {
    const leader = await ada.acquire('election/withdrawn');
    const giveUp = new AbortController();
    const waiting = ben.campaign('election/withdrawn', { signal: giveUp.signal }, () => 'elected');
    expect(await ben.tryAcquire('election/withdrawn')).to.equal(undefined);
    giveUp.abort();
    expect(await waiting).to.equal(undefined);
    await leader.release();
    expect((await ada.acquire('election/withdrawn', { waitMs: 10_000 })).state).to.equal('held');
  });
});
