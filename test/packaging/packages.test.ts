import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { anyClient } from '#support/wire/any-client.js';

const DEFAULT_ADDRESS = 'localhost:7420';

/** What a package may contain, besides its manifest. */
const CONTENTS: ReadonlyMap<string, RegExp> = new Map([
  [
    'protocol',
    /^dist\/(commonjs\/)?((index|(gen|internal)\/.+)\.(js|d\.ts)|package\.json)$|^(holdfast|google)\/.+\.proto$|^gen\/holdfast\.binpb$/,
  ],
  [
    'client',
    /^(fetch|grpc|index|nestjs|postgres)\.(mjs|d\.mts)$|^dist\/(.+\.c?js|((arguments|fetch|grpc|jobs|locks|middleware|nestjs|once|postgres(\/gen)?|session|settings|sql|unary|watching)\/)?[\w-]+\.d\.ts|package\.json)$/,
  ],
  [
    'server',
    /^index\.(mjs|d\.mts)$|^THIRD-PARTY-LICENSES$|^monitoring\/(alerts\.yml|holdfast\.json)$|^dist\/((main|process\/[\w-]+)\.js|commonjs\/.+\.c?js|console\/.+|commonjs\/(((config|process)\/)?[\w-]+|core\/name-range)\.d\.ts|commonjs\/package\.json)$/,
  ],
  ['testing', /^index\.(mjs|d\.mts)$|^dist\/(.+\.js|(index|test-server)\.d\.ts|package\.json)$/],
]);

/** Returns the first TypeScript example in the documentation. */
function example(): string {
  const page = ['README.md', 'client/README.md'].map((path) => join(ROOT, path)).find(existsSync) ?? '';
  const block = [...readFileSync(page, 'utf8').matchAll(/^```ts\n(.*?)^```/gms)]
    .map((match) => match[1] ?? '')
    .find((code) => code.includes("from '@holdfast/client'"));
  if (block === undefined) throw new Error(`${page} has no example in TypeScript`);
  return block;
}

/** Returns the example as JavaScript that starts its own server. `imported` holds the import statements. */
function plainExample(imported: string, dataDir: string): string {
  return `${imported}
async function main() {
  const server = await startServer({ listen: '127.0.0.1:0', metricsListen: 'off', dataDir: '${dataDir}' });
  const client = await connect(server.address, { name: 'plain' });
  try {
    await client.using('orders/43', { ttlMs: 5_000, waitMs: 1_000 }, async (lease) => {
      if (typeof lease.token !== 'bigint') throw new TypeError('a token is a bigint');
      lease.assertHeld();
    });
  } finally {
    await client[Symbol.asyncDispose]();
    await server.close();
  }
  const tested = await startTestServer();
  const lease = await tested.client.acquire('orders/44');
  await tested.lose('orders/44');
  if (!(lease.signal.reason instanceof LeaseLostError)) throw new TypeError('there are two clients');
  await tested.close();
}
main().then(() => console.log('done'));
`;
}

/** Runs a program to completion. Rejects with its output if it fails. */
async function run(folder: string, program: string, ...args: readonly string[]): Promise<string> {
  const child = spawn(program, args, { cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] });
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  if (code !== 0) throw new Error(`${program} ${args.join(' ')} exited with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

describe('packages', () => {
  let folder: string;
  let project: string;

  before(async function () {
    this.timeout(600_000);
    folder = await mkdtemp(join(tmpdir(), 'holdfast-packages-'));
    project = join(folder, 'project');
    await mkdir(project);
    await run(ROOT, join(ROOT, 'scripts/packaging/pack'), folder);
    const tarballs = (await readdir(folder)).filter((name) => name.endsWith('.tgz')).map((name) => `../${name}`);
    await writeFile(join(project, 'package.json'), '{ "private": true, "type": "module" }');
    // Install scripts are switched off: nothing may depend on them.
    await run(
      project,
      'npm',
      'install',
      '--ignore-scripts',
      '--prefer-offline',
      '--no-audit',
      '--no-fund',
      ...tarballs,
    );
  });

  after(() => rm(folder, { recursive: true }));

  const installed = (name: string, ...path: readonly string[]): string =>
    join(project, 'node_modules/@holdfast', name, ...path);

  for (const [name, allowed] of CONTENTS) {
    it(`${name}: contains exactly the required files`, async () => {
      const entries = await readdir(installed(name), { recursive: true, withFileTypes: true });
      const files = entries
        .filter((entry) => entry.isFile())
        .map((entry) => join(entry.parentPath, entry.name).slice(installed(name).length + 1))
        // Copies of the other packages, which are checked themselves.
        .filter((file) => !file.startsWith('vendor/'));
      const manifest = readFileSync(installed(name, 'package.json'), 'utf8');
      expect(files).to.include.members(['LICENSE', 'README.md', 'package.json']);
      expect(files.filter((file) => allowed.test(file))).not.to.be.empty;
      expect(
        files.filter((file) => !allowed.test(file) && !['LICENSE', 'README.md', 'package.json'].includes(file)),
      ).to.deep.equal([]);
      expect(readFileSync(installed(name, 'LICENSE'), 'utf8')).to.contain('Apache License');
      expect(JSON.stringify(JSON.parse(manifest).dependencies)).not.to.include('@holdfast/');
      expect(manifest).not.to.match(/"scripts"|@holdfast\/source/);
    });
  }

  it('server: has the alert rules and the dashboard', async () => {
    expect(await readdir(installed('server', 'monitoring'))).to.have.members(['alerts.yml', 'holdfast.json']);
  });

  for (const command of ['holdfast', 'holdfast-server']) {
    it(`${command}: prints its version`, async () => {
      const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
      const output = await run(project, join(project, 'node_modules/.bin', command), '--version');
      expect(output.trim()).to.equal(version);
    });
  }

  it('holdfast: loads one bundle, which has the licences of the packages in it', async () => {
    const script = `process.on('exit', () => console.log(Object.keys(require.cache).length));
      require(${JSON.stringify(installed('client', 'dist/cli/program.js'))});`;
    expect(await run(project, process.execPath, '--input-type=commonjs', '-e', script)).to.equal('1\n');
    const bundle = readFileSync(installed('client', 'dist/cli/program.js'), 'utf8');
    expect(bundle.match(/^\/\/ == .*/gm)).to.include.members(['// == @grpc/grpc-js', '// == commander']);
    // One file of @bufbuild/protobuf has a licence of its own.
    expect(bundle).to.match(/Copyright 2008 Google Inc[^=]*Redistributions in binary form[^=]*SUCH DAMAGE/);
  });

  /** Returns the arguments for Node.js that start the installed server on free ports. */
  const serverArguments = (dataDir: string): string[] => [
    installed('server', 'dist/main.js'),
    ...['--listen', '--http-listen', '--metrics-listen'].flatMap((flag) => [flag, '127.0.0.1:0']),
    ...['--data-dir', join(folder, dataDir)],
  ];

  it('holdfast-server: has the licences of the packages in its bundle', () => {
    const licences = readFileSync(installed('server', 'THIRD-PARTY-LICENSES'), 'utf8');
    expect(licences.match(/^== .*/gm)).to.include.members(['== @grpc/grpc-js', '== pino', '== sonic-boom']);
    expect(licences).to.match(/Copyright 2008 Google Inc[^=]*Redistributions in binary form[^=]*SUCH DAMAGE/);
  });

  it('holdfast-server: starts from its bundle without a .proto parser, and a crash names the functions', async () => {
    // The server asks for the machine's name after it has opened its store and its port.
    const preload = join(project, 'break-hostname.cjs');
    await writeFile(
      preload,
      `const loaded = () => Object.keys(require.cache).join(' ');
      require('node:os').hostname = () => {
        if (loaded().includes('node_modules/@lmdb/')) throw new Error('no name');
        return 'machine';
      };
      process.on('exit', () => process.stdout.write(loaded()));`,
    );
    const output = await run(project, process.execPath, '--require', preload, ...serverArguments('crash')).catch(
      String,
    );
    expect(output).to.match(/no name.*at serverName \(.*at NetworkServer\.listen \(/);
    expect(output).to.contain('node_modules/@lmdb/');
    expect(output).not.to.match(/node_modules\/(@grpc|protobufjs|pino|commander|pg|ioredis)\//);
  });

  it('holdfast-server: can load every part of its bundle, whichever store and options need it', async () => {
    const parts = await readdir(installed('server', 'dist/process'));
    expect(parts.join()).to.contain('open-postgres-store').and.contain('open-redlock-store');
    const imports = parts.map((part) => `import '${pathToFileURL(installed('server', 'dist/process', part))}';`);
    await run(project, process.execPath, '--input-type=module', '-e', imports.join('\n'));
  });

  it('holdfast-server: finds the files for its console, metrics and reflection', async () => {
    const server = spawn(process.execPath, serverArguments('files'), { stdio: ['ignore', 'ignore', 'pipe'] });
    const closed = once(server, 'close');
    try {
      const { address, http, metrics } = await readyLine(server.stderr);
      expect(await (await fetch(http)).text()).to.match(/^<!doctype html>/i);
      expect(await (await fetch(metrics)).text()).to.contain('holdfast_store_available 1');
      const service = 'grpc.reflection.v1.ServerReflection';
      const client = anyClient('third_party/grpc/reflection/v1/reflection.proto', service, address);
      const call = client['serverReflectionInfo']?.().end({ file_containing_symbol: 'holdfast.v1.LockService' });
      const answers = await call.toArray().finally(() => client.close());
      expect(answers).to.have.nested.property('0.file_descriptor_response');
    } finally {
      server.kill();
    }
    expect(await closed).to.deep.equal([0, null]);
  });

  it('client: loads its session from one file, and no OpenTelemetry unless the application uses it', async () => {
    const script = "console.log(require('@holdfast/client').Lease.name, ...Object.keys(require.cache))";
    const output = await run(project, process.execPath, '--input-type=commonjs', '-e', script);
    expect(output).to.match(/^Lease .*dist\/library\.js/);
    expect(output).not.to.match(/@opentelemetry|session\/session\.js|vendor\/protocol/);
  });

  it('protocol: ships its descriptor set', async () => {
    const script =
      "console.log(require('node:fs').statSync(require.resolve('@holdfast/protocol/descriptor')).size > 0)";
    expect(await run(project, process.execPath, '--input-type=commonjs', '-e', script)).to.equal('true\n');
  });

  it('type-check in ESM and CommonJS projects', async () => {
    await writeFile(join(project, 'example.ts'), example());
    await writeFile(
      join(project, 'common.cts'),
      "import { connect } from '@holdfast/client';\nimport { fence } from '@holdfast/client/postgres';\n" +
        "import { type Server, startServer } from '@holdfast/server';\n" +
        "import { startTestServer, type TestServer } from '@holdfast/testing';\n" +
        "export const opened: Promise<AsyncDisposable> = connect('a', { name: 'b' });\nexport const guarded: typeof fence = fence;\n" +
        "export const server: Promise<Server> = startServer({ minTtl: '1s', clockDrift: '1%', maxSessions: 5, insecure: true });\n" +
        "export const tested: Promise<TestServer> = startTestServer({ defaultTtl: '5s' });\n",
    );
    const compilerOptions = {
      target: 'es2022',
      lib: ['es2023', 'esnext.disposable'],
      module: 'nodenext',
      strict: true,
      noEmit: true,
      skipLibCheck: false,
      types: ['node'],
      typeRoots: [join(ROOT, 'node_modules/@types')],
    };
    await writeFile(
      join(project, 'tsconfig.json'),
      JSON.stringify({ compilerOptions, files: ['example.ts', 'common.cts'] }),
    );
    const read = await run(project, join(ROOT, 'node_modules/.bin/tsc'), '-p', '.', '--listFiles');
    // Types of other packages may want a newer compiler than the project has.
    const packages = [...read.matchAll(/project\/node_modules\/((?:@[^/]+\/)?[^/]+)/g)].map(([, name]) => name);
    expect([...new Set(packages)]).to.have.members(['@holdfast/client', '@holdfast/server', '@holdfast/testing']);
  });

  // Jest has no `require` for ES modules.
  const COMMONJS = ['--no-experimental-require-module'];

  it('client: exports the same error classes to require and import', async () => {
    const script = `const required = require('@holdfast/client');
      import('@holdfast/client').then((imported) => {
        const others = Object.keys(required).filter((key) => required[key] !== imported[key]);
        console.log(typeof required.LeaseLostError, others);
      });`;
    const output = await run(project, process.execPath, ...COMMONJS, '--input-type=commonjs', '-e', script);
    expect(output).to.equal('function []\n');
  });

  it('work together: an installed server, and servers and clients in programs of ES modules and CommonJS', async () => {
    const server = spawn(
      join(project, 'node_modules/.bin/holdfast-server'),
      ['--listen', '127.0.0.1:0', '--metrics-listen', 'off', '--data-dir', join(folder, 'data')],
      { cwd: project, stdio: ['ignore', 'ignore', 'pipe'] },
    );
    const closed = once(server, 'close');
    try {
      const { address } = await readyLine(server.stderr);
      const write = (name: string, body: string): Promise<void> =>
        writeFile(join(project, name), body.replaceAll(DEFAULT_ADDRESS, address));
      await write('example.ts', example());
      await write(
        'module.mjs',
        plainExample(
          "import { connect, LeaseLostError } from '@holdfast/client';\nimport { startServer } from '@holdfast/server';\nimport { startTestServer } from '@holdfast/testing';",
          './module',
        ),
      );
      await write(
        'common.cjs',
        plainExample(
          "const { connect, LeaseLostError } = require('@holdfast/client');\nconst { startServer } = require('@holdfast/server');\nconst { startTestServer } = require('@holdfast/testing');",
          './common',
        ),
      );
      const outputs = await Promise.all([
        run(project, process.execPath, '--import', import.meta.resolve('tsx'), 'example.ts'),
        run(project, process.execPath, 'module.mjs'),
        run(project, process.execPath, ...COMMONJS, 'common.cjs'),
      ]);
      expect(outputs.slice(1)).to.deep.equal(['done\n', 'done\n']);
      const command = join(project, 'node_modules/.bin/holdfast');
      expect(await run(project, command, 'run', 'a', '--server', address, '--', 'echo', 'ran')).to.equal('ran\n');
    } finally {
      server.kill();
    }
    expect(await closed).to.deep.equal([0, null]);
  });
});

/** The addresses in the server's `ready` line; rejects when it ends without one. */
async function readyLine(log: NodeJS.ReadableStream): Promise<Record<'address' | 'http' | 'metrics', string>> {
  const seen: string[] = [];
  for await (const line of createInterface({ input: log })) {
    seen.push(line);
    const entry = line.startsWith('{') ? JSON.parse(line) : {};
    if (entry.event === 'ready') {
      log.resume();
      return entry;
    }
  }
  throw new Error(`the server did not get ready:\n${seen.join('\n')}`);
}
