import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';
import { runIn, suiteFolder } from './support/dist.js';

const PAGE = 'docs/guides/openapi.md';
const METHODS_PAGE = 'docs/reference/http-methods.md';
const PROGRAMS = join(ROOT, 'test/packaging/install/java');
const SOURCES = [join(ROOT, 'examples/java/Locks.java'), join(PROGRAMS, 'Call.java'), join(PROGRAMS, 'Holder.java')];
const PATHS = Object.keys(JSON.parse(pageText('proto/openapi.json')).paths);
const HTTP = ['--http-listen', '127.0.0.1:0'];
const TOKEN = /^\d{16}$/;
const TIME = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/;

interface JavaProgram {
  send(line: string): void;
  nextLine(): Promise<string>;
}

/** Parses JSON without the differences of form: Java writes empty lists, and no trailing zeros in a time. */
const parse = (json: string): Record<string, string> =>
  JSON.parse(json, (_, value) => {
    if (typeof value === 'string' && TIME.test(value)) return Date.parse(value);
    return Array.isArray(value) && value.length === 0 ? undefined : value;
  });

describe(`the Java client of ${PAGE}`, function () {
  this.timeout(900_000);
  const folder = suiteFolder();
  const project = join(folder, 'holdfast-java');
  const children: ChildProcess[] = [];
  let server: ServerProcess;
  let client: Client;
  let classpath: string;

  async function classpathOf(pom: string): Promise<string> {
    const file = join(folder, 'classpath');
    await runIn(folder, 'mvn', '--quiet', '--file', pom, 'dependency:build-classpath', `-Dmdep.outputFile=${file}`);
    return readFileSync(file, 'utf8');
  }

  function start(...args: readonly (string | number)[]): JavaProgram {
    const flags = ['-XX:TieredStopAtLevel=1', '-cp', classpath, ...args.map(String)];
    const child = spawn('java', flags, { cwd: project, stdio: ['pipe', 'pipe', 'inherit'] });
    children.push(child);
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return { send: (line) => child.stdin.write(`${line}\n`), nextLine: async () => (await lines.next()).value };
  }

  before(async () => {
    requireTools('curl', 'javac', 'mvn');
    server = await startServer({ args: HTTP });
    client = await connect(server.address);
    const [generate = '', program = ''] = blocksOf(PAGE, pageText(PAGE)).map((block) =>
      block.text.replaceAll('http://localhost:7422', server.httpUrl),
    );
    await runIn(folder, 'sh', '-ec', generate);
    writeFileSync(join(project, 'Main.java'), program);
    classpath = `classes:${await classpathOf(join(project, 'pom.xml'))}`;
    const generated = readdirSync(join(project, 'src/main'), { recursive: true, encoding: 'utf8' });
    const sources = generated.filter((file) => file.endsWith('.java')).map((file) => join('src/main', file));
    const javac = (...args: string[]) => runIn(project, 'javac', '-cp', classpath, '-d', 'classes', ...args);
    await javac('-nowarn', ...sources);
    await javac('--release', '17', '-Xlint:all', '-Xdoclint:all,-missing', '-Werror', 'Main.java', ...SOURCES);
  });
  afterEach(() => Promise.all(children.splice(0).map((child) => child.kill('SIGKILL') && once(child, 'exit'))));
  after(async () => {
    await client.close();
    await server.stop();
  });

  it('has sources that pass Checkstyle', async () => {
    const linter = ['-cp', await classpathOf(join(PROGRAMS, 'pom.xml')), 'com.puppycrawl.tools.checkstyle.Main'];
    const report = await runIn(PROGRAMS, 'java', ...linter, '-c', 'checkstyle.xml', ...SOURCES).catch(
      (error: { stdout: string; message: string }) => error.stdout + error.message,
    );
    expect(report).to.equal('Starting audit...\nAudit done.');
  });

  it("runs the page's program", async () => {
    expect(await runIn(project, 'java', '-cp', classpath, 'Main')).to.match(/^fencing token \d{16}\nreporting\nRAN$/);
  });

  describe('through a relay that records the calls', () => {
    let answer: (path: string, request: string) => Promise<Response>;
    let last: { request: string; response: string };
    let java: JavaProgram;
    const called = new Set<string>();
    const relay = createServer(async (incoming, outgoing) => {
      const request = await text(incoming);
      const response = await answer(incoming.url ?? '', request);
      last = { request, response: await response.text() };
      outgoing.writeHead(response.status, { 'content-type': 'application/json' }).end(last.response);
    });
    const relayTo = ({ httpUrl }: ServerProcess): void => {
      const headers = { 'content-type': 'application/json' };
      answer = (path, body) => fetch(httpUrl + path, { method: 'POST', headers, body });
    };
    async function call(method: string, request: string): Promise<Record<string, string>> {
      const path = PATHS.find((each) => each.endsWith(`/${method}`)) ?? '';
      const url = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
      java.send(`${url} ${path.split(/[./]/).at(-2)} ${method} ${request}`);
      called.add(path);
      return parse(await java.nextLine());
    }
    async function callUnchanged(method: string, request: string): Promise<Record<string, string>> {
      const read = await call(method, request);
      expect(parse(last.request), method).to.deep.equal(parse(request));
      expect(read, method).to.deep.equal(parse(last.response));
      return read;
    }

    before(() => once(relay.listen(0, '127.0.0.1'), 'listening'));
    beforeEach(() => {
      java = start('Call');
    });
    after(() => relay.close());

    it(`writes and reads every field of each method of ${METHODS_PAGE}`, async () => {
      const text = pageText(METHODS_PAGE);
      const page = text.replace(/(?<="ttlMs": )\d+/g, '"$&"');
      const examples = [...page.matchAll(/^### (?!Watch)(\w+)$.*?^> ([^\n]+)\n< ([^\n]+)/gms)];
      examples.sort((a, b) => Number(a[1] === 'Release') - Number(b[1] === 'Release'));
      const shown = JSON.parse(examples[0]?.[3] ?? '');
      let grant = shown;
      relayTo(server);
      for (const [, method = '', request = ''] of examples) {
        const here = request.replaceAll(shown.token, grant.token).replaceAll(shown.leaseId, grant.leaseId);
        const read = await callUnchanged(method, here);
        expect(read, method).not.to.have.property('code');
        if (method === 'Acquire') grant = read;
      }
      const batch = await callUnchanged('Batch', '{"calls": [{"get": {"key": "pay-42"}}, {"begin": {}}]}');
      expect(batch).to.have.nested.property('answers[0].get.intent.result.json');
      expect(batch).to.have.nested.property('answers[1].failed.code');

      const redis = await new Deployment({ store: 'redis', servers: 1, args: HTTP }).start();
      try {
        relayTo(redis.server());
        // A healthy cluster refuses some of these orders, and the client must read that answer too.
        for (const [, method = '', request = ''] of page.matchAll(/^\| `(\w+)` \| `(.*?)`/gm)) {
          const read = await callUnchanged(method, request.replace('"a"', '"redis-1"'));
          expect(read['code'], method).to.be.oneOf([undefined, 'failed_precondition']);
        }
      } finally {
        await redis.stop();
      }
      expect([...called]).to.have.members(PATHS);
    });

    for (const [title, extension, reports] of [
      ['reports a loss in its release, and omits that for a server that refuses the field', {}, [true, undefined]],
      ['stops the work at a request for revocation', { validMs: '3600000', revokeRequested: true }, [undefined]],
    ] as const) {
      it(`has an example that ${title}`, async () => {
        const releases: unknown[] = [];
        answer = async (path, request) => {
          if (path.endsWith('/Acquire')) return Response.json({ token: '1', validMs: '15000' });
          if (path.endsWith('/Extend')) return Response.json(extension);
          releases.push(JSON.parse(request).lost);
          return Response.json({}, { status: request.includes('"lost"') ? 400 : 200 });
        };
        const holder = start(
          'Holder',
          `http://127.0.0.1:${(relay.address() as AddressInfo).port}`,
          15_000,
          'lock',
          'a',
          0,
        );
        expect(await holder.nextLine()).to.equal('1');
        expect(await holder.nextLine()).to.equal('LostException');
        expect(releases).to.deep.equal(reports);
      }).timeout(PATIENCE_MS);
    }

    it('reads the new fields and enum values of a later server', async () => {
      answer = async () => Response.json({ intent: { key: 'a', state: 'STATE_LATER', later: true } });
      expect(await call('Get', '{}')).to.deep.equal({ intent: { key: 'a', state: 'unknown_default_open_api' } });
    });
  });

  describe('with examples/java', () => {
    const TTL_MS = 6_000;
    const lock = (name: string, waitMs = 30_000, at = server) =>
      start('Holder', at.httpUrl, TTL_MS, 'lock', name, waitMs);
    const tick = (name: string, atMs: number, ttlMs = TTL_MS) =>
      start('Holder', server.httpUrl, ttlMs, 'tick', name, atMs);
    async function post(method: string, request: object): Promise<{ waiterCount?: number }> {
      const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(request) };
      return (await (await fetch(`${server.httpUrl}/holdfast.v1.AdminService/${method}`, init)).json()) as object;
    }
    const waiterFor = (name: string) =>
      eventually(PATIENCE_MS, 'a waiter', async () => (await post('ExplainResource', { name })).waiterCount);

    it('renews a lock beyond its TTL, and waits for longer than one call', async () => {
      const first = lock('long');
      const token = await first.nextLine();
      const second = lock('long', 120_000);
      await waiterFor('long');
      expect(await lock('long', TTL_MS * 1.5).nextLine()).to.equal('status 409');
      first.send('finish');
      expect(await first.nextLine()).to.equal('done');
      expect(Number(await second.nextLine())).to.be.above(Number(token));
    });

    it('releases the lock on an interrupted thread, and keeps the interrupt', async () => {
      const holder = lock('interrupted');
      expect(await holder.nextLine()).to.match(TOKEN);
      const waiter = lock('interrupted');
      await waiterFor('interrupted');
      waiter.send('interrupt');
      expect(await waiter.nextLine()).to.equal('InterruptedException');
      holder.send('interrupt');
      expect(await holder.nextLine()).to.equal('done, interrupted');
      expect(await client.tryAcquire('interrupted')).to.include({ state: 'held' });
    });

    it('interrupts the work when the lock is revoked', async () => {
      const holder = lock('revoked');
      expect(await holder.nextLine()).to.match(TOKEN);
      await post('RevokeLease', { name: 'revoked', now: true });
      expect(await holder.nextLine()).to.equal('LostException');
    });

    it('interrupts the work while its server is frozen', async () => {
      const frozen = await startServer({ args: HTTP });
      try {
        const holder = lock('frozen', 30_000, frozen);
        expect(await holder.nextLine()).to.match(TOKEN);
        frozen.signal('SIGSTOP');
        expect(await holder.nextLine()).to.equal('LostException');
      } finally {
        await frozen.kill();
        await frozen.stop();
      }
    });

    it('runs a tick once among Java and TypeScript, and skips one that overlaps or is late', async () => {
      const atMs = Date.now() + 5_000;
      expect(await tick('job', atMs, 3_600_000).nextLine()).to.equal('status 400');
      const runner = tick('job', atMs);
      expect(await runner.nextLine()).to.match(TOKEN);
      expect(await client.runScheduled('job', { at: new Date(atMs) }, () => 1)).to.include({ reason: 'claimed' });
      expect(await tick('job', Date.now()).nextLine()).to.equal('OVERLAP');
      runner.send('finish');
      expect(await runner.nextLine()).to.equal('RAN');

      const at = new Date();
      expect(await client.runScheduled('job', { at }, () => 1)).to.include({ ran: true });
      expect(await tick('job', at.getTime()).nextLine()).to.equal('CLAIMED');
      expect(await tick('job', Date.now() - 21_000).nextLine()).to.equal('LATE');
    });
  });
});
