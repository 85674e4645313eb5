import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';
import { runIn, suiteFolder } from './support/dist.js';

const PAGE = 'docs/guides/generate-a-client.md';
const METHODS_PAGE = 'docs/reference/http-methods.md';
const CALLER = join(ROOT, 'test/packaging/install/java/Call.java');
const WITH_JAVA = join(ROOT, 'scripts/tools/with-java');
const PATHS = Object.keys(JSON.parse(pageText('proto/openapi.json')).paths);
const HTTP = ['--http-listen', '127.0.0.1:0'];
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

const commandsWith = (word: string): string =>
  blocksOf(PAGE, pageText(PAGE)).find(({ text }) => text.includes(word))?.text ?? 'false';

describe(`the proto files of ${PAGE}`, () => {
  it('compile with plain protoc', async () => {
    requireTools('protoc');
    await runIn(ROOT, 'sh', '-ec', commandsWith('make protos') + commandsWith('protoc'));
    await runIn(join(ROOT, 'build/protos'), 'sh', '-ec', 'protoc -o all.binpb holdfast/v1/*.proto');
  });
});

describe(`the Java client of ${PAGE}`, function () {
  this.timeout(900_000);
  const folder = suiteFolder();
  const project = join(folder, 'holdfast-java');
  const children: ChildProcess[] = [];
  let server: ServerProcess;
  let classpath: string;

  async function classpathOf(pom: string): Promise<string> {
    const file = join(folder, 'classpath');
    const goal = ['dependency:build-classpath', `-Dmdep.outputFile=${file}`];
    await runIn(folder, WITH_JAVA, 'mvn', '--quiet', '--file', pom, ...goal);
    return readFileSync(file, 'utf8');
  }

  function start(...args: readonly (string | number)[]): JavaProgram {
    const flags = ['-XX:TieredStopAtLevel=1', '-cp', classpath, ...args.map(String)];
    const child = spawn(WITH_JAVA, ['java', ...flags], { cwd: project, stdio: ['pipe', 'pipe', 'inherit'] });
    children.push(child);
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return { send: (line) => child.stdin.write(`${line}\n`), nextLine: async () => (await lines.next()).value };
  }

  before(async () => {
    requireTools('curl');
    server = await startServer({ args: HTTP });
    const commands = commandsWith('openapi.json').replaceAll('http://localhost:7422', server.httpUrl);
    await runIn(folder, WITH_JAVA, 'sh', '-ec', commands);
    classpath = `classes:${await classpathOf(join(project, 'pom.xml'))}`;
    const generated = readdirSync(join(project, 'src/main'), { recursive: true, encoding: 'utf8' });
    const sources = generated.filter((file) => file.endsWith('.java')).map((file) => join('src/main', file));
    const javac = (...args: string[]) => runIn(project, WITH_JAVA, 'javac', '-cp', classpath, '-d', 'classes', ...args);
    await javac('-nowarn', ...sources);
    await javac('--release', '25', '-Xlint:all', '-Werror', CALLER);
  });
  afterEach(() => Promise.all(children.splice(0).map((child) => child.kill('SIGKILL') && once(child, 'exit'))));
  after(() => server.stop());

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
      const batch = await callUnchanged('Batch', '{"calls": [{"get": {"key": "pay-42"}}, {"get": {"key": ""}}]}');
      expect(batch).to.have.nested.property('answers[0].get.intent.result.json');
      expect(batch).to.have.nested.property('answers[1].failed.code');

      const redis = await new Deployment({ store: 'redis', servers: 1, args: HTTP }).start();
      try {
        // A healthy cluster refuses some of these orders, and the client must read that answer too.
        for (const [, method = '', request = ''] of page.matchAll(/^\| `(\w+)` \| `(.*?)`/gm)) {
          relayTo(method === 'BeginRerun' ? server : redis.server());
          const read = await callUnchanged(method, request.replace('"a"', '"redis-1"'));
          expect(read['code'], method).to.be.oneOf([undefined, 'failed_precondition']);
        }
      } finally {
        await redis.stop();
      }
      expect([...called]).to.have.members(PATHS);
    });

    it('reads the new fields and enum values of a later server', async () => {
      answer = async () => Response.json({ intent: { key: 'a', state: 'STATE_LATER', later: true } });
      expect(await call('Get', '{}')).to.deep.equal({ intent: { key: 'a', state: 'unknown_default_open_api' } });
    });
  });
});
