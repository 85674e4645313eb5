import { join } from 'node:path';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { Child } from '#support/child.js';
import { ROOT } from '#support/project-root.js';
import { startServer } from '#support/server-process.js';
import { runIn, suiteFolder } from './support/dist.js';

const LIBRARIES = [
  'sentry-sdk==3.1.0',
  'opentelemetry-sdk==1.46.2',
  'opentelemetry-instrumentation-grpc==0.67b2',
  'opentelemetry-instrumentation-threading==0.67b2',
];
const PROGRAM = join(ROOT, 'test/support/sdks/monitored.py');
/** Each lock of the program, with the request that acquires it. */
const ACQUIRES = [
  ['export', 'holder'],
  ['export', 'waiter'],
  ['signal', 'signaller'],
  ['warm-up', 'first'],
];

describe('the Python SDK under monitoring agents', () => {
  const folder = suiteFolder();
  let authority: CertificateAuthority;
  let python: string;

  before(async function () {
    this.timeout(900_000);
    authority = new CertificateAuthority();
    python = join(await runIn(ROOT, 'scripts/tools/python-env'), 'bin/python');
    await runIn(folder, python, '-m', 'pip', 'install', '--quiet', '--target', 'site', ...LIBRARIES);
  });
  after(() => authority.remove());

  for (const agents of ['Sentry', 'OpenTelemetry', 'Sentry,OpenTelemetry']) {
    for (const hasTls of [false, true]) {
      const title = `waits, extends and watches across a restart under ${agents}, ${hasTls ? 'with' : 'without'} TLS`;
      it(title, async () => {
        const { cert, key } = authority.issue('server', { names: 'IP:127.0.0.1' });
        const args = hasTls ? ['--tls-cert', cert, '--tls-key', key] : [];
        const dataDir = join(folder, `data-${agents}-${hasTls}`);
        let server = await startServer({ args, dataDir });
        const env = { PYTHONPATH: `${join(ROOT, 'sdks/python/src')}:${join(folder, 'site')}` };
        const command = [python, '-Bu', PROGRAM, agents, server.address, ...(hasTls ? [authority.file] : [])];
        const service = new Child(command, { env, stdio: 'pipe' });
        try {
          await service.until('an extension beside a wait', () => service.output.includes('restart\n') || undefined);
          await server.stop();
          server = await startServer({ args: [...args, '--listen', server.address], dataDir });
          service.send({});
          const { code, stderr, stdout } = await service.result();
          expect(code, stderr).to.equal(0);

          const calls: string[][] = JSON.parse(stdout.replace('restart\n', ''));
          expect(calls.join()).to.match(/Watch.*heartbeat.*release.*resume/);
          const traced = agents.includes('OpenTelemetry') ? ACQUIRES : [];
          expect(calls.filter((call) => call.length > 1)).to.deep.equal(
            traced.map(([lock, request]) => [`acquire ${lock}`, request]),
          );
        } finally {
          await Promise.all([service.kill(), server.stop()]);
        }
      });
    }
  }
});
