import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { OLDEST_DEPENDENCIES, pathWith, SQLALCHEMY_PATHS } from '#support/sdks/clients.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import { PYTHON } from '#support/sdks/worker.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';
import { Fingerprint } from '../../../client/src/once/fingerprint.js';
import { storedKey } from '../../../client/src/once/key.js';
import { leaseName } from '../../../client/src/once/once.js';
import { GUARD_SCHEMA } from '../../../client/src/postgres/gen/schemas.js';

/** The limit for a whole run of Python's tests, which is several times longer on a busy machine. */
const SUITE_MS = 30 * PATIENCE_MS;

describe('the Python SDK', () => {
  let server: ServerProcess;
  let folder: string;

  /** Runs a program that gets `given` and `client`, and returns the JSON of its `result`. */
  async function python(program: string, given: unknown): Promise<unknown> {
    const file = join(folder, 'given.json');
    writeFileSync(file, JSON.stringify(given));
    const prelude = `import holdfast, json, sys
given = json.load(open(sys.argv[1], encoding="utf-8"))
client = holdfast.Client(sys.argv[2])`;
    const ending = 'client.close()\nprint(json.dumps(result))';
    return JSON.parse(await run(PYTHON, '-c', [prelude, program, ending].join('\n'), file, server.address));
  }

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-python-'));
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
  });
  afterEach(() => PythonProgram.killAll());
  after(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  /** Runs modules of `sdks/python/tests`, with a time limit for each test. If one hangs, the error names it. */
  async function passes(modules: readonly string[], env: Record<string, string>): Promise<void> {
    const servers = { TEST_SERVER: server.address, TEST_GRPC_SERVER: server.address, TEST_HTTP_SERVER: server.httpUrl };
    const options = { cwd: join(ROOT, 'sdks/python/tests'), env: { ...process.env, ...servers, ...env } };
    const suite = new PythonProgram(['-m', 'unittest', '--verbose', ...modules], options);
    const started = () => suite.stderr.match(/^test_\w+ \(/gm)?.length ?? 0;
    while (!suite.hasEnded) {
      const count = started();
      await suite.until('the end of a test', () => started() > count || suite.hasEnded || undefined, 4 * PATIENCE_MS);
    }
    expect(await suite.finish()).to.match(/^Ran [1-9]\d+ tests.*\n\nOK\n/m);
  }

  it('passes all its own tests, with a real server', async () => {
    const database = await (await sharedPostgres()).newDatabase();
    await passes([], { TEST_DATABASE: database.url }).finally(() => database.stop());
  }).timeout(SUITE_MS);

  it('passes the tests of its features over HTTP too (nightly)', async () => {
    const features = ['test_locks', 'test_once', 'test_lifetime', 'test_watches', 'test_timeline.BlockingSteps'];
    await passes([...features, 'test_cancellation', 'test_interruptions'], { TEST_SERVER: server.httpUrl });
  }).timeout(SUITE_MS);

  it('passes the tests of its transports and locks with the oldest supported grpcio and protobuf (nightly)', async () => {
    await passes(
      ['test_transports', 'test_stream', 'test_locks', 'test_once', 'test_watches'],
      pathWith(OLDEST_DEPENDENCIES),
    );
  }).timeout(SUITE_MS);

  for (const path of SQLALCHEMY_PATHS) {
    it(`fences sessions and keeps their leases with ${basename(path)}`, async () => {
      const database = await (await sharedPostgres()).newDatabase();
      const modules = ['orm_sessions', 'orm_kept_leases', 'test_refusals.Refusals'];
      await passes(modules, { TEST_DATABASE: database.url, ...pathWith(path) }).finally(() => database.stop());
    }).timeout(SUITE_MS);
  }

  it('runs the example, whose replicas share a job and finish a run at shutdown (nightly)', async () => {
    const options = { cwd: ROOT, env: { ...process.env, HOLDFAST_SERVER: server.address, EVERY_MS: '600' } };
    const [first, second] = [1, 2].map(() => new PythonProgram(['examples/python/report.py'], options)) as [
      PythonProgram,
      PythonProgram,
    ];
    const runner = await eventually(PATIENCE_MS, 'a run', () => [first, second].find(({ output }) => output !== ''));
    expect(await runner.finish('SIGTERM')).to.match(/has sent the report\n$/);
    const other = runner === first ? second : first;
    await other.prints(/report for/);
    const ticks = `${runner.output}${await other.finish('SIGTERM')}`.match(/report for \S+/g);
    expect(ticks).to.deep.equal([...new Set(ticks)]);
  });

  it("runs the example on the package's page (nightly)", async () => {
    const page = 'sdks/python/README.md';
    const { text = '' } = blocksOf(page, pageText(page)).find(({ language }) => language === 'python') ?? {};
    const output = await new PythonProgram(['-c', text.replace('localhost:7420', server.address)]).finish();
    expect(output).to.match(/^(writing invoice \d with token \d+\n){3}$/);
  });

  it('verifies the server name from the environment in place of the host (nightly)', async () => {
    const authority = new CertificateAuthority();
    const { cert, key } = authority.issue('server', { names: 'DNS:locks.test' });
    const secured = await startServer({ args: ['--tls-cert', cert, '--tls-key', key, '--http-listen', '127.0.0.1:0'] });
    const program = `import os
os.environ["HOLDFAST_CA"], addresses = given
def answer(address, name):
    os.environ["HOLDFAST_TLS_SERVER_NAME"] = name
    try: return holdfast.Client.from_env(address).holders("a")
    except holdfast.UnavailableError: return "refused"
result = [answer(address, name) for address in addresses for name in ("locks.test", "other.test")]`;
    try {
      const answers = await python(program, [authority.file, [secured.address, secured.httpUrl]]);
      expect(answers).to.deep.equal([[], 'refused', [], 'refused']);
    } finally {
      await secured.stop();
      authority.remove();
    }
  });

  it('can be imported lazily (nightly)', async () => {
    const program = new PythonProgram(['-X', 'lazy_imports=all', '-c', 'import holdfast; print(holdfast.Done(1))']);
    expect(await program.finish()).to.include('Done');
  });

  it('exchanges pickles with the previous release (nightly)', async () => {
    const prelude = `import datetime, pickle, sys
from holdfast import *
at, holder = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC), NameHolder("ada", "", "1", 7)
values = [Answer(1, True), CatchUp(within=60, since=at), Done(1), NotDone(), Tick(at, 1), Tls(), FinalError("no"),
    Holder("ada", "", "1", 7, False, None, 1), NameState("a", holder, (), ()), LeaseLostError("lost")]
`;
    const pass = async (what: string, from: NodeJS.ProcessEnv, to: NodeJS.ProcessEnv): Promise<void> => {
      const write = `${prelude}print(pickle.dumps(${what}).hex())`;
      const hex = await new PythonProgram(['-c', write], { env: from }).finish();
      // The pickle comes first, so that it has to import the package itself.
      const read = `import pickle\ngot = pickle.loads(bytes.fromhex("${hex.trim()}"))\n${prelude}print(repr(got) == repr(${what}))`;
      expect(await new PythonProgram(['-c', read], { env: to }).finish()).to.equal('True\n');
    };
    const earlier = { ...process.env, PYTHONPATH: PREVIOUS_RELEASE.file('sdks/python/src') };
    await pass('values', earlier, process.env);
    await pass('values', process.env, earlier);
  });

  it('has the guard schema of the TypeScript client', async () => {
    expect(await python('from holdfast.postgres import GUARD_SCHEMA as result', null)).to.equal(GUARD_SCHEMA);
  });

  it('derives the same keys, lease names and fingerprints as the TypeScript client', async () => {
    const unit = fc.oneof(
      fc.string({ unit: 'binary', maxLength: 1 }),
      fc.constantFrom('\ud800', '\udc00', '\0', '\x85'),
    );
    const keys = [
      ...(await fc.sample(fc.string({ unit, maxLength: 90, size: 'max' }), 300)),
      ...(await fc.sample(fc.string({ unit: 'grapheme', maxLength: 120, size: 'max' }), 300)),
      ...[249, 250, 256, 257].map((length) => 'k'.repeat(length)),
    ].filter((key) => key !== '');
    const wide = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, index) => [index, index]));
    const values = [
      ...(await fc.sample(fc.jsonValue({ stringUnit: 'binary' }), 1_000)),
      ...(await fc.sample(fc.double({ noNaN: true, noDefaultInfinity: true }), 1_000)),
      ...[1e21, 1e20, 1e-6, 1e-7, 0.000015, 5, keys, { '\uffff': 1, '😀': 2 }, wide(68), wide(69), wide(94)],
    ].filter((value) => value !== null);
    const program = `from holdfast._records.encoding import *
values = json.loads(given["values"], parse_int=float)
keys = [[stored_key(key), lease_name(stored_key(key))] for key in given["keys"]]
result = [keys, [fingerprint_of(value) for value in [*values, b"\\x00\\xff", {"file": b"", "cents": 5}]]]`;
    const binary = [Buffer.from([0, 255]), { file: Buffer.alloc(0), cents: 5 }];
    expect(await python(program, { keys, values: JSON.stringify(values) })).to.deep.equal([
      keys.map((key) => [storedKey(key), leaseName(storedKey(key))]),
      [...values, ...binary].map((value) => new Fingerprint(value).text),
    ]);
  });
});
