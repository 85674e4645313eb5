import type { Client, NameHolder } from '@holdfast/client';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';
import { ChangeNotifier } from '../../../client/src/cli/actions/watch-command.js';

async function next<T>(states: AsyncGenerator<T, void, void>): Promise<T> {
  const { done, value } = await states.next();
  if (done === true) throw new Error('the watch is over');
  return value as T;
}

feature('watches', (deployment) => {
  let ada: Client;
  let ben: Client;

  beforeEach(async () => {
    ada = await deployment.connect({ name: 'ada' });
    ben = await deployment.connect({ name: 'ben' });
  });

  it('show the leader with its value, and that it has resigned', async () => {
    const leaders = ben.observe('watched/leader');
    expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
    await ada.campaign('watched/leader', { value: '10.0.0.7:80' }, async ({ token }) => {
      expect(await next(leaders)).to.deep.equal({ token, value: '10.0.0.7:80', clientName: 'ada' });
      const asked = await deployment.cli('leader', 'watched/leader');
      expect(asked.stdout).to.equal('10.0.0.7:80\n');
    });
    expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
    const nobody = await deployment.cli('leader', 'watched/leader');
    expect(nobody).to.include({ code: 75, stdout: '', stderr: 'holdfast: no leader for watched/leader\n' });
    await leaders.return();
  });

  it('wake the polling fallback of holdfast watch', async () => {
    const news = new ChangeNotifier({ after: () => ({ cancel: () => undefined }) });
    const over = new AbortController();
    const options = {
      servers: [deployment.address],
      access: {},
      namespace: undefined,
      connectTimeoutMs: 5_000,
      prefix: 'watched/n/',
    };
    const listening = news.listen(options, over.signal);
    const lease = await ada.acquire('watched/n/1');
    await news.within(Number.POSITIVE_INFINITY);
    await lease.release();
    await news.within(Number.POSITIVE_INFINITY);
    over.abort();
    await listening;
  });

  it('end on return(), or when the client closes', async () => {
    const watcher = await deployment.connect();
    const jobs = watcher.watch({ prefix: 'watched/jobs/' });
    const first = next(jobs);
    await using lease = await ada.acquire('watched/jobs/1');
    const holder = { token: lease.token, value: undefined, clientName: 'ada' };
    expect(await first).to.deep.equal({ name: 'watched/jobs/1', holder });
    const second = jobs.next();
    expect(await jobs.return()).to.include({ done: true });
    expect(await second).to.include({ done: true });
    const last = next(watcher.observe('watched/jobs/2'));
    expect(await last).to.equal(undefined);
    const never = next(watcher.watch({ prefix: 'none' })).catch((error: unknown) => error);
    await watcher.close();
    expect(await never).to.include({ code: 'CLIENT_CLOSED' });
  });

  it('show the readers and permits of every replica', async () => {
    for (const client of [ada, ben]) {
      await client.acquire('watched/joint', { mode: 'shared' });
      await client.acquire({ name: 'watched/joint', of: 3 });
    }
    for (const names of ['watched/joint', { prefix: 'watched/joi' }]) {
      const { holders = [], permits = [] } = await next(ada.watch(names));
      for (const all of [holders, permits])
        expect(all.map(({ clientName }) => clientName)).to.have.members(['ada', 'ben']);
    }
  });

  it('show that a killed leader has disconnected, and then its successor', async () => {
    const leaders = ada.observe('watched/killed');
    expect(await next(leaders)).to.equal(undefined);
    const onlooker = deployment.startCli('watch', 'watched/kill');
    const leader = deployment.startCli('run', 'watched/killed', '--ttl', '2s', '--value', 'one', '--', 'sleep', '60');
    expect(await next(leaders)).to.include({ value: 'one' });
    const term = ben.acquire('watched/killed', { value: 'two' });
    await onlooker.wrote('watched/killed is held by ');
    leader.signal('SIGKILL');
    await leader.ended;
    await onlooker.wrote('(one) has ended; free in ');
    onlooker.signal('SIGKILL');
    await onlooker.ended;
    const successor = (await next(leaders)) ?? (await next(leaders));
    expect(successor).to.deep.equal({ value: 'two', token: (await term).token, clientName: 'ben' });
  });
});
