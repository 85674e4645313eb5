import { posix } from 'node:path';
import { packageOf } from './imports.js';
import type { SourceFile } from './source-tree.js';

/** A folder or file, and the imports allowed in it. */
export interface Layer {
  /** Path from the repository root. A file belongs to the layer with the longest matching path. */
  readonly path: string;
  /** Other layers that this layer may import. */
  readonly layers: readonly string[];
  /** Packages it may import; `node:` stands for every module of Node, `@grpc/` for every package of the scope. */
  readonly packages: readonly string[];
  /** Packages of which it may import types only. */
  readonly typesOf?: readonly string[];
}

const SERVER_LAYERS = [
  'access',
  'config',
  'core',
  'handlers',
  'idempotency',
  'jobs',
  'rpc',
  'store',
  'store/embedded',
  'store/postgres',
  'store/redlock',
  'telemetry',
].map((layer) => `server/src/${layer}`);

const inClient = (...layers: readonly string[]): string[] => layers.map((layer) => posix.join('client/src', layer));

/** All layers of the project. A file outside every layer fails the import test. */
export const LAYERS: readonly Layer[] = [
  // The composition root, imported only by the two entry points: the executable and the library.
  { path: 'server/src/main.ts', layers: ['server/src/process', ...SERVER_LAYERS], packages: ['node:'] },
  { path: 'server/src/index.ts', layers: ['server/src/config', 'server/src/process'], packages: [] },
  { path: 'server/src/process', layers: SERVER_LAYERS, packages: ['node:', 'dotenv'] },
  { path: 'server/src/core', layers: [], packages: [] },
  { path: 'server/src/idempotency', layers: ['server/src/core'], packages: [] },
  { path: 'server/src/access', layers: ['server/src/core', 'server/src/idempotency'], packages: ['node:', 'jose'] },
  { path: 'server/src/config', layers: ['server/src/core'], packages: ['node:', 'commander'] },
  {
    path: 'server/src/handlers',
    layers: ['server/src/access', 'server/src/core', 'server/src/idempotency'],
    packages: ['node:', '@holdfast/protocol'],
  },
  {
    path: 'server/src/jobs',
    layers: [
      'server/src/access',
      'server/src/core',
      'server/src/handlers',
      'server/src/idempotency',
      'server/src/telemetry',
    ],
    packages: ['@holdfast/protocol', 'cron-parser'],
  },
  {
    path: 'server/src/rpc',
    layers: [
      'server/src/access',
      'server/src/core',
      'server/src/handlers',
      'server/src/idempotency',
      'server/src/jobs',
    ],
    packages: ['node:', '@bufbuild/protobuf', '@connectrpc/', '@grpc/', '@holdfast/protocol'],
  },
  { path: 'server/src/store', layers: ['server/src/core'], packages: ['node:'] },
  {
    path: 'server/src/store/embedded',
    layers: ['server/src/core', 'server/src/idempotency'],
    packages: ['node:', 'lmdb'],
  },
  // The quorum logic is pure like the core, and reaches Redis through a port.
  {
    path: 'server/src/store/redlock',
    layers: ['server/src/core', 'server/src/store/redlock/coordinator', 'server/src/store/redlock/node'],
    packages: ['node:'],
  },
  { path: 'server/src/store/redlock/coordinator', layers: ['server/src/core'], packages: [] },
  {
    path: 'server/src/store/redlock/node',
    layers: ['server/src/core', 'server/src/store/redlock/coordinator'],
    packages: ['node:', 'ioredis', 'msgpackr'],
  },
  {
    path: 'server/src/store/postgres',
    layers: ['server/src/core', 'server/src/idempotency'],
    packages: ['node:', 'pg'],
  },
  {
    path: 'server/src/telemetry',
    layers: ['server/src/core', 'server/src/idempotency'],
    packages: ['node:', '@opentelemetry/', 'pino'],
  },

  // The client's layers, from the bottom up.
  { path: 'client/src/errors.ts', layers: [], packages: [] },
  { path: 'client/src/version.ts', layers: [], packages: [] },
  { path: 'client/src/timeline.ts', layers: [], packages: [] },
  { path: 'client/src/arguments', layers: inClient('errors.ts'), packages: ['node:'], typesOf: ['@holdfast/protocol'] },
  // The session logic is pure like the server core, and uses only the protocol's types.
  {
    path: 'client/src/session',
    layers: inClient('errors.ts', 'timeline.ts'),
    packages: [],
    typesOf: ['@holdfast/protocol'],
  },
  // This runs inside the application's transactions, so it must not depend on a driver.
  { path: 'client/src/sql', layers: inClient('arguments', 'errors.ts', 'runtime'), packages: ['node:'] },
  {
    path: 'client/src/runtime',
    layers: inClient('arguments', 'errors.ts', 'session'),
    packages: ['node:'],
  },
  {
    path: 'client/src/locks',
    layers: inClient('arguments', 'errors.ts', 'runtime', 'session'),
    packages: ['node:'],
    typesOf: ['@holdfast/protocol'],
  },
  // These two run wherever there is a `fetch`.
  {
    path: 'client/src/unary',
    layers: inClient('arguments', 'errors.ts', 'runtime', 'session', 'timeline.ts'),
    packages: [],
  },
  {
    path: 'client/src/fetch',
    layers: inClient('arguments', 'errors.ts', 'locks', 'session', 'unary', 'version.ts'),
    packages: [],
  },
  {
    path: 'client/src/transport',
    layers: inClient('arguments', 'errors.ts', 'session', 'unary', 'version.ts'),
    packages: ['node:', '@bufbuild/protobuf', '@grpc/grpc-js', '@holdfast/protocol'],
  },
  { path: 'client/src/settings', layers: inClient('arguments', 'errors.ts', 'transport'), packages: ['node:'] },
  {
    path: 'client/src/watching',
    layers: inClient('arguments', 'errors.ts', 'locks', 'runtime', 'session', 'transport'),
    packages: [],
    typesOf: ['@holdfast/protocol'],
  },
  {
    path: 'client/src/jobs',
    layers: inClient('arguments', 'errors.ts', 'locks', 'once', 'runtime', 'session', 'watching'),
    packages: ['node:'],
    typesOf: ['@holdfast/protocol'],
  },
  {
    path: 'client/src/once',
    layers: inClient('arguments', 'errors.ts', 'locks', 'runtime', 'session', 'sql', 'transport'),
    packages: ['node:', 'canonicalize'],
  },
  { path: 'client/src/postgres', layers: inClient('arguments', 'errors.ts', 'once', 'runtime', 'sql'), packages: [] },
  { path: 'client/src/middleware', layers: inClient('arguments', 'errors.ts', 'once', 'runtime'), packages: ['node:'] },
  {
    path: 'client/src',
    layers: inClient(
      'arguments',
      'errors.ts',
      'jobs',
      'locks',
      'middleware',
      'once',
      'runtime',
      'session',
      'settings',
      'timeline.ts',
      'transport',
      'watching',
    ),
    packages: ['node:'],
    typesOf: ['@holdfast/protocol'],
  },
  {
    path: 'client/src/grpc',
    layers: inClient('arguments', 'errors.ts', 'middleware', 'once', 'sql'),
    packages: ['node:', '@grpc/grpc-js'],
  },
  // Only this entry point may load the optional peers.
  {
    path: 'client/src/nestjs',
    layers: inClient('.', 'arguments', 'errors.ts', 'jobs', 'locks', 'runtime'),
    packages: ['node:', '@nestjs/', 'rxjs'],
  },
  {
    path: 'client/src/cli/calls',
    layers: inClient('errors.ts', 'session', 'transport'),
    packages: ['@bufbuild/protobuf', '@grpc/grpc-js', '@holdfast/protocol'],
  },
  {
    path: 'client/src/cli',
    layers: inClient(
      '.',
      'arguments',
      'cli/calls',
      'errors.ts',
      'jobs',
      'once',
      'runtime',
      'settings',
      'timeline.ts',
      'transport',
      'unary',
      'version.ts',
    ),
    packages: ['node:', 'commander'],
  },

  // The in-process server and the testing kit built on it.
  {
    path: 'server/src/in-process',
    layers: [
      'server/src/config',
      'server/src/core',
      'server/src/handlers',
      'server/src/idempotency',
      'server/src/jobs',
      'server/src/rpc',
      'server/src/store/embedded',
    ],
    packages: ['@grpc/', '@holdfast/protocol'],
  },
  { path: 'testing/src', layers: [], packages: ['node:', '@holdfast/client', '@holdfast/server'] },

  // The console is a client of the public HTTP API.
  { path: 'console/src', layers: [], packages: ['preact', '@dagrejs/dagre'], typesOf: ['@holdfast/protocol'] },

  { path: 'proto', layers: [], packages: ['@bufbuild/protobuf', '@grpc/grpc-js'] },
];

/** Returns one message for each forbidden import in a file. */
export function importViolations(file: SourceFile, layers: readonly Layer[] = LAYERS): readonly string[] {
  const layer = layerOf(file.path, layers);
  if (layer === undefined) return [`${file.path}: is in no layer; declare its allowed imports in layers.ts`];
  return file.imports.flatMap(({ specifier, typeOnly, line }) => {
    const problem =
      specifier === undefined
        ? 'imports something computed'
        : specifier.startsWith('.')
          ? relativeProblem(layer, file.path, specifier, layers)
          : packageProblem(layer, specifier, typeOnly);
    return problem === undefined ? [] : [`${file.path}:${line}: ${problem}`];
  });
}

function relativeProblem(layer: Layer, path: string, specifier: string, layers: readonly Layer[]): string | undefined {
  const target = posix.join(posix.dirname(path), specifier.replace(/\.js$/, '.ts'));
  const targetLayer = layerOf(target, layers)?.path;
  if (targetLayer === layer.path || (targetLayer !== undefined && layer.layers.includes(targetLayer))) return undefined;
  return `${layer.path} must not import ${target}`;
}

function packageProblem(layer: Layer, specifier: string, typeOnly: boolean): string | undefined {
  // The shared data structures are pure, so every layer may use them.
  if (specifier === '@holdfast/protocol/internal') return undefined;
  const name = packageOf(specifier);
  const listed = (packages: readonly string[]): boolean =>
    packages.some((entry) => (/[:/]$/.test(entry) ? specifier.startsWith(entry) : name === entry));
  if (listed(layer.packages) || (typeOnly && listed(layer.typesOf ?? []))) return undefined;
  return `${layer.path} must not import ${name}`;
}

function layerOf(path: string, layers: readonly Layer[]): Layer | undefined {
  return layers
    .filter((layer) => path === layer.path || path.startsWith(`${layer.path}/`))
    .reduce<Layer | undefined>(
      (best, layer) => (best && best.path.length >= layer.path.length ? best : layer),
      undefined,
    );
}
