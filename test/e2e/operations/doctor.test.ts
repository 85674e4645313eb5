import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { ANY_PORTS, runServer, type ServerProcess } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { makeToken } from '../../../server/src/access/tokens.js';

describe('holdfast doctor at several servers', () => {
  const deployments: Deployment[] = [];
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-doctor-'));
  after(() => rmSync(folder, { recursive: true }));
  afterEach(async () => {
    for (const deployment of deployments.splice(0)) await deployment.stop();
  });

  async function deploy(servers: number): Promise<Deployment> {
    const deployment = new Deployment({ store: 'postgres', servers });
    deployments.push(deployment);
    return deployment.start();
  }

  const doctor = (...addresses: readonly string[]) => runHoldfast(['doctor'], { server: addresses.join() });
  const metric = (server: ServerProcess, line: string, token?: string): Promise<true> =>
    eventually(PATIENCE_MS, line, async () => {
      const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
      return (await (await fetch(server.metricsUrl ?? '', { headers })).text()).includes(`\n${line}\n`) || undefined;
    });

  it('fails if one of them has the wrong database, behind a balancer or at an address of its own', async () => {
    const [right, wrong] = [await deploy(1), await deploy(1)];
    const released = await right.addServer({ program: PREVIOUS_RELEASE.program });
    await metric(right.server(), 'holdfast_servers_known 2');
    await metric(wrong.server(), 'holdfast_servers_known 1');
    const healthy = await doctor((await right.balance()).address, released.address, '127.0.0.1:1');
    expect(healthy.code, healthy.stdout).to.equal(0);
    expect(healthy.stdout).to.not.match(/differs|too old/);
    expect(healthy.stdout.match(/^note +address .*/gm)).to.deep.equal(['note     address 127.0.0.1:1: no answer']);

    const balancer = await right.balance([...right.servers, wrong.server()]);
    for (const addresses of [[balancer.address], [released.address, ...wrong.addresses]]) {
      const { code, stdout } = await doctor(...addresses);
      expect(stdout).to.match(/^error +service: the servers that answer do not list each other.*different stores, so/);
      expect(code).to.equal(78);
    }
  });

  it('fails if the second address of a host name leads to another store', async () => {
    const [right, wrong] = [await deploy(1), await deploy(0)];
    const port = right.server().address.split(':').at(-1);
    await wrong.addServer({ args: ['--listen', `127.0.0.2:${port}`] });
    const resolver = new URL('../../support/resolver/node.mjs', import.meta.url);
    const { code, stdout } = await runHoldfast(['doctor'], {
      server: `replicas.test:${port}`,
      env: { TEST_ADDRESSES: '127.0.0.1,127.0.0.2', NODE_OPTIONS: `--import ${resolver}`, no_proxy: 'replicas.test' },
    });
    expect(stdout).to.include('the servers that answer do not list each other');
    expect(code).to.equal(78);
  });

  it('says that broken messaging could be the cause behind a transaction pooler', async () => {
    const deployment = await deploy(0);
    const { server, name } = deployment.database;
    const pooler = deployment.own(await startPgBouncer(server, 4));
    const urls = [`postgres://postgres@127.0.0.1:${pooler.port}/${name}`];
    await deployment.addServers([{ urls }, { urls }]);
    const { code, stdout } = await doctor(...deployment.addresses);
    expect(stdout).to.include('broken messaging between servers could be the cause instead');
    expect(code).to.equal(78);
  });

  it('names a setting that differs, and a caller over HTTP whose requests stay invalid', async () => {
    const deployment = await deploy(0);
    const oldZones = "Object.defineProperty(process.versions,'tz',{value:'1999a'})";
    const env = { NODE_OPTIONS: `--import=data:text/javascript,${oldZones}` };
    await deployment.addServers([{ args: ['--max-ttl', '6m'], env }, { args: ['--http-listen', '127.0.0.1:0'] }]);
    await metric(deployment.server(), 'holdfast_servers_known 2');
    for (let count = 0; count < 3; count += 1) {
      await fetch(`${deployment.server(2).httpUrl}/holdfast.v1.LockService/Acquire`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ names: ['report'], key: crypto.randomUUID(), ttlMs: 300_000, clientName: 'cron' }),
      });
    }
    const { code, stdout } = await doctor(deployment.server().address);
    expect(stdout).to.match(/--max-ttl: differs between servers.*: 1m on \S+; 6m on \S+\n/);
    expect(stdout).to.match(/time zone data of Node.js: differs between servers.*: 1999a on \S+; 20\d\d[a-z] on /);
    expect(stdout).to.match(/client "cron": sent 3 invalid requests.*--max-ttl/);
    expect(stdout).to.include('for 6 minutes, and a failover or restore can pause all grants for as long');
    expect(stdout).to.not.include('more than --max-ttl needs');
    expect(code).to.equal(0);
  });

  it('logs and explains the release of a unary lock whose replica has stopped, beside a released server', async () => {
    const deployment = await deploy(0);
    await deployment.addServers([{}, { args: ['--log-leases'] }, { program: PREVIOUS_RELEASE.program }]);
    const [granting, releasing, old] = [deployment.server(1), deployment.server(2), deployment.server(3)];
    await metric(releasing, 'holdfast_servers_known 3');
    const cli = async ({ address }: ServerProcess, ...args: string[]): Promise<string> => {
      const { code, stderr, stdout } = await runHoldfast(args, { server: address });
      expect(code, stderr).to.equal(0);
      return stdout;
    };
    const handle = await cli(granting, 'acquire', 'orders/42', '--ttl', '1m', '--wait', '20s');
    await granting.stop();
    await cli(releasing, 'release', handle.trim());
    const ended = await releasing.logged(({ event }) => event === 'lease_ended');
    expect(ended).to.deep.include({ end: 'released', resources: ['orders/42'] });
    for (const server of [releasing, old]) {
      expect(await cli(server, 'explain', 'orders/42')).to.match(new RegExp(` ${ended.token} +released\\n`));
    }
  });

  it('reports each client that keeps being denied, whichever API it uses', async () => {
    const [ops, app] = [makeToken('ops'), makeToken('app')];
    const [tokens, permissions] = [join(folder, 'tokens'), join(folder, 'permissions')];
    writeFileSync(tokens, `${ops.line}\n${app.line}`);
    writeFileSync(permissions, 'ops inspect *\napp acquire default/orders/*');
    const deployment = new Deployment({ store: 'postgres', token: ops.token });
    deployments.push(deployment);
    await deployment.start();
    const server = await deployment.addServer({
      args: ['--tokens', tokens, '--permissions', permissions, '--http-listen', '127.0.0.1:0'],
    });
    await using client = await connect(server.address, { name: 'mailer', token: app.token });
    const post = (method: string, token: string, body: object, service = 'Lock'): Promise<Response> =>
      fetch(`${server.httpUrl}/holdfast.v1.${service}Service/${method}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', authorization: `Bearer ${token}` },
        body: JSON.stringify(body),
      });
    const held = await client.acquire('orders/1');
    for (let count = 0; count < 3; count += 1) {
      await Promise.allSettled([
        client.acquire(`mail/${count}`),
        client.acquire('orders/1', { under: [held] }),
        post('Acquire', app.token, { names: ['report'], key: crypto.randomUUID(), clientName: 'cron' }),
        post('Acquire', makeToken('stranger').token, {}),
        client.watch('mail/1').next(),
      ]);
    }
    const { stdout } = await runHoldfast(['--access-token', ops.token, 'doctor'], { server: server.address });
    expect(stdout).to.match(/client "mailer": sent 3 forbidden requests.*"mail\/2".*\n.*--permissions/);
    expect(stdout).to.include('client "mailer": sent 3 requests that would deadlock');
    expect(stdout).to.include('client "cron": sent 3 forbidden requests');
    expect(stdout).to.include('client "app": sent 3 forbidden requests');
    expect(stdout).to.include('client "127.0.0.1": sent 3 unauthenticated requests');

    // Of these calls, only the first is the console's before sign-in, which does not count.
    const { origin } = new URL(server.httpUrl ?? '');
    for (const more of [{ origin }, { origin, authorization: 'Bearer wrong' }, {}]) {
      const request = { method: 'POST', headers: { 'content-type': 'application/json', ...more }, body: '{}' };
      expect((await fetch(`${origin}/holdfast.v1.AdminService/GetOverview`, request)).status).to.equal(401);
    }
    const later = await runHoldfast(['--access-token', ops.token, 'doctor'], { server: server.address });
    expect(later.stdout).to.include('client "127.0.0.1": sent 5 unauthenticated requests');
    await metric(server, 'holdfast_failures_total{reason="UNAUTHENTICATED"} 5', ops.token);
    await metric(server, 'holdfast_failures_total{reason="NOT_PERMITTED"} 9', ops.token);

    await post('Batch', app.token, { calls: [{ get: { key: 'a' } }, { get: { key: 'b' } }] }, 'Idempotency');
    await post('Get', app.token, { key: 'a' }, 'Idempotency');
    await post('RevokeLease', app.token, { name: 'a' }, 'Admin');
    expect(await post('ListServers', app.token, {}, 'Admin')).to.include({ status: 403 });
    await post('GetHolders', app.token, { name: 'a' });
    const last = await runHoldfast(['--access-token', ops.token, 'doctor'], { server: server.address });
    expect(last.stdout).to.include('client "app": sent 8 forbidden requests');
    await metric(server, 'holdfast_failures_total{reason="NOT_PERMITTED"} 14', ops.token);
  });

  it('names replicas that differ in their tokens or permissions, also after a reload', async () => {
    const write = (name: string, ...lines: string[]): string => {
      writeFileSync(join(folder, name), lines.join('\n'));
      return join(folder, name);
    };
    const [ops, app] = [makeToken('ops'), makeToken('app')];
    const deployment = new Deployment({ store: 'postgres', token: ops.token });
    deployments.push(deployment);
    await deployment.start();
    const access = (id: number, tokens: string[], rules: string[]): { args: string[] } => ({
      args: ['--tokens', write(`tokens-${id}`, ...tokens), '--permissions', write(`rules-${id}`, ...rules)],
    });
    await deployment.addServers([
      access(1, [ops.line, app.line], ['ops inspect,admin *', 'app acquire *']),
      access(2, [app.line, ops.line], ['app acquire * # the same rules', 'ops admin,inspect *']),
    ]);
    const report = (servers: number): Promise<string> =>
      eventually(PATIENCE_MS, `${servers} servers`, async () => {
        const run = async (...args: string[]): Promise<string> =>
          (await runHoldfast(['--access-token', ops.token, ...args], { server: deployment.server().address })).stdout;
        return (await run('servers')).match(/serving/g)?.length === servers ? run('doctor') : undefined;
      });
    expect(await report(2)).not.to.match(/--tokens|--permissions/);

    access(2, [ops.line], ['ops inspect,admin *']);
    for (const file of ['tokens', 'permissions']) {
      await deployment.server(2).logged(({ event }) => event === `${file}_renewed`);
    }
    expect(await report(2))
      .to.match(/--tokens: differs between servers/)
      .and.match(/--permissions: differs between servers/);

    const env = { HOLDFAST_PERMISSION: join(folder, 'rules-1') };
    await deployment.addServers([{ args: ['--tokens', join(folder, 'tokens-1')], env }]);
    expect(await report(3))
      .to.match(/--permissions: differs between servers.*; none on /)
      .and.match(/--permissions: not set.*\(on \S+\)/)
      .and.match(/HOLDFAST_PERMISSION: unknown variable.*\(on \S+\)/);
  });

  it('tells one story with the other commands while commits wait for a standby', async () => {
    const deployment = new Deployment({ store: 'postgres', postgres: { durable: true } });
    deployments.push(deployment);
    await deployment.start();
    const args = ['--postgres-deadline', '1s'];
    await deployment.addServers([{ args }, { args }]);
    await metric(deployment.server(), 'holdfast_servers_known 2');
    await using client = await connect(deployment.server().address);
    await client.acquire('report', { ttlMs: 60_000 });
    const setStandby = async (name: string): Promise<void> => {
      const admin = await deployment.postgres.client();
      await admin.query(`alter system set synchronous_standby_names = '${name}'`);
      await admin.query('select pg_reload_conf()');
      await admin.end();
    };
    await setStandby('missing');
    try {
      const cli = (...words: string[]) => runHoldfast(words, { server: deployment.server().address });
      const cause = 'commits wait for a synchronous standby';
      await eventually(PATIENCE_MS, 'both servers to notice', async () => {
        const lines = (await cli('servers')).stdout.split('\n');
        return (
          lines.filter((line) => line.includes('store-unavailable') && line.includes(cause)).length === 2 || undefined
        );
      });
      const { code, stdout } = await cli('doctor');
      expect(stdout).to.include(`grants nothing: ${cause}`).and.include('restore the standby');
      expect(stdout).not.to.include('start the database');
      expect(code).to.equal(69);
      expect((await cli('ls', '--nodes')).stdout.trimEnd().split('\n').at(-1)).to.include(
        `nothing is granted: ${cause}`,
      );
      expect((await cli('explain', 'report')).stdout)
        .to.include('is held by')
        .and.include(cause)
        .and.not.include('revoke');
    } finally {
      await setStandby('');
    }
  });

  it('reports an intents database that hangs or is down, as --check and the log do, while locks work', async () => {
    const deployment = new Deployment({ store: 'redis', nodes: 1 });
    deployments.push(deployment);
    await deployment.start();
    const postgres = deployment.own(await PostgresServer.start({ durable: true }));
    const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${postgres.port}`));
    const args = ['--intents-url', `postgres://postgres@${proxy.address}/postgres`, '--http-listen', '127.0.0.1:0'];
    proxy.treat('up', { kind: 'hold' });
    await deployment.addServers([{ args }, { args }]);
    const server = deployment.server();
    await metric(server, 'holdfast_servers_known 2');
    const logged = (name: string): number => server.logs.filter(({ event }) => event === name).length;
    const expectReports = async (isReported: boolean): Promise<void> => {
      const check = await runServer({ args: [...deployment.flags(), ...args, '--check', ...ANY_PORTS] });
      for (const { code, stdout } of [check, await doctor(server.address)]) {
        expect(/^error:? +--intents-url: the database cannot be used/m.test(stdout), stdout).to.equal(isReported);
        expect(stdout).not.to.include('not checked');
        expect(code).to.equal(0);
      }
      expect((await fetch(`${server.httpUrl}/readyz`)).status).to.equal(200);
    };
    await expectReports(true);
    await server.logged(({ event }) => event === 'intents_down');
    await using client = await connect(server.address);
    await client.using('report', () => undefined);

    proxy.heal();
    await server.logged(({ event }) => event === 'intents_up');
    for (const each of deployment.servers) await metric(each, 'holdfast_intents_available 1');
    await expectReports(false);
    expect(logged('intents_down')).to.equal(1);
    await postgres.halt();
    await expectReports(true);
    await eventually(PATIENCE_MS, 'the second outage', () => logged('intents_down') === 2 || undefined);
    await metric(server, 'holdfast_intents_available 0');
  });

  it('reports a server that keeps its records in a copy of the database, but none behind a pooler', async () => {
    const deployment = new Deployment({ store: 'redis', nodes: 1 });
    deployments.push(deployment);
    await deployment.start();
    const primary = deployment.own(await PostgresServer.start({ durable: true }));
    const pooler = deployment.own(await startPgBouncer(primary, 4));
    const using = (port: number) =>
      deployment.addServer({ args: ['--intents-url', `postgres://postgres@127.0.0.1:${port}/postgres`] });
    const [direct, pooled] = [await using(primary.port), await using(pooler.port)];
    const copy = deployment.own(await primary.startStandby());
    // A server cannot start on the copy, so its address leads there only later.
    const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${primary.port}`));
    const stray = await using(Number(proxy.address.split(':')[1]));
    await copy.promote();
    proxy.redirect(copy.port);
    proxy.cut();
    proxy.heal();
    for (const each of [direct, pooled, stray]) await metric(each, 'holdfast_intents_apart 1');
    const { stdout } = await doctor(direct.address);
    expect(stdout.match(/^error +--intents-url.*record databases differ/gm), stdout).to.have.length(2);
    const reported = direct.logs.filter(({ event }) => event === 'intents_apart').map((line) => line['server']);
    expect(reported).to.deep.equal([stray.logs.find(({ event }) => event === 'ready')?.['serverId']]);
  });

  for (const [store, fault, repair] of [
    ['redis', "alter system set synchronous_standby_names = 'missing'", 'alter system reset synchronous_standby_names'],
    ['postgres', 'begin; lock holdfast.intents in share mode', 'rollback'],
  ] as const) {
    it(`reports records that take no writes beside locks on ${store}, also afterwards`, async () => {
      const deployment = new Deployment({ store, nodes: 1 });
      deployments.push(deployment);
      await deployment.start();
      const postgres = store === 'redis' ? deployment.own(await PostgresServer.start({ durable: true })) : undefined;
      const args = postgres ? ['--intents-url', `postgres://postgres@127.0.0.1:${postgres.port}/postgres`] : [];
      await deployment.addServers([{ args }]);
      const server = deployment.server();
      await using client = await connect(server.address);
      await client.once('payment', {}, () => 'paid');
      const admin = (await postgres?.client()) ?? deployment.database.client;
      try {
        for (const [statement, value, report] of [
          [fault, 0, /^error +--\w+-url: the database cannot be used/],
          [repair, 1, /^warning +records: .* failed for \d+ s/m],
        ] as const) {
          await admin.query(statement);
          await admin.query('select pg_reload_conf()');
          await metric(server, `holdfast_intents_available ${value}`);
          await client.using('report', () => undefined);
          expect(await doctor(server.address))
            .to.include({ code: 0 })
            .and.property('stdout')
            .that.matches(report);
        }
      } finally {
        if (postgres) await admin.end();
      }
    });
  }

  it('says that flushed Redis nodes have lost their data, also after the pause', async () => {
    const deployment = new Deployment({
      store: 'redis',
      nodes: 3,
      servers: 2,
      args: ['--max-ttl', '3s', '--default-ttl', '3s', '--redis-window', '2s'],
    });
    deployments.push(deployment);
    const server = (await deployment.start()).server();
    await Promise.all(deployment.redises.map((redis) => redis.client.flushall()));
    await server.logged(({ event }) => event === 'not_granting');
    const report = await eventually(PATIENCE_MS, 'the end of the pause', async () => {
      const { code, stdout } = await doctor(server.address);
      return code === 0 && stdout.includes('granted nothing') ? stdout : undefined;
    });
    expect(report).to.match(/^warning +store: granted nothing for \d+ s.*has lost its data/m);
  });

  for (const store of ['postgres', 'redis'] as const)
    it(`warns against a restart if the database takes no new connections, with locks on ${store}`, async () => {
      const deployment = new Deployment({ store, nodes: 1 });
      deployments.push(deployment);
      await deployment.start();
      const postgres = deployment.own(await PostgresServer.start({ durable: true }));
      const admin = await postgres.client();
      deployment.own({ stop: () => admin.end() });
      await admin.query('create role app login; grant create on database postgres to app');
      const url = postgres.url('postgres', 'app');
      const { address } = await deployment.addServer(
        store === 'redis' ? { args: ['--intents-url', url] } : { urls: [url] },
      );
      await using client = await connect(address);
      await client.once('first', {}, () => 'paid');
      for (const [change, cause] of [
        ['connection limit 1', 'too many'],
        ['nologin', 'not permitted'],
      ] as const) {
        await admin.query(`alter role app ${change}`);
        const { code, stdout } = await doctor(address);
        expect(stdout).to.match(new RegExp(`^error .*takes no new connections .*${cause}.*\\n.*do not restart`));
        expect([code, (await client.once(cause, {}, () => 'paid')).result]).to.deep.equal([0, 'paid']);
      }
      await postgres.halt();
      const outage = await doctor(address);
      expect(outage.stdout).to.match(/^error .*(grants nothing|idempotency key fail)/);
      expect(outage.code).to.equal(store === 'postgres' ? 69 : 0);
    });

  it('names a store that no server reaches before the split that this suggests', async () => {
    const deployment = await deploy(0);
    const urls = [deployment.database.server.url('missing')];
    const servers = await Promise.all([1, 2].map(() => deployment.launch({ urls })));
    const { code, stdout } = await doctor(...servers.map(({ address }) => address));
    expect(stdout).to.match(/^error +store: grants nothing.*"missing".*may use different stores/s);
    expect(code).to.equal(69);
  });

  it('warns of up to 20 unknown outcomes after a restart, but of neither ticks nor running work', async () => {
    const deployment = await deploy(1);
    const { address } = deployment.server();
    await using client = await connect(address);
    const fail = (key: string) => client.once(key, {}, () => Promise.reject(new Error('timeout'))).catch(String);
    const keys = async (): Promise<readonly string[]> =>
      JSON.parse((await runHoldfast(['doctor', '--json'], { server: address })).stdout)
        .filter(({ subject }: { subject: string }) => subject.includes('key'))
        .map(({ subject }: { subject: string }) => subject);
    await Promise.all(['blocked', 'holdfast-job/report@8200000000000'].map(fail));
    await deployment.server().kill('SIGTERM');
    await deployment.restart(1);
    let isBusy = true;
    const load = Array.from({ length: 30 }, async () => {
      while (isBusy) await client.once(crypto.randomUUID(), {}, () => 'paid');
    });
    const { result } = await client.once('running', {}, keys).finally(() => (isBusy = false));
    await Promise.all(load);
    expect(result).to.deep.equal(['key blocked']);
    await Promise.all(Array.from({ length: 20 }, (_, index) => fail(`more/${index}`)));
    expect((await keys()).slice(20)).to.deep.equal(['idempotency keys']);
  });

  it('says nothing of records to a service that keeps none, however often it is asked', async () => {
    const deployment = new Deployment({ store: 'redis', nodes: 1, servers: 1 });
    deployments.push(deployment);
    await deployment.start();
    for (const _ of [1, 2, 3, 4]) {
      const { code, stdout, stderr } = await doctor(...deployment.addresses);
      expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
      expect(stdout)
        .to.include('--long-held')
        .and.not.match(/idempotency|jobs/);
    }
  });

  it('counts a key with an unknown outcome until it is settled at any server', async () => {
    const deployment = await deploy(2);
    await using client = await connect(deployment.server(1).address);
    const pay = (): Promise<unknown> => client.once('payment', {}, () => Promise.reject(new Error('timeout')));
    await pay().catch(() => undefined);
    expect(await pay().catch((error: { code: string }) => error.code)).to.equal('OUTCOME_UNKNOWN');
    await metric(deployment.server(1), 'holdfast_intents_blocked 1');
    await runHoldfast(['intents', 'settle', 'payment', '--not-done'], { server: deployment.server(2).address });
    await metric(deployment.server(1), 'holdfast_intents_blocked 0');
  });
});
