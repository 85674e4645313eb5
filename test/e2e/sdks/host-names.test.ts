import { delimiter, join } from 'node:path';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { awaitAll } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { ROOT } from '#support/project-root.js';
import type { Sdk } from '#support/sdks/clients.js';
import type { Job } from '#support/sdks/protocol.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import type { ServerProcess } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const NAME = 'replicas.test';
const [REFUSING, DEAD, FIRST, SECOND] = ['127.0.0.2', '127.0.0.3', '127.0.0.4', '127.0.0.5'];
const RESOLVER = join(ROOT, 'test/support/resolver');
const TTL = 8;

/** A listener with a full backlog drops connection requests, as a machine that is down does. */
const DEAD_MACHINE = `import socket, sys
addresses = [("${DEAD}", int(port)) for port in sys.argv[1:]]
sockets = [(socket.create_server(each, backlog=0), socket.create_connection(each)) for each in addresses]
print("down")
sys.stdin.read()`;

describe('every SDK, given a host name with several addresses and TLS,', () => {
  let authority: CertificateAuthority;
  let deployment: Deployment;
  let storeOfFirst: TcpProxy;
  let first: ServerProcess;
  let ports: readonly string[];

  beforeEach(async () => {
    authority = new CertificateAuthority();
    const { cert, key } = authority.issue('replica', { names: `DNS:${NAME}` });
    const args = ['--tls-cert', cert, '--tls-key', key, '--http-hosts', NAME, '--metrics-listen', 'off'];
    deployment = await new Deployment({ store: 'postgres', args }).start();
    const url = new URL(deployment.database.url);
    storeOfFirst = deployment.own(await TcpProxy.start(url.host));
    url.host = storeOfFirst.address;
    const listen = (host: string, [grpc, http]: readonly string[]) =>
      ['--listen', `${host}:${grpc}`, '--http-listen', `${host}:${http}`] as const;
    first = await deployment.addServer({ urls: [url.href], args: listen(FIRST, ['0', '0']) });
    ports = [first.address, first.httpUrl].map((address) => address.slice(address.lastIndexOf(':') + 1));
    await deployment.addServer({ args: listen(SECOND, ports) });
  });
  afterEach(async () => {
    await Promise.all([Worker.killAll(), PythonProgram.killAll()]);
    await deployment.stop();
    authority.remove();
  });

  function start(sdk: Sdk, addresses: readonly string[], job: Job): Worker {
    const endpoint = { address: `${NAME}:${ports[0]}`, httpUrl: `https://${NAME}:${ports[1]}` };
    const env = {
      TEST_ADDRESSES: addresses.join(),
      PYTHONPATH: [RESOLVER, process.env['PYTHONPATH']].join(delimiter),
      NODE_OPTIONS: `--import ${JSON.stringify(join(RESOLVER, 'node.mjs'))}`,
      no_proxy: NAME,
    };
    return new Worker(sdk, [endpoint], { names: [sdk], ttl: TTL, ca: authority.file, ...job }, env);
  }

  /** Takes a lock with each SDK, causes a fault, and expects the locks to stay held for longer than their TTL. */
  async function keepsLeases(addresses: readonly string[], fault: () => void): Promise<void> {
    const holders = await withEachSdk(async (sdk) => {
      const holder = start(sdk, addresses, {});
      await holder.next('held');
      return holder;
    });
    fault();
    await awaitAll(
      holders.map(async (holder) => {
        const rival = start('go', [SECOND], { names: [holder.sdk], name: 'rival', wait: TTL + 1 });
        const { outcome } = await Promise.any([rival.next('ended'), rival.next('held')]);
        expect(outcome, holder.output).to.equal('held');
        expect(holder.output).not.to.contain('stopped');
      }),
    );
  }

  it('passes over a refusing and a dead machine, and keeps its lease when its replica freezes', async () => {
    await new PythonProgram(['-c', DEAD_MACHINE, ...ports]).prints(/down/);
    await keepsLeases([REFUSING, DEAD, FIRST, SECOND], () => first.signal('SIGSTOP'));
  });

  it('keeps its lease when its replica still answers but has lost the store', () =>
    keepsLeases([FIRST, SECOND], () => storeOfFirst.cut(true)));
});
