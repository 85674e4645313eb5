import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { freePort } from '#support/free-port.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { requireRedis } from '#support/provide-redis.js';

const DEPLOYMENT = 'docs/operations/deployment.md';
const SCRIPT_SECONDS = 150;

/** Returns the shell blocks between a heading and the next one. */
function commandsBelow(page: string, heading: string): readonly string[] {
  const [, rest = expect.fail(`${page} has no heading ${heading}`)] = pageText(page).split(`\n## ${heading}\n`);
  const blocks = blocksOf(page, rest.split(/^#+ /m, 1).join(''));
  return blocks.filter(({ language }) => language === 'sh').map((block) => block.text);
}

/** Replaces the ports of the pages with free ones. The port after a server's may be taken, so metrics get any port. */
async function onFreePorts(script: string): Promise<string> {
  let moved = script.replaceAll('$((port + 1))', '0');
  for (const port of ['6381', '6382', '6383', '7440', '7450']) {
    moved = moved.replaceAll(new RegExp(`\\b${port}\\b`, 'g'), String(await freePort()));
  }
  return moved;
}

describe('the walk-through for two replicas', function () {
  this.timeout((SCRIPT_SECONDS + 30) * 1_000);
  let postgres: PostgresServer;

  before(async () => {
    postgres = await PostgresServer.start({ durable: true });
  });
  after(() => postgres.stop());

  for (const [store, page] of [
    ['PostgreSQL', DEPLOYMENT],
    ['Redis', 'docs/operations/redis.md'],
  ] as const) {
    it(`on ${store} ends with a service that runs a job`, async () => {
      requireRedis();
      const certificates = pageText('docs/getting-started.md').match(/^openssl .*$/gm) ?? [];
      const steps = commandsBelow(page, `Two replicas on ${store}`);
      const script = await onFreePorts(`
        trap 'cat log >&2; kill -KILL $(jobs -p)' EXIT
        ${certificates.join('\n')}
        ${commandsBelow(DEPLOYMENT, 'Certificates and tokens').join('')}
        { ${steps.slice(0, -1).join('')} } >log 2>&1
        until [ "$(grep -c '"event":"ready"' log)" -ge 2 ]; do kill -0 $!; sleep 0.1; done
        ${steps.at(-1)}
        export HOLDFAST_ACCESS_TOKEN_FILE=app.token
        holdfast tick billing --at now --within 1h --since 1970-01-01 -- echo billed`);
      const database = await postgres.newDatabase();
      const cwd = mkdtempSync(join(tmpdir(), 'holdfast-walk-through-'));
      const PATH = `${join(ROOT, 'node_modules/.bin')}:${process.env['PATH']}`;
      const env = { PATH, DATABASE_URL: database.url };
      try {
        const shell = spawn('timeout', [String(SCRIPT_SECONDS), 'bash', '-ec', script], {
          cwd,
          env,
          stdio: ['ignore', 'pipe', 'pipe'],
        });
        const [stdout, stderr, [code]] = await Promise.all([
          text(shell.stdout),
          text(shell.stderr),
          once(shell, 'close'),
        ]);
        expect(code, stdout + stderr).to.equal(0);
        expect(stdout.match(/\bserving\b/g), stdout).to.have.length(2);
        expect(stdout).not.to.include('more than it needs');
        expect(stdout).to.match(/^billed$/m);
      } finally {
        rmSync(cwd, { recursive: true });
        await database.stop();
      }
    });
  }
});
