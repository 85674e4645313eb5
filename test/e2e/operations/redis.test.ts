import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment, redisFlags } from '#support/deployment.js';
import { freePort } from '#support/free-port.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { makeCertificates } from '#support/redis-certificates.js';
import { type RedisOptions, type RedisServer, startRedis } from '#support/redis-server.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { itWith, V0_2 } from '#support/releases.js';
import { ANY_PORTS, runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const WITHIN_MS = 20_000;
/** Makes a quarantine last about four seconds. */
const STORE = ['--store', 'redlock', '--max-ttl', '3s', '--default-ttl', '3s', '--redis-window', '1s'];

describe('operating Redis nodes', () => {
  const cleanUps: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  });

  async function started<T extends { stop(): Promise<unknown> }>(starting: Promise<T>): Promise<T> {
    const part = await starting;
    cleanUps.push(() => part.stop());
    return part;
  }
  const redis = (options?: RedisOptions) => started(startRedis(options));
  const nodesFlag = (nodes: readonly Pick<RedisServer, 'url'>[]) => redisFlags(nodes.map(({ url }) => url));
  const holdfast = ({ address }: ServerProcess, ...args: readonly string[]) => runHoldfast(args, { server: address });
  const check = (args: readonly string[]) => runServer({ args: [...STORE, '--check', ...ANY_PORTS, ...args] });
  const succeeds = (server: ServerProcess, ...args: readonly string[]) =>
    eventually(PATIENCE_MS, args.join(' '), async () => (await holdfast(server, ...args)).code === 0 || undefined);

  async function serve(args: readonly string[], env: Readonly<Record<string, string>> = {}) {
    const server = await started(startServer({ args: [...STORE, ...args], env }));
    // Only saves time: without it the first grant waits for a quarantine.
    await holdfast(server, 'admin', 'init');
    await succeeds(server, 'run', 'ready', '--', 'true');
    const client = await connect(server.address, { name: 'worker-7' });
    cleanUps.push(() => client.close());
    return { server, client };
  }

  it('warns before any restart if a node would get no copy of the locks', async () => {
    const nodes = await Promise.all([redis(), redis(), redis()]);
    const flags = nodesFlag(nodes);
    const { server } = await serve([...flags, '--redis-cluster', 'old']);
    expect((await holdfast(server, 'doctor')).stdout).to.not.include('copy');
    const renamed = await check([...flags, '--redis-cluster', 'new']);
    expect(renamed.stdout).to.include('has keys of the cluster old, so a restarted node gets no copy');
    expect(renamed.code).to.equal(0);
    const sharing = await check([...flags, '--redis-key-template', '{name}', '--redis-foreign-max-ttl', '3s']);
    expect(sharing.stdout).to.include('shares its keys with other libraries, so');
    await preventCopies([nodes[0]]);
    await nodes[1].client.acl('SETUSER', 'default', '-scan');
    const { stdout } = await holdfast(server, 'doctor');
    expect(stdout).to.include('has keys of the cluster neighbour').and.to.include('the command scan');
  });

  it('warns of a single node with a replica, and recovers from a planned failover', async () => {
    const primary = await redis({ directives: [['repl-diskless-sync-delay', '0']] });
    const replica = await redis({ directives: [['replicaof', '127.0.0.1', String(primary.port)]] });
    await eventually(
      PATIENCE_MS,
      'replication',
      async () => (await primary.client.info()).includes('state=online') || undefined,
    );
    const proxy = await started(TcpProxy.start(`127.0.0.1:${primary.port}`));
    const flags = [...nodesFlag([{ url: `redis://${proxy.address}` }]), '--redis-replica-never-promoted'];
    const { server, client } = await serve(flags);
    await server.logged(({ event }) => event === 'single_node_replicated');
    for (const { stdout } of [await check(flags), await holdfast(server, 'doctor')]) {
      expect(stdout)
        .to.match(/^note.* has a replica/m)
        .and.to.include('three or five independent nodes, --redis-sentinels');
    }

    const { signal, token } = await client.acquire('leader');
    await primary.client.call('FAILOVER');
    proxy.redirect(replica.port);
    const other = await connect(server.address);
    cleanUps.push(() => other.close());
    const after = await other.acquire('leader', { waitMs: WITHIN_MS });
    expect(signal.aborted).to.equal(true);
    expect(after.token > token).to.equal(true);
  });

  it('keeps a lease and its holder through a rolling restart paced by admin wait', async () => {
    const nodes = await Promise.all([redis(), redis(), redis()]);
    const { server, client } = await serve(nodesFlag(nodes));
    const lease = await client.acquire('leader');
    for (const node of nodes) {
      await preventCopies(nodes);
      await node.restart({ empty: true });
      const waited = await holdfast(server, 'admin', 'wait', '--settle', '2s');
      expect(waited.code, waited.stderr).to.equal(0);
      expect(waited.stdout).to.equal('safe to restart one node: all nodes have voted for 2s\n');
      expect(await node.client.exists('holdfast:default:lock:leader')).to.equal(1);
    }
    expect(lease.state).to.equal('held');
    expect((await holdfast(server, 'ls')).stdout).to.include('worker-7');
  });

  it('does not call a restart safe while keys are shared, and says to stop the waiters of the library', async () => {
    const flags = nodesFlag(await Promise.all([redis(), redis(), redis()]));
    const { server } = await serve([...flags, '--redis-key-template', '{name}', '--redis-foreign-max-ttl', '3s']);
    const { code, stdout } = await holdfast(server, 'admin', 'wait', '--settle', '0');
    expect(stdout).to.include('stop such waiters first').and.not.include('safe');
    expect(code).to.equal(0);
  });

  it('makes admin wait outlast the mask of a disputed lock', async () => {
    const deployment = await started(new Deployment({ store: 'redis', nodes: 3 }).start());
    const server = await deployment.addServer();
    await using client = await connect(server.address);
    const { token } = await client.acquire('leader', { ttlMs: 60_000, waitMs: WITHIN_MS });
    // A mask lasts no longer than the longest lease of its source, and a grant needs only a quorum.
    const stored = async () => (await deployment.redis(1).client.get('holdfast:default:lock:leader')) ?? undefined;
    await eventually(PATIENCE_MS, 'the lease on redis-1', stored);
    const leftover = `${'a'.repeat(32)}:${token - 60_000_000n}`;
    await deployment.redis(1).client.set('holdfast:default:lock:ended', leftover, 'PX', 60_000);
    await deployment.redis(3).restart({ empty: true });
    await server.logged(({ event }) => event === 'node_copied');
    const waited = await eventually(PATIENCE_MS, 'the end of the quarantine', async () => {
      const result = await holdfast(server, 'admin', 'wait', '--settle', '1s', '--timeout', '2s');
      return result.code === 0 || result.stderr.includes('disputed') ? result : undefined;
    });
    expect(waited.stderr).to.match(/not safe to restart.*redis-3 may have disputed copies of locks for another \d+ s/);
  });

  itWith(V0_2, 'lists, respects and revokes a lease that a 0.2.0 server has left, which has no metadata', async () => {
    const deployment = await started(new Deployment({ store: 'redis', cluster: 'default' }).start());
    const previous = await deployment.addServer({ program: V0_2.program });
    await using previousClient = await connect(previous.address);
    const { token } = await previousClient.acquire('old-lock', { ttlMs: 60_000, waitMs: WITHIN_MS });
    await previous.kill();
    const server = await deployment.addServer();
    expect((await holdfast(server, 'ls')).stdout).to.include('old-lock');
    await using client = await connect(server.address);
    expect(await client.tryAcquire('old-lock')).to.equal(undefined);
    expect(await holdfast(server, 'revoke', 'old-lock', '--now', '--yes')).to.include({ code: 0 });
    expect((await client.acquire('old-lock', { waitMs: WITHIN_MS })).token > token).to.equal(true);
  });

  it('rereads the password and the certificates for a new connection', async () => {
    const [first, second] = [makeCertificates(), makeCertificates()];
    cleanUps.push(first.remove, second.remove);
    const node = await redis({ tls: first, password: 'first-secret' });
    const file = join(node.directory, 'nodes');
    const writePassword = (password: string) => writeFileSync(file, `a=${node.url.replace('//', `//:${password}@`)}\n`);
    writePassword('first-secret');
    const { ca, cert, key } = first.files;
    const flags = ['--redis-ca', ca, '--redis-cert', cert, '--redis-key', key];
    const { server } = await serve(flags, { HOLDFAST_REDIS_NODES_FILE: file });

    writePassword('second-secret');
    for (const name of ['ca', 'cert', 'key'] as const) copyFileSync(second.files[name], first.files[name]);
    await node.client.call('CONFIG', 'SET', 'requirepass', 'second-secret', ...second.directives.flat());
    await node.client.call('CLIENT', 'KILL', 'SKIPME', 'yes');
    await succeeds(server, 'run', 'x', '--', 'true');

    writeFileSync(file, 'a=redi');
    writeFileSync(key, '');
    await node.client.call('CLIENT', 'KILL', 'SKIPME', 'yes');
    await succeeds(server, 'run', 'x', '--', 'true');
    expect((await holdfast(server, 'doctor')).stdout).to.include('--redis-key is not PEM');
    expect(JSON.stringify(server.logs)).to.not.include('-secret');
  });

  it('fails --check and doctor when the node answers but could not grant', async () => {
    const node = await redis();
    const flags = nodesFlag([node]);
    const { server } = await serve(flags);
    for (const [command, broken, fixed, message, remedy] of [
      ['CONFIG SET maxmemory', '1', '0', 'is full', 'raise its maxmemory'],
      ['CONFIG SET min-replicas-to-write', '1', '0', 'too few replicas', 'lower min-replicas-to-write'],
      ['ACL SETUSER default', '-evalsha', '+evalsha', 'the command evalsha', 'give its user the ACL'],
      ['ACL SETUSER default', '-pexpire', '+pexpire', 'the command pexpire', 'give its user the ACL'],
    ] as const) {
      const [name = '', ...args] = command.split(' ');
      await node.client.call(name, ...args, broken);
      const [checked, doctor] = await Promise.all([check(flags), holdfast(server, 'doctor')]);
      expect(checked.stdout).to.include(message);
      expect([checked.code, doctor.code]).to.deep.equal([3, 69]);
      expect(doctor.stdout).to.include(message).and.to.include('store: grants nothing').and.to.include(remedy);
      expect(doctor.stdout.match(/^error/gm), doctor.stdout).to.have.length(1);
      await node.client.call(name, ...args, fixed);
    }
    const mismatched = await check([...flags, '--redis-window', '2s']);
    expect(mismatched.stderr).to.include('the cluster has --redis-window 1000ms');
    expect((await check(nodesFlag([{ url: `${node.url}/1` }]))).stderr).to.include('wrong database');
    expect((await check(flags)).code).to.equal(0);
    await node.client.set('holdfast\0default\0now', (Date.now() + 3_600_000) * 1_000);
    expect((await check(flags)).stderr).to.include('node clocks disagree');
  });

  it('passes --check with one node down, unless the cluster is new', async () => {
    const nodes = await Promise.all([redis(), redis(), redis()]);
    const { server, client } = await serve(nodesFlag(nodes));
    await client.close();
    await server.stop();
    await nodes[2].kill();
    // As after five minutes without a server.
    await nodes[0].client.del('holdfast\0default\0seat');
    expect((await check(nodesFlag(nodes))).code).to.equal(0);
    expect((await check([...nodesFlag(nodes), '--redis-cluster', 'new'])).stderr).to.include('all must answer');
  });

  it('names an added node that has the record of a trial, in --check and doctor', async () => {
    const nodes = await Promise.all([redis(), redis(), redis(), redis()]);
    const { client } = await serve(nodesFlag(nodes.slice(0, 3)));
    await serve(nodesFlag(nodes.slice(3)));
    await client.acquire('leader');
    const grown = await serve(nodesFlag(nodes));
    expect(await grown.client.tryAcquire('leader')).to.equal(undefined);
    for (const { stdout } of await Promise.all([check(nodesFlag(nodes)), holdfast(grown.server, 'doctor')])) {
      expect(stdout).to.include('redis-4: stores the record of another cluster');
    }
  });

  it('names the --max-ttl behind a long quarantine, which the runbook’s steps end', async () => {
    const nodes = await Promise.all([redis(), redis(), redis()]);
    const flags = nodesFlag(nodes);
    const { server, client } = await serve(flags);
    const mistaken = await started(startServer({ args: [...flags, '--redis-window', '1s', '--max-ttl', '24h'] }));
    await succeeds(mistaken, 'run', 'x', '--', 'true');
    await mistaken.stop();
    const { token } = await client.acquire('leader');
    await client.close();
    await Promise.all(nodes.slice(1).map((node) => node.restart({ empty: true })));
    await eventually(PATIENCE_MS, 'the finding', async () => {
      return (await holdfast(server, 'doctor')).stdout.includes('has or had --max-ttl 86400s') || undefined;
    });

    await server.stop();
    const renamed = await started(startServer({ args: [...STORE, ...flags, '--redis-cluster', 'second'] }));
    await using after = await connect(renamed.address);
    expect((await after.acquire('leader', { waitMs: WITHIN_MS })).token > token).to.equal(true);
  });

  it('recognises a Sentinel port, also with a database or password in the URL', async () => {
    const { directory } = await redis();
    const [port, file] = [await freePort(), join(directory, 'sentinel.conf')];
    writeFileSync(file, `bind 127.0.0.1\nport ${port}\n`);
    const sentinel = spawn('redis-server', [file, '--sentinel'], { stdio: 'ignore' });
    cleanUps.push(() => sentinel.kill('SIGKILL') && once(sentinel, 'exit'));
    for (const url of [`127.0.0.1:${port}`, `127.0.0.1:${port}/1`, `:secret@127.0.0.1:${port}`]) {
      const { code, stdout } = await eventually(PATIENCE_MS, 'the Sentinel', async () => {
        const checked = await check(nodesFlag([{ url: `redis://${url}` }]));
        return checked.stdout.includes('refused the connection') ? undefined : checked;
      });
      expect(stdout).to.include('is a Redis Sentinel').and.include('--redis-sentinels');
      expect(code).to.equal(3);
    }
  });
});
