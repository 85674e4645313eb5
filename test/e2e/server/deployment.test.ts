import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { parse } from 'yaml';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { type Block, blocksOf, pageText } from '#support/markdown-blocks.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { requireTools } from '#support/tools.js';
import { unknownVariables } from '../../../server/src/config/resolve.js';

const PAGE = 'docs/operations/deployment.md';
const UPGRADING = 'docs/operations/upgrading.md';
const REDIS_PAGE = 'docs/operations/redis.md';
const PORTS = /\b(638[123]|74[245][012])\b/g;
const SERVER = join(ROOT, 'server/dist/main.js');

for (const store of ['postgres', 'redis']) {
  // The tests follow the page in one shell, so each needs the servers that the first one starts.
  describe(`the deployment page on ${store}`, () => {
    const ports = new Map<string, number>();
    let postgres: PostgresServer;
    let folder: string;
    let shell: Child;

    /** Moves the page's addresses to free ports on loopback. */
    const relocate = (text: string): string =>
      text.replace(PORTS, (port) => String(ports.get(port))).replaceAll('0.0.0.0', '127.0.0.1');
    const readFile = (name: string): string => readFileSync(join(folder, name), 'utf8');

    function blocksBelow(heading: string, language: string, page = PAGE): readonly string[] {
      const sections = pageText(page).split(/^## /m);
      const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? expect.fail(`no heading ${heading}`);
      const applies = (block: Block): boolean => block.language === language && (block.words[0] ?? store) === store;
      return blocksOf(page, section).flatMap((block) => (applies(block) ? [block.text] : []));
    }

    /** Runs commands in the shell, and returns their output. A failed command ends the shell. */
    async function run(...commands: readonly string[]): Promise<string> {
      const [start, marker] = [shell.stdout.length, randomUUID()];
      const script = relocate(commands.join('\n'));
      shell.process.stdin?.write(`{\n${script}\n} </dev/null\necho ${marker}\n`);
      await shell.until(script, () => shell.stdout.includes(marker) || undefined);
      return shell.stdout.slice(start, shell.stdout.indexOf(marker));
    }

    /** Stands for `npm install`. */
    function install(command: string, program: string): void {
      const link = join(folder, 'node_modules/.bin', command);
      rmSync(link, { force: true });
      symlinkSync(program, link);
    }

    async function expectNoWarning(): Promise<void> {
      let report = '';
      await eventually(PATIENCE_MS, 'a report without the delays of a busy machine', async () => {
        report = await run('holdfast doctor');
        return !/takes \d+ ms to answer/.test(report) || undefined;
      });
      // A missing --long-held or --metrics-listen would be a note.
      expect(report).not.to.match(/^(error|warning|note +--)/m, report);
    }

    before(async () => {
      requireTools('curl', 'openssl', 'promtool', 'redis-server');
      for (const port of new Set((pageText(PAGE) + pageText(REDIS_PAGE)).match(PORTS)))
        ports.set(port, await freePort());
      folder = mkdtempSync(join(tmpdir(), 'holdfast-deployment-'));
      mkdirSync(join(folder, 'node_modules/.bin'), { recursive: true });
      install('holdfast', join(ROOT, 'client/dist/cli/main.js'));
      install('holdfast-server', SERVER);
      postgres = await PostgresServer.start({ durable: true });
      const admin = await postgres.client();
      for (const sql of ['create database app', ...blocksBelow('Settings', 'sql')]) await admin.query(sql);
      await admin.end();
      const env = { PATH: process.env['PATH'], DATABASE_URL: postgres.url('app', 'holdfast') };
      shell = new Child(['bash', '-e'], { cwd: folder, env, stdio: 'pipe' });
      await run("trap 'tail *.log >&2 || true; kill -KILL 0' EXIT");
    });
    after(async () => {
      await shell.kill();
      await postgres.stop();
      rmSync(folder, { recursive: true });
    });

    it('starts two servers, about which doctor has no warning', async () => {
      const [start = '', ...rest] = blocksBelow('Start the servers', 'sh');
      const [nodes = '', init = ''] = blocksBelow('Deployment', 'sh', REDIS_PAGE);
      await run(...blocksBelow('Certificates and tokens', 'sh'), ...blocksBelow('Settings', 'sh'), nodes, start);
      if (store === 'redis') {
        await run(`until [ "$(holdfast ls --nodes | grep -cE '^[abc] +\\S+ +quarantined')" = 3 ]; do sleep 1; done`);
      }
      await run(init, ...rest);
      await expectNoWarning();
    });

    it('lets the application keep records, logs its leases, and refuses everything else', async () => {
      const app = 'HOLDFAST_ACCESS_TOKEN_FILE=app.token holdfast';
      const output = await run(
        `${app} tick billing --at now --within 1h --since 1970-01-01 -- echo billed`,
        `${app} once orders/42 --server localhost:7440 -- echo paid`,
        `${app} once orders/42 --server localhost:7450 -- echo paid again`,
        `${app} run other -- true || echo $?`,
        'HOLDFAST_ACCESS_TOKEN_FILE= holdfast ls || echo $?',
      );
      expect(output).to.equal('billed\npaid\npaid\n77\n77\n');
      expect(await run('grep lease_granted 7440.log')).to.include('intent:orders/42');
    });

    it('gives programs addresses that answer over gRPC and over HTTP', async () => {
      const curl = `curl --silent --show-error --fail --cacert $HOLDFAST_CA --oauth2-bearer $(cat $HOLDFAST_ACCESS_TOKEN_FILE) \
        -H 'Content-Type: application/json' -d '{"names":["orders/'$address'"],"key":"${randomUUID()}"}'`;
      const output = await run(
        ...blocksBelow('Connecting your programs', 'sh'),
        '(set -a; . ./app.env; holdfast run orders/1 -- echo locked; IFS=,; for address in $HOLDFAST_HTTP_SERVER; do',
        `${curl} https://$address/holdfast.v1.LockService/Acquire; done)`,
      );
      expect(output).to.include('locked');
      const validities = [...output.matchAll(/"validMs":"(\d+)"/g)].map(([, ms]) => Number(ms));
      expect(validities).to.have.length(2);
      if (store === 'postgres') expect(Math.min(...validities)).to.be.above(30_000);
    });

    it('serves the console, and the metrics that its Prometheus configuration asks for', async () => {
      const curl = 'curl --silent --show-error --fail --cacert';
      expect(await run(`${curl} ca.pem https://localhost:7442/`)).to.include('<html');
      const [config = ''] = blocksBelow('Alerts', 'yaml');
      writeFileSync(join(folder, 'prometheus.yml'), config);
      copyFileSync(join(ROOT, 'ops/prometheus/alerts.yml'), join(folder, 'alerts.yml'));
      expect(await run('promtool check config prometheus.yml')).to.match(/[1-9]\d+ rules found/);
      const [job] = parse(config).scrape_configs;
      expect(readFile('alerts.yml')).to.include(`up{job="${job.job_name}"}`);
      const credentials = `${job.tls_config.ca_file} --oauth2-bearer $(cat ${job.authorization.credentials_file})`;
      const metrics = await run(`${curl} ${credentials} ${job.scheme}://{${job.static_configs[0].targets}}/metrics`);
      expect(metrics.match(/^holdfast_store_available 1$/gm)).to.have.length(2);
    });

    it('runs a copy of the payments example, with the packages and permissions that its page names', async () => {
      const steps = blocksOf('', pageText('examples/payments/README.md')).find(({ language }) => language === 'sh');
      const [installation = '', ...commands] = (steps?.text ?? '').trim().split('\n');
      mkdirSync(join(folder, 'node_modules/@holdfast'));
      for (const name of ['@holdfast/client', ...installation.split(' ').slice(2)].map((each) =>
        each.replace(/@[\d.]+$/, ''),
      ))
        symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name));
      const admin = await postgres.client();
      await admin.query('create role app login; alter database app owner to app').finally(() => admin.end());
      const port = await freePort();
      const pay = `curl --silent --show-error --fail http://127.0.0.1:${port}/payments --oauth2-bearer ann-1 \
        -H 'Idempotency-Key: rent' -H 'Content-Type: application/json' -d '{"to":"bob","cents":500}'`;
      const logged = (text: string): string => `until grep -q '${text}' app.log; do kill -0 $!; sleep 0.1; done`;
      await run(
        `export PORT=${port} CHECKOUT='${ROOT}' APP_DATABASE_URL=${postgres.url('app', 'app')}; npm init --yes`,
        `${commands.join('\n')} >app.log 2>&1 &`,
        logged('listening'),
      );
      expect(await run(pay, pay, logged('notice 1'))).to.equal('{"id":1,"balance":9500}'.repeat(2));
      await run('until holdfast jobs statements | grep -qw done; do sleep 0.1; done', 'kill $!; wait $!');
      expect(readFile('app.log')).not.to.include('failed');
    });

    it('keeps a lease through restarts on the previous release, and through the upgrade from it', async () => {
      const credentials = { tls: { ca: readFile('ca.pem') }, token: readFile('app.token').trim() };
      await using client = await connect(['localhost:7440', 'localhost:7450'].map(relocate), credentials);
      await using lease = await client.acquire('notifier');
      const countOldServers = async (): Promise<number> =>
        (await run('holdfast servers')).split(` ${PREVIOUS_RELEASE.version} `).length - 1;

      install('holdfast-server', PREVIOUS_RELEASE.program);
      await run(...blocksBelow('Rolling deploys', 'sh'));
      expect(await countOldServers()).to.equal(2);
      install('holdfast-server', SERVER);
      const check = blocksOf('', pageText(UPGRADING)).map(({ text }) => text);
      expect(check.join('')).to.include('--check');
      await run(...check, ...blocksBelow('Rolling deploys', 'sh'));
      expect(await countOldServers()).to.equal(0);

      await lease.extend();
      expect(await run('holdfast ls notifier')).to.include(String(lease.token));
      await expectNoWarning();
    });

    it("starts a server with the unit's command, and only the files that the page copies", async () => {
      const [, files = ''] = /Copy (.*) to `\/etc\/holdfast`/.exec(pageText(PAGE)) ?? [];
      const [, command = ''] = /^ExecStart=(.*)$/m.exec(pageText(PAGE)) ?? [];
      await run(
        `mkdir etc; cp ${files.replace(/[`,]| and/g, '')} etc`,
        `(cd etc; exec ${command.replace('/opt/holdfast', '..')}) 2>unit.log &`,
        'until curl --silent --fail --cacert ca.pem https://localhost:7422/readyz; do kill -0 $!; sleep 0.2; done',
      );
    });
  });
}

describe('the documented deployment', () => {
  it('runs the server in the image with the Node.js flag that the sizing page gives for npm', () => {
    const [, entrypoint = '[]'] = /^ENTRYPOINT (.*)$/m.exec(pageText('ops/docker/Dockerfile')) ?? [];
    const [program, flag = ''] = JSON.parse(entrypoint) as string[];
    expect(pageText('docs/operations/sizing.md')).to.include(`\`${program} ${flag} "$(which holdfast-server)"\``);
    expect(pageText(PAGE)).to.include(`ExecStart=/usr/bin/env ${program} ${flag} `);
    expect(spawnSync(process.execPath, [flag, '--eval', '']).status).to.equal(0);
  });

  it('has a valid unit file, if systemd is installed', () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-unit-'));
    const file = join(folder, 'holdfast.service');
    writeFileSync(file, blocksOf(PAGE, pageText(PAGE)).find(({ words }) => words.includes('unit'))?.text ?? '');
    const { error, stderr, status } = spawnSync('systemd-analyze', ['verify', '--man=no', file], { encoding: 'utf8' });
    rmSync(folder, { recursive: true });
    if (error !== undefined) expect(error).to.have.property('code', 'ENOENT');
    else expect({ stderr, status }).to.deep.equal({ stderr: '', status: 0 });
  });

  it('uses only known environment variables', () => {
    const text = pageText(PAGE) + pageText(REDIS_PAGE);
    const named = [...text.matchAll(/HOLDFAST_\w+/g)].map(([name]) => [name, 'x'] as const);
    expect(named).to.have.length.above(2);
    expect(unknownVariables(Object.fromEntries(named))).to.deep.equal([]);
  });
});
