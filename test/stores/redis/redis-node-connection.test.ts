import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, TLSSocket } from 'node:tls';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { makeCertificates, type TestCertificates } from '#support/redis-certificates.js';
import { nextValue, nodeEntry } from '#support/redis-entries.js';
import { listeners, NodeRig, type RigOptions } from '#support/redis-node-rig.js';
import { type RedisOptions, type RedisServer, startRedis, startRedisServers } from '#support/redis-server.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const PASSWORD = 'sesame/open:it@once';
const HINT_MS = 5_000;
const KEY = 'holdfast:default:lock:orders/42';

describe('the connection to a Redis node', () => {
  const servers: RedisServer[] = [];
  const rigs: NodeRig[] = [];

  afterEach(async () => {
    await Promise.all(rigs.splice(0).map(({ node }) => node.close()));
    await Promise.all(servers.splice(0).map((server) => server.stop()));
  });

  async function redisWith(options: RedisOptions = {}): Promise<RedisServer> {
    const redis = await startRedis(options);
    servers.push(redis);
    return redis;
  }
  function rigAt(url: string, options: RigOptions = {}): NodeRig {
    const rig = new NodeRig(url, options);
    rigs.push(rig);
    return rig;
  }
  const withUser = (redis: RedisServer, user: string): string => redis.url.replace('//', `//${user}@`);

  /** Verifies the node, bootstraps a cluster and acquires a lock. */
  async function expectToWork(rig: NodeRig): Promise<void> {
    await rig.waitForEvent((event) => event.kind === 'verified');
    await rig.declare();
    expect(await rig.vote('acquire', nodeEntry(KEY, nextValue()))).to.deep.equal({ kind: 'ok' });
  }
  function expectNoPassword(rig: NodeRig): void {
    const waitForEvent = JSON.stringify(rig.events);
    expect(waitForEvent).not.to.contain('sesame');
    expect(waitForEvent).not.to.contain(encodeURIComponent(PASSWORD));
  }

  it('reports the node’s facts', async () => {
    const redis = await redisWith();
    const rig = rigAt(redis.url);
    const event = await rig.waitForEvent(({ kind }) => kind === 'verified');
    if (event.kind !== 'verified') throw new Error('not verified');
    expect(event.facts.identity).to.match(/^[0-9a-f]{40}$/);
    expect(event.facts.version).to.match(/^(redis|valkey) \d+\.\d+\.\d+$/);
    expect(event.facts.evictedKeys).to.equal(0);
  });

  it('delivers messages between servers', async () => {
    const redis = await redisWith();
    const [one, other] = [await NodeRig.verified(redis.url), await NodeRig.verified(redis.url)];
    rigs.push(one, other);
    const message = '{"whoever":"is \\"there\\", größer"}';
    // The subscription starts shortly after the node is verified.
    await eventually(HINT_MS, 'the message', () => {
      one.node.broadcast(message);
      return other.events.find((event) => event.kind === 'message' && event.message === message);
    });
  });

  it('authenticates, and reports a wrong or missing password', async () => {
    const redis = await redisWith({ password: PASSWORD });
    await expectToWork(rigAt(withUser(redis, `:${encodeURIComponent(PASSWORD)}`)));
    for (const [user, message] of [
      [':sesame', 'refused the password'],
      ['somebody:sesame', 'refused the password'],
    ] as const) {
      const rig = rigAt(withUser(redis, user));
      expect(await rig.down()).to.deep.equal({ kind: 'refused_password', message });
      expectNoPassword(rig);
      const reply = await rig.batch('acquire', nodeEntry(KEY, nextValue()));
      expect(reply).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'refused_password' });
    }
    const rig = rigAt(redis.url);
    expect(await rig.down()).to.deep.equal({
      kind: 'refused_password',
      message: 'requires a password, and none is configured',
    });
    const open = rigAt(withUser(await redisWith(), ':sesame'));
    expect(await open.down()).to.deep.equal({
      kind: 'refused_password',
      message: 'has no password, and one is configured',
    });
  });

  it('works with a restricted user and the configured database', async () => {
    const redis = await redisWith();
    const rights = '~holdfast* &holdfast* +@connection +@read +@write +@scripting +info +time +publish +subscribe';
    await redis.client.call('ACL', 'SETUSER', 'holdfast', 'on', `>${PASSWORD}`, ...rights.split(' '));
    const rig = rigAt(`${withUser(redis, `holdfast:${encodeURIComponent(PASSWORD)}`)}/3`);
    await expectToWork(rig);
    await listeners(redis, 1);
    expect(await redis.client.exists(KEY)).to.equal(0);
    await redis.client.select(3);
    expect(await redis.client.exists(KEY)).to.equal(1);
    const foreign = await rig.batch('acquire', nodeEntry('elsewhere', nextValue()));
    expect(foreign).to.deep.nested.include({ kind: 'fault', 'fault.kind': 'no_permission' });
    expect(await redis.client.exists('elsewhere')).to.equal(0);
    expectNoPassword(rig);
  });

  it('reports missing permissions', async () => {
    const redis = await redisWith();
    await redis.client.call('ACL', 'SETUSER', 'holdfast', 'on', `>${PASSWORD}`, '~*', '+@connection', '+info');
    const rig = rigAt(withUser(redis, `holdfast:${encodeURIComponent(PASSWORD)}`));
    const fault = await rig.down();
    expect(fault.kind).to.equal('no_permission');
    expect(fault.message).to.match(/^denies this user a required permission: .*script/);
  });

  it('never repeats the error of a node without AUTH, which contains the password', async () => {
    const parrot = createServer(repeatAll);
    try {
      const rig = rigAt(`redis://holdfast:${encodeURIComponent(PASSWORD)}@127.0.0.1:${await listening(parrot)}`);
      const fault = { kind: 'unsuitable', message: 'does not know the command auth, which Holdfast requires' } as const;
      expect(await rig.down()).to.deep.equal(fault);
      expect(await rig.batch('acquire', nodeEntry(KEY, nextValue()))).to.deep.equal({ kind: 'fault', fault });
      expectNoPassword(rig);
    } finally {
      parrot.close();
    }
  });

  it('reports a missing database', async () => {
    const redis = await redisWith();
    expect((await rigAt(`${redis.url}/99`).down()).message).to.contain('DB index is out of range');
  });

  it('refuses a node that may evict keys until its policy is fixed', async () => {
    const redis = await redisWith({ directives: [['maxmemory-policy', 'allkeys-lru']] });
    const rig = rigAt(redis.url);
    expect(await rig.down()).to.deep.equal({
      kind: 'unsuitable',
      message: 'has the eviction policy allkeys-lru; it must be noeviction',
    });
    await redis.client.config('SET', 'maxmemory-policy', 'noeviction');
    await expectToWork(rig);
  });

  it('refuses a node of a Redis Cluster, and a replica', async () => {
    const cluster = await redisWith({ directives: [['cluster-enabled', 'yes']] });
    expect(await rigAt(cluster.url).down()).to.deep.equal({
      kind: 'unsuitable',
      message: 'runs in cluster mode, not standalone',
    });
    const replica = await redisWith({ directives: [['replicaof', '127.0.0.1 1']] });
    expect(await rigAt(replica.url).down()).to.deep.equal({ kind: 'read_only', message: 'is a replica' });
  });

  it('retries until the node is up', async () => {
    const port = await freePort();
    const rig = rigAt(`redis://127.0.0.1:${port}`);
    expect(await rig.down()).to.deep.equal({ kind: 'unreachable', message: 'refused the connection' });
    const redis = await startRedis({ port });
    servers.push(redis);
    await expectToWork(rig);
    expect(rig.events.filter(({ kind }) => kind === 'down')).to.have.length(1);
  });

  it('resubscribes when the pub/sub connection is cut, without marking the node down', async () => {
    const redis = await redisWith();
    const rig = rigAt(redis.url);
    await expectToWork(rig);
    await listeners(redis, 1);
    const listener = async (): Promise<string | undefined> =>
      /^id=\d+/.exec(String(await redis.client.call('CLIENT', 'LIST', 'TYPE', 'pubsub')))?.[0];
    const killed = await listener();
    await redis.client.call('CLIENT', 'KILL', 'TYPE', 'pubsub');
    // Redis may briefly still list and count the killed connection.
    await eventually(HINT_MS, 'another listener', async () => {
      const now = await listener();
      return now === killed ? undefined : now;
    });
    await redis.client.publish('holdfast\u0000main\u0000hints', `r${KEY}`);
    await rig.waitForEvent((event) => event.kind === 'released' && event.key === KEY);
    expect(rig.events.map(({ kind }) => kind)).to.deep.equal(['verified', 'released']);
  });

  it('reports one identity per Redis process', async () => {
    const two = await startRedisServers(2);
    servers.push(...two);
    const identities = await Promise.all(
      [...two, ...two].map(async ({ url }) => {
        const event = await rigAt(url).waitForEvent(({ kind }) => kind === 'verified');
        return event.kind === 'verified' ? event.facts.identity : '';
      }),
    );
    expect(new Set(identities).size).to.equal(2);
  });

  it('follows its address to another Redis on request, and keeps a connection that is still right', async () => {
    const [before, after] = await Promise.all([redisWith(), redisWith()]);
    const proxy = await TcpProxy.start(`127.0.0.1:${before.port}`);
    try {
      const rig = rigAt(`redis://${proxy.address}`);
      await expectToWork(rig);
      await listeners(before, 1);
      const connections = async (): Promise<number> =>
        Number(/total_connections_received:(\d+)/.exec(await before.client.info('stats'))?.[1]);
      const known = await connections();
      // A second check begins only when the first has ended.
      await eventually(HINT_MS, 'two checks of the address', async () => {
        rig.node.reconnectIfMoved();
        return (await connections()) >= known + 2 ? true : undefined;
      });
      expect(rig.events.filter(({ kind }) => kind === 'down')).to.deep.equal([]);
      proxy.redirect(after.port);
      const fault = await eventually(HINT_MS, 'the move', () => {
        rig.node.reconnectIfMoved();
        return rig.events.find((event) => event.kind === 'down')?.fault;
      });
      expect(fault.message).to.equal('has moved: its address now leads to another Redis');
      await listeners(after, 1);
    } finally {
      await proxy.stop();
    }
  });

  describe('with TLS', () => {
    let certificates: TestCertificates;
    before(() => {
      certificates = makeCertificates();
    });
    after(() => certificates?.remove());

    it('sends the host or the configured server name as SNI', async () => {
      const names: unknown[] = [];
      const server = createTlsServer({ cert: certificates.node.cert, key: certificates.node.key }, (socket) => {
        names.push(socket instanceof TLSSocket && socket.servername);
        repeatAll(socket);
      });
      try {
        const port = await listening(server);
        const tls = { ca: certificates.ca };
        const byName = await rigAt(`rediss://localhost:${port}`, { tls }).down();
        const byAddress = await rigAt(`rediss://127.0.0.1:${port}`, { tls }).down();
        const waitForEvent = await rigAt(`rediss://127.0.0.1:${port}?server-name=localhost`, { tls }).down();
        for (const fault of [byName, byAddress, waitForEvent]) expect(fault.kind).to.equal('unsuitable');
        expect(names).to.deep.equal(['localhost', false, 'localhost']);
        const other = await rigAt(`rediss://127.0.0.1:${port}?server-name=elsewhere`, { tls }).down();
        expect(other.message).to.contain('certificate is for another host');
      } finally {
        server.close();
      }
    });

    it('presents a client certificate and verifies the node’s', async () => {
      const redis = await redisWith({ tls: certificates, password: PASSWORD });
      const url = withUser(redis, `:${encodeURIComponent(PASSWORD)}`);
      await expectToWork(rigAt(url, { tls: { ca: certificates.ca, ...certificates.client } }));
      const trusting = rigAt(url, { tls: certificates.client });
      const fault = await trusting.down();
      expect(fault.kind).to.equal('unreachable');
      expect(fault.message).to.contain('certificate');
      const unknown = rigAt(url, { tls: { ca: certificates.ca } });
      expect((await unknown.down()).kind).to.equal('unreachable');
      expect((await unknown.down()).message).to.match(/requires a client certificate.* --redis-cert/);
      for (const rig of [trusting, unknown]) expectNoPassword(rig);
    });

    it('does not doubt the scheme of a node that stalls after TLS has worked', async () => {
      const redis = await redisWith({ tls: certificates });
      const rig = rigAt(`rediss://localhost:${redis.port}`, { tls: { ca: certificates.ca, ...certificates.client } });
      await expectToWork(rig);
      redis.pause();
      rig.node.reconnect();
      const stall = () => /the TLS handshake[^"]*/.exec(JSON.stringify(rig.events))?.[0];
      const message = await eventually(3 * HINT_MS, 'a fault', stall).finally(() => redis.resume());
      expect(message).to.equal('the TLS handshake got no reply');
    });

    it('names the right scheme for a port with or without TLS', async () => {
      const [plain, encrypted] = await Promise.all([redisWith(), redisWith({ tls: certificates })]);
      const { events } = rigAt(`rediss://localhost:${plain.port}`);
      expect((await rigAt(`redis://localhost:${encrypted.port}`).down()).message).to.equal(
        'closed the connection before its first reply; if the port uses TLS, write rediss://',
      );
      const { fault } = await eventually(3 * HINT_MS, 'a fault', () => events.find((event) => event.kind === 'down'));
      expect(fault.message).to.match(/the port does not use TLS[,;] write redis:\/\/$/);
    });
  });
});

/** Rejects every command as unknown and echoes its arguments, as Redis does. */
function repeatAll(socket: Socket): void {
  socket.on('error', () => undefined);
  socket.on('data', (data) => {
    const [, , name = '', , ...rest] = String(data).split('\r\n');
    const args = rest.filter((_, index) => index % 2 === 0);
    socket.write(
      `-ERR unknown command '${name}', with args beginning with: ${args.map((arg) => `'${arg}' `).join('')}\r\n`,
    );
  });
}

async function listening(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}
