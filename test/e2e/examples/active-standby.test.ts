import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { freePort } from '#support/free-port.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { startNginx } from '#support/nginx.js';
import { ProxyTls } from '#support/proxy-tls.js';
import { requireTools } from '#support/tools.js';

const PAGE = 'docs/operations/proxies.md';

/** Returns the page's settings for a balancer, with the addresses of the deployment. */
function settingsFor(balancer: string, deployment: Deployment): string {
  const block = blocksOf(PAGE, pageText(PAGE)).find(({ language }) => language === balancer);
  return (block?.text ?? '').replace(/holdfast-([abc]):7420( port 7422)?/g, (_, letter, check) => {
    const { address, httpUrl } = deployment.server('abc'.indexOf(letter) + 1);
    return check ? `${address} port ${new URL(httpUrl).port}` : address;
  });
}

async function startHaproxy(settings: string, tls: ProxyTls) {
  requireTools('haproxy');
  const address = `127.0.0.1:${await freePort()}`;
  const file = tls.authority.path('haproxy.cfg');
  writeFileSync(file, settings.replace('bind :7420', `bind ${address}`));
  const child = spawn('haproxy', ['-db', '-q', '-f', file], { stdio: ['ignore', 'ignore', 'inherit'] });
  const closed = once(child, 'close');
  return { address, stop: () => child.kill('SIGKILL') && closed };
}

const BALANCERS = {
  haproxy: startHaproxy,
  nginx: (settings: string) => startNginx(settings.replace('listen 7420', 'listen LISTEN')),
};

for (const [name, start] of Object.entries(BALANCERS)) {
  describe(`${PAGE}: ${name} with TLS and one active replica`, () => {
    let tls: ProxyTls;
    let deployment: Deployment;
    let clients: readonly Client[] = [];

    beforeEach(async () => {
      tls = await ProxyTls.create();
      const args = [...tls.serverFlags, '--max-connection-age', '2s'];
      deployment = await new Deployment({ store: 'postgres', args }).start();
      deployment.servers.push(...(await awaitAll([1, 2, 3].map(() => deployment.launch()))));
      await Promise.all(deployment.servers.map((server) => tls.ready(server.httpUrl)));
    });
    afterEach(async () => {
      await Promise.all(clients.map((client) => client.close()));
      await deployment.stop();
      tls.authority.remove();
    });

    /** Repeats `load` until one replica has answered all acquires for longer than the age limit. */
    const busyReplica = (load: () => Promise<unknown>): Promise<number> =>
      eventually(PATIENCE_MS, 'all clients to use one replica', async () => {
        const counts = () => Promise.all(deployment.running.map((server) => tls.acquiresAt(server)));
        const [before, untilMs] = [await counts(), performance.now() + 2_500];
        while (performance.now() < untilMs) await load();
        const after = await counts();
        const [busy, ...others] = deployment.running.filter((_, index) => after[index] !== before[index]);
        return busy && others.length === 0 ? deployment.servers.indexOf(busy) + 1 : undefined;
      });

    it('keeps the clients together when that replica is killed and when it returns', async () => {
      const { address } = deployment.own(await start(tls.withPaths(settingsFor(name, deployment)), tls));
      clients = await Promise.all([1, 2, 3, 4].map(() => connect(address, tls.clientOptions)));
      const leases = await Promise.all(clients.map((client, index) => client.acquire(`kept/${index}`)));
      const contend = () => Promise.all(clients.map((client) => client.using('account', async () => undefined)));

      const active = await busyReplica(contend);
      await Promise.all([contend(), deployment.server(active).kill()]);
      expect(await busyReplica(contend)).not.to.equal(active);
      const { address: grpc, httpUrl } = deployment.server(active);
      const args = ['--listen', grpc, '--http-listen', new URL(httpUrl).host];
      deployment.servers[active - 1] = await deployment.launch({ args });
      await eventually(
        PATIENCE_MS,
        'the clients to return',
        async () => (await busyReplica(contend)) === active || undefined,
      );
      expect(leases.map((lease) => lease.state)).to.deep.equal(['held', 'held', 'held', 'held']);
    });
  });
}
