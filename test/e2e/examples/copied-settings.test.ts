import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { parse } from 'yaml';
import { runHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ProxyTls } from '#support/proxy-tls.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const DEPLOYMENT = 'docs/operations/deployment.md';
const SCHEDULERS = 'docs/guides/scheduled-jobs.md';

type Variables = Record<string, string>;

const block = (page: string, part: string): string =>
  blocksOf(page, pageText(page)).find(({ text }) => text.includes(part))?.text ?? expect.fail(`no block with ${part}`);
const assignments = (text: string): Variables =>
  Object.fromEntries([...text.matchAll(/^(?:Environment=)?(HOLDFAST_\w+)=(.*)$/gm)].map(([, ...pair]) => pair));

function cronJobVariables(): Variables {
  const { containers, volumes } = parse(block(SCHEDULERS, 'kind: CronJob')).spec.jobTemplate.spec.template.spec;
  const [{ env, volumeMounts }] = containers;
  expect(volumeMounts).to.deep.equal([{ name: volumes[0].name, mountPath: '/etc/billing' }]);
  return Object.fromEntries(env.map(({ name, value }) => [name, value]));
}

describe("the manual's settings for schedulers", () => {
  let tls: ProxyTls;
  let server: ServerProcess;

  before(async () => {
    tls = await ProxyTls.create();
    writeFileSync(tls.authority.path('ca.crt'), tls.authority.pem);
    writeFileSync(tls.authority.path('app.token'), tls.clientOptions.token);
    server = await startServer({ args: tls.serverFlags });
  });
  after(async () => {
    await server.stop();
    tls.authority.remove();
  });

  for (const [scheduler, variables] of Object.entries({
    crontab: () => assignments(block(SCHEDULERS, 'PATH=')),
    timer: () => assignments(block(SCHEDULERS, 'OnCalendar=')),
    CronJob: cronJobVariables,
  })) {
    it(`let a ${scheduler} reach a server that requires TLS and a token`, async () => {
      const relocate = (value: string): string =>
        value.replace('/etc/billing', tls.authority.path('')).replace(/[\w.-]+:7420/g, server.address);
      const env = Object.fromEntries(Object.entries(variables()).map(([name, value]) => [name, relocate(value)]));
      expect(env).to.have.property('HOLDFAST_SERVER').that.includes(server.address);
      const flags = ['--at', 'now', '--within', '30s', '--since', '1970-01-01'];
      const { code, stdout, stderr } = await runHoldfast(['tick', scheduler, ...flags, '--', 'echo', 'ran'], { env });
      expect({ code, stdout }, stderr).to.deep.equal({ code: 0, stdout: 'ran\n' });
    });
  }
});

// No test runs systemd, Docker or Prometheus, so these only keep the settings whose defaults fail there.
describe('the files that operators copy', () => {
  it('let systemd restart the server without limit, and keep its log', () => {
    const [unit, service] = block(DEPLOYMENT, '[Service]').split('[Service]');
    expect(unit).to.match(/^StartLimitIntervalSec=0$/m);
    expect(service).to.match(/^LogRateLimitBurst=\d{7,}$/m);
  });

  it('start every service of Compose again after Docker restarts', () => {
    for (const file of ['compose.yaml', 'compose.single.yaml']) {
      const { services } = parse(pageText(`ops/docker/${file}`));
      for (const name of Object.keys(services)) expect(services[name].restart, name).to.equal('unless-stopped');
    }
  });

  it('keep nginx from waiting for a stopped replica', () => {
    const settings = pageText('ops/docker/nginx.conf');
    for (const kind of ['grpc', 'proxy']) expect(settings).to.match(new RegExp(`${kind}_connect_timeout [1-3]s;`));
  });

  it('let Prometheus evaluate the alerts as often as it scrapes', () => {
    const { global } = parse(block(DEPLOYMENT, 'scrape_configs'));
    expect(global).to.deep.equal({ scrape_interval: '15s', evaluation_interval: '15s' });
  });
});
