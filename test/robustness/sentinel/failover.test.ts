/** Unplanned failovers of a real group, which `make test-sentinel` runs. Most of their time is spent waiting. */
import { type Client, connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { Deployment, type ServerConfig } from '#support/deployment.js';
import { freePort } from '#support/free-port.js';
import type { RedisServer } from '#support/redis-server.js';
import type { ServerProcess } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

/** A lease itself throws when its token is read after a loss. */
type Held = Pick<Lease, 'signal' | 'token'>;

const WITHIN_MS = 90_000;

describe('a Redis group under faults', () => {
  let deployment: Deployment;
  const clients: Client[] = [];
  afterEach(async function () {
    const lines = deployment.servers.flatMap(({ logs }) => logs.map((line) => `${JSON.stringify(line)}\n`));
    if (this.currentTest?.state === 'failed') process.stderr.write(`${this.currentTest.err}\n${lines.join('')}`);
    await Promise.all(clients.splice(0).map((client) => client.close()));
    await deployment.stop();
  });

  async function deploy(ttl: string, servers: number): Promise<void> {
    const group = { downAfterMs: 2_000, isRelayed: true, isHurried: true };
    const args = ['--max-ttl', ttl, '--default-ttl', ttl, '--redis-window', '1s'];
    deployment = await new Deployment({ store: 'redis', group, servers, args }).start();
  }

  /** Takes a lock with a new client, however long that is refused. */
  async function take({ address }: { readonly address: string | readonly string[] }, name: string): Promise<Held> {
    const client = await connect(address);
    clients.push(client);
    const attempt = () => client.tryAcquire(name).catch(() => undefined);
    const { signal, token } = await eventually(WITHIN_MS, `a grant of ${name}`, attempt);
    return { signal, token };
  }

  /** Takes the lock of `held`, and checks that `held` had ended by then. */
  async function succeed(held: Held, server: ServerProcess, name: string): Promise<void> {
    const { token } = await take(server, name);
    expect(held.signal.aborted, `the first holder of ${name} has stopped`).to.equal(true);
    expect(token > held.token).to.equal(true);
  }

  async function replicated({ client }: RedisServer): Promise<void> {
    await client.set('marker', '1');
    expect(await client.wait(2, WITHIN_MS)).to.equal(2);
  }

  /** Returns the links of a server that reaches the Sentinels through relays. */
  async function relayed(): Promise<ServerConfig & { readonly relays: readonly TcpProxy[] }> {
    const start = async ({ port }: RedisServer) => deployment.own(await TcpProxy.start(`127.0.0.1:${port}`));
    const relays = await Promise.all(deployment.group.sentinels.map(start));
    return { relays, urls: relays.map(({ address }) => address) };
  }

  it('keeps a lease when the primary is killed, and resumes it at a server that starts during the pause', async () => {
    await deploy('50s', 1);
    const [first, address] = [deployment.server(1), `127.0.0.1:${await freePort()}`];
    const held = await take({ address: [first.address, address] }, 'held');
    const old = await deployment.group.primary();
    await replicated(old);
    await old.kill();
    await deployment.group.primary(old);
    const late = await deployment.launch({ args: ['--listen', address] });
    await first.kill();
    await late.logged(({ event, resumed }) => event === 'session_opened' && resumed === true);
    expect(late.logs.map(({ event }) => event)).to.not.include('granting');
    expect((await take(late, 'free')).token > held.token).to.equal(true);
    expect(held.signal.reason).to.equal(undefined);
    expect(await clients.at(-1)?.tryAcquire('held')).to.equal(undefined);
  });

  for (const how of ['closed connections', 'dropped packets'] as const) {
    it(`has one holder when a server stays with the old primary, after ${how}`, async () => {
      await deploy('8s', 1);
      const { relays, ...config } = await relayed();
      const cutOff = await deployment.addServer(config);
      const part = (relay: TcpProxy): void => {
        if (how === 'closed connections') relay.cut(true);
        else for (const direction of ['up', 'down'] as const) relay.treat(direction, { kind: 'hold' });
      };
      const early = await take(cutOff, 'replicated');
      const old = await deployment.group.primary();
      await replicated(old);
      part(deployment.group.relaysOf(old).peers);
      const late = await take(cutOff, 'unreplicated');
      relays.forEach(part);
      await deployment.group.primary(old);
      const other = deployment.server(1);
      await Promise.all([succeed(early, other, 'replicated'), succeed(late, other, 'unreplicated')]);
      expect(await old.client.info('replication')).to.include('role:master');
    });
  }

  it('has one holder when the Sentinels return to a primary that was never demoted', async () => {
    await deploy('8s', 1);
    const { group } = deployment;
    const old = await group.primary();
    const { servers, peers } = group.relaysOf(old);
    for (const relay of [servers, peers]) relay.cut(true);
    await group.primary(old);
    const held = await take(deployment.server(1), 'held');
    await Promise.all(group.redises.filter((redis) => redis !== old).map((redis) => redis.kill()));
    // Sentinels demote a primary that returns, unless the current one is down.
    await eventually(WITHIN_MS, 'the Sentinels to miss the primary', async () => {
      const infos = await Promise.all(group.sentinels.map(({ client }) => client.info('sentinel')));
      return infos.every((info) => /status=[so]down/.test(info)) || undefined;
    });
    for (const relay of [servers, peers]) relay.heal();
    await succeed(held, await deployment.launch(), 'held');
    expect(await group.primary()).to.equal(old);
    expect(await old.client.info('replication')).to.match(/master_replid2:0{40}/);
  });

  it('has one holder, and no stuck server, when the Sentinels forget a failover', async () => {
    await deploy('12s', 1);
    const { group } = deployment;
    const { relays, ...config } = await relayed();
    const cutOff = await deployment.addServer(config);
    const old = await group.primary();
    const links = [...relays, ...Object.values(group.relaysOf(old))];
    for (const link of links) link.cut(true);
    await group.primary(old);
    const held = await take(deployment.server(1), 'held');
    // Only the server that knows nothing of the other primary may poll the old one at first.
    deployment.server(1).signal('SIGSTOP');
    await Promise.all(group.sentinels.map((sentinel) => sentinel.kill()));
    for (const link of links) link.heal();
    await Promise.all(group.sentinels.map((sentinel) => group.restartSentinel(sentinel, { fromTemplate: true })));
    await succeed(held, cutOff, 'held').finally(() => deployment.server(1).signal('SIGCONT'));
    await take(deployment.server(1), 'free');
    expect(await group.primary()).to.equal(old);
  });

  it('changes the list of Sentinels once the servers with the old list have stopped', async () => {
    await deploy('8s', 1);
    const list = deployment.urls.map((url, index) => `other-${index}=${url}`).join();
    const changed = await deployment.launch({ args: ['--redis-sentinels', list] });
    await changed.logged(({ event }) => event === 'configuration_conflict');
    const held = await take(deployment.server(1), 'held');
    await deployment.server(1).kill();
    await succeed(held, changed, 'held');
  });
});
