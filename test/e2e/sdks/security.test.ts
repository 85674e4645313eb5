import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { has, usesHttp } from '#support/sdks/clients.js';
import type { Job } from '#support/sdks/protocol.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import { runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

describe('every SDK, with mutual TLS and tokens,', () => {
  let authority: CertificateAuthority;
  let server: ServerProcess;
  let job: Job;

  before(async () => {
    authority = new CertificateAuthority();
    const [own, { cert, key }] = [authority.issue('localhost'), authority.issue('worker')];
    const { stdout, stderr } = await runServer({ args: ['token', 'worker'] });
    writeFileSync(authority.path('tokens'), stdout);
    const tls = ['--tls-cert', own.cert, '--tls-key', own.key, '--tls-client-ca', authority.file];
    server = await startServer({
      args: [...tls, '--tokens', authority.path('tokens'), '--http-listen', '127.0.0.1:0'],
    });
    // The token ends with a newline, as when it is read from a file.
    job = { ca: authority.file, cert, key, token: `${stderr}\n`, wait: 0 };
  });
  afterEach(() => Worker.killAll());
  after(async () => {
    await server.stop();
    authority.remove();
  });

  it('holds a lock, and reaches a local server despite proxy variables', async () => {
    const proxy = await TcpProxy.start(server.address);
    const variables = ['http_proxy', 'https_proxy', 'HTTP_PROXY', 'HTTPS_PROXY', 'grpc_proxy'];
    const env = Object.fromEntries(variables.map((variable) => [variable, `http://${proxy.address}`]));
    try {
      await withEachSdk(async (sdk) => {
        const worker = new Worker(sdk, [server], { ...job, names: [sdk] }, { ...env, no_proxy: '', NO_PROXY: '' });
        await worker.next('held');
        await worker.finish();
      });
      expect(proxy.asked).to.equal(0);
    } finally {
      await proxy.stop();
    }
  });

  it('takes its address, namespace and credentials from the environment', async () => {
    writeFileSync(authority.path('token'), job.token ?? '');
    const env = {
      HOLDFAST_SERVER: server.address,
      HOLDFAST_NAMESPACE: 'shop',
      HOLDFAST_CA: job.ca,
      HOLDFAST_CLIENT_CERT: job.cert,
      HOLDFAST_CLIENT_KEY: job.key,
      HOLDFAST_ACCESS_TOKEN_FILE: authority.path('token'),
      HOLDFAST_ACCESS_TOKEN: '',
      HOLDFAST_TOKEN: '17',
    };
    await withEachSdk(async (sdk) => {
      const http = usesHttp(sdk) ? { HOLDFAST_HTTP_SERVER: server.httpUrl } : {};
      const worker = new Worker(sdk, [], { names: [sdk], fromEnv: true }, { ...env, ...http });
      await worker.next('held');
      // The ordinary constructor ignores the variables.
      const other = { ...env, HOLDFAST_NAMESPACE: 'other', HOLDFAST_TLS: 'perhaps' };
      await new Worker(sdk, [server], { ...job, names: [sdk], namespace: 'shop' }, other).ends('held');
      const { message } = await new Worker(sdk, [], { names: [sdk], fromEnv: true }, other).ends('refused');
      expect(message).to.contain('HOLDFAST_TLS');
      await worker.finish();
    });
  });

  it('reports a wrong token without waiting or printing it', async () => {
    await withEachSdk(async (sdk) => {
      const worker = new Worker(sdk, [server], { ...job, names: [sdk], token: 'wrong-secret', wait: 3_600 });
      expect((await worker.ends('refused')).message).to.match(/token/);
      expect(worker.output).not.to.contain('wrong-secret');
    });
  });

  it('does not trust a server of another authority', async () => {
    const other = new CertificateAuthority('other authority');
    try {
      await withEachSdk((sdk) => {
        const worker = new Worker(sdk, [server], { ...job, names: [sdk], ca: other.file });
        return worker.ends(has(sdk, 'session') ? 'refused' : 'unavailable');
      });
    } finally {
      other.remove();
    }
  });
});
