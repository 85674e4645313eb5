import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { parse, parseAllDocuments } from 'yaml';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';
import { makeToken } from '../../../server/src/access/tokens.js';

const read = (path: string): string => readFileSync(join(ROOT, 'ops', path), 'utf8');

/** Runs servers with the settings of the manifests, but on free loopback ports and without containers. */
describe('the manifests in ops', () => {
  const authority = new CertificateAuthority();
  let postgres: PostgresServer;
  let server: ServerProcess | undefined;

  const start = async (env: Record<string, string>): Promise<ServerProcess> => {
    const { stderr } = await runServer({ env: { ...env, HOLDFAST_MIN_TTL: 'invalid' } });
    // All invalid settings are reported together, so this shows that the public addresses are accepted.
    expect(stderr).to.include('HOLDFAST_MIN_TTL').and.not.include('LISTEN');
    server = await startServer({ env, args: ['--http-listen', '127.0.0.1:0'] });
    expect(server.logs.map(({ event }) => event)).not.to.include('unknown_variable');
    return server;
  };

  before(async () => {
    postgres = await PostgresServer.start({ durable: true });
  });
  afterEach(() => server?.stop());
  after(async () => {
    await postgres.stop();
    authority.remove();
  });

  const checkHealth = (...variables: string[]): Promise<string> =>
    run('env', `HOLDFAST_LISTEN=${server?.address}`, ...variables, process.execPath, 'ops/docker/health-check.cjs');

  for (const file of ['compose.yaml', 'compose.single.yaml']) {
    it(`${file}: the server grants, and the image's health check passes`, async () => {
      const { environment, volumes } = parse(read(`docker/${file}`)).services.holdfast;
      if (environment.HOLDFAST_CREATE_STORE) expect(volumes).to.deep.equal(['data:/data']);
      const database = environment.HOLDFAST_POSTGRES_URL && { HOLDFAST_POSTGRES_URL: postgres.url() };
      const { address } = await start({ ...environment, ...database });
      await using client = await connect(address);
      await client.using('compose', () => undefined);
      await eventually(PATIENCE_MS, 'a passing health check', () => checkHealth().catch(() => undefined));
    });
  }

  it('Kubernetes: the server grants, and only its readiness probe fails without the database', async () => {
    const documents = parseAllDocuments(read('kubernetes/holdfast.yaml')).map((document) => document.toJS());
    const [container] = documents.find(({ kind }) => kind === 'StatefulSet').spec.template.spec.containers;
    const { line, token } = makeToken('app');
    const { cert, key } = authority.issue('holdfast').pem;
    const secret = {
      'postgres-url': `${postgres.url()}\n`,
      'tls.crt': cert,
      'tls.key': key,
      tokens: line,
      permissions: 'app acquire *\n',
    };
    for (const [name, text] of Object.entries(secret)) writeFileSync(authority.path(name), text);
    const env = container.env.map(({ name, value }) => [
      name,
      value.replace(/^\/(?:secrets|tls)\/(.*)/, authority.path('$1')),
    ]);
    const { address, httpUrl } = await start(Object.fromEntries(env));
    const probe = async (kind: string): Promise<number> => {
      const [response] = await once(get(httpUrl + container[kind].httpGet.path, { ca: authority.pem }), 'response');
      return response.resume().statusCode;
    };
    await using client = await connect(address, { token, tls: { ca: authority.pem } });
    await client.using('kubernetes', () => undefined);
    await eventually(PATIENCE_MS, 'ready', async () => (await probe('readinessProbe')) === 200 || undefined);
    await Promise.all([checkHealth(), checkHealth('HOLDFAST_TLS_CERT=set')]);
    await postgres.stop();
    await eventually(PATIENCE_MS, 'not ready', async () => (await probe('readinessProbe')) === 503 || undefined);
    expect(await probe('livenessProbe')).to.equal(200);
    const { periodSeconds, failureThreshold } = container.livenessProbe;
    expect(periodSeconds * (failureThreshold - 1), 'seconds of failures before a restart').to.be.at.least(60);
    expect(await checkHealth().catch(String)).to.include('not serving');
  });
});
