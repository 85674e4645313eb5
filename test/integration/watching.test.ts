import { type Client, connect, type NameHolder } from '@holdfast/client';
import { expect } from 'chai';
import { News } from '../../client/src/cli/news.js';
import { runHoldfast, startHoldfast } from '../support/holdfast-command.js';
import { type ServerProcess, startServer } from '../support/server-process.js';
import { type Servers, TWO_SERVERS } from '../support/two-servers.js';

/** What the next step of a watch tells. */
async function next<T>(states: AsyncGenerator<T, void, void>): Promise<T> {
  const { done, value } = await states.next();
  if (done === true) throw new Error('the watch is over');
  return value as T;
}

describe('watching', function () {
  this.timeout(30_000);
  let server: ServerProcess;
  let ada: Client;
  let ben: Client;

  before(async () => {
    server = await startServer();
    [ada, ben] = await Promise.all([
      connect(server.address, { name: 'ada' }),
      connect(server.address, { name: 'ben' }),
    ]);
  });

  after(async () => {
    await Promise.all([ada.close(), ben.close()]);
    await server.stop();
  });

  it('a leader tells where it is, and who comes next', async () => {
    const leaders = ben.observe('scheduler');
    expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
    const terms = ada.campaign('scheduler', { value: '10.0.0.7:80' });
    const term = await next(terms);
    const leader = await next(leaders);
    expect(leader).to.deep.equal({ token: term.token, value: '10.0.0.7:80', clientName: 'ada' });
    const asked = await runHoldfast(['leader', 'scheduler'], { server: server.address });
    expect(asked.stdout).to.equal('10.0.0.7:80\n');
    await term.release();
    expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
    const nobody = await runHoldfast(['leader', 'scheduler'], { server: server.address });
    expect(nobody).to.include({ code: 75, stdout: '', stderr: 'holdfast: nobody has scheduler\n' });
    await terms.return();
    await leaders.return();
  });

  it('has holdfast watch look at once, and not only once in a while', async () => {
    const news = new News({ after: () => ({ cancel: () => undefined }) });
    const over = new AbortController();
    const options = {
      servers: [server.address],
      access: {},
      namespace: undefined,
      connectTimeoutMs: 5_000,
      prefix: 'n/',
    };
    const listening = news.listen(options, over.signal);
    const lease = await ada.acquire('n/1');
    await news.within(Number.POSITIVE_INFINITY);
    await lease.release();
    await news.within(Number.POSITIVE_INFINITY);
    over.abort();
    await listening;
  });

  it('ends with its client, or when it is left', async () => {
    const watcher = await connect(server.address);
    const jobs = watcher.watch({ prefix: 'jobs/' });
    const first = next(jobs);
    await using lease = await ada.acquire('jobs/1');
    const holder = { token: lease.token, value: undefined, clientName: 'ada' };
    expect(await first).to.deep.equal({ name: 'jobs/1', holder });
    const second = jobs.next();
    expect(await jobs.return()).to.include({ done: true });
    expect(await second).to.include({ done: true });
    const last = next(watcher.observe('jobs/2'));
    expect(await last).to.equal(undefined);
    const never = next(watcher.watch({ prefix: 'none' })).catch((error: unknown) => error);
    await watcher.close();
    expect(await never).to.include({ code: 'CLIENT_CLOSED' });
  });
});

for (const [store, start] of Object.entries(TWO_SERVERS)) {
  describe(`watching from another server on ${store}`, function () {
    this.timeout(60_000);
    let servers: Servers;
    before(async () => {
      servers = await start();
    });
    after(() => servers.stop());

    it('shows who leads after a leader was killed, and goes on when its own server is', async () => {
      const [first = '', second = ''] = servers.addresses;
      const watcher = await connect([second, first]);
      const leaders = watcher.observe('scheduler');
      expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
      const onlooker = startHoldfast(['watch', 'sched'], { server: second });
      const leader = startHoldfast(['run', 'scheduler', '--ttl', '2s', '--value', 'one', '--', 'sleep', '60'], {
        server: first,
      });
      const one = await next(leaders);
      expect(one).to.include({ value: 'one' });
      const client = await connect(first, { name: 'two' });
      const terms = client.campaign('scheduler', { value: 'two' });
      const term = next(terms);
      await onlooker.wrote('scheduler is held by ');
      leader.signal('SIGKILL');
      await leader.ended;
      await onlooker.wrote('(one) has ended; free in ');
      onlooker.signal('SIGKILL');
      await onlooker.ended;
      let two = await next<NameHolder | undefined>(leaders);
      two ??= await next<NameHolder | undefined>(leaders);
      expect(two).to.deep.equal({ value: 'two', token: (await term).token, clientName: 'two' });
      await servers.server(2).kill();
      await (await term).release();
      expect(await next<NameHolder | undefined>(leaders)).to.equal(undefined);
      await Promise.all([client.close(), watcher.close()]);
    });
  });
}
