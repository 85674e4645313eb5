import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { importViolations, LAYERS } from './layers.js';
import { sourceFile, sourceFiles } from './source-tree.js';

const product = sourceFiles().filter(({ path }) => /^(server|client|testing)\/src\/|^proto\//.test(path));

describe('imports', () => {
  it('follow the layers (main → rpc → core ← store) and use only allowed packages', () => {
    expect(product).not.to.be.empty;
    expect(product.flatMap((file) => importViolations(file))).to.deep.equal([]);
  });

  it('lead from one folder of test/ into no other, except support', () => {
    const folderOf = (path) => /^test\/(\w+)\//.exec(path)?.[1];
    const crossing = sourceFiles().flatMap(({ path, imports }) =>
      imports
        .filter(({ specifier }) => specifier?.startsWith('.'))
        .map(({ specifier }) => join(dirname(path), specifier))
        .filter((target) => ![undefined, 'support', folderOf(path)].includes(folderOf(target)))
        .map((target) => `${path} imports ${target}`),
    );
    expect(crossing).to.deep.equal([]);
  });

  it('form no cycle between layers', () => {
    let left = [...LAYERS];
    for (let count = Infinity; left.length < count;) {
      count = left.length;
      left = left.filter(({ layers }) => left.some(({ path }) => layers.includes(path)));
    }
    expect(left.map(({ path }) => path)).to.deep.equal([]);
  });

  it('in the core stay within the core', () => {
    const core = LAYERS.find(({ path }) => path === 'server/src/core');
    expect(core).to.deep.equal({ path: 'server/src/core', layers: [], packages: [] });
  });

  describe('are rejected', () => {
    const violations = (path: string, text: string): readonly string[] => importViolations(sourceFile(path, text));

    for (const [path, text, problem] of [
      ['server/src/core/a.ts', "import { x } from '../rpc/b.js';", 'must not import server/src/rpc/b.ts'],
      ['server/src/core/a.ts', "import type { x } from '../rpc/b.js';", 'must not import server/src/rpc/b.ts'],
      ['server/src/core/a.ts', "import {\n  x,\n} from '../rpc/b.js';", 'must not import server/src/rpc/b.ts'],
      ['server/src/core/a.ts', "import x from'../main.js';", 'must not import server/src/main.ts'],
      ['server/src/core/a.ts', "export * from '../telemetry/b.js';", 'must not import server/src/telemetry/b.ts'],
      [
        'server/src/core/a.ts',
        "export { x } from '../store/embedded/b.js';",
        'must not import server/src/store/embedded/b.ts',
      ],
      ['server/src/core/a.ts', "const x = await import('../rpc/b.js');", 'must not import server/src/rpc/b.ts'],
      ['server/src/core/a.ts', "const x = `${await import('../rpc/b.js')}`;", 'must not import server/src/rpc/b.ts'],
      ['server/src/core/a.ts', "import 'node:fs';", 'must not import node:fs'],
      ['server/src/core/a.ts', "import { randomBytes } from 'node:crypto';", 'must not import node:crypto'],
      ['server/src/core/a.ts', "import { credentials } from '@grpc/grpc-js';", 'must not import @grpc/grpc-js'],
      ['server/src/core/a.ts', 'const x = await import(name);', 'imports something computed'],
      ['server/src/core/a.ts', "import { x } from '../../../client/src/b.js';", 'must not import client/src/b.ts'],
      ['server/src/store/embedded/a.ts', "import { x } from '../../rpc/b.js';", 'must not import server/src/rpc/b.ts'],
      ['server/src/store/embedded/a.ts', "import { Pool } from 'pg';", 'must not import pg'],
      [
        'server/src/rpc/a.ts',
        "import { x } from '../store/embedded/b.js';",
        'must not import server/src/store/embedded/b.ts',
      ],
      ['server/src/rpc/a.ts', "import { open } from 'lmdb';", 'must not import lmdb'],
      ['server/src/config/a.ts', "import { pino } from 'pino';", 'must not import pino'],
      [
        'server/src/telemetry/a.ts',
        "import { x } from '@grpc/grpc-js/build/src/x.js';",
        'must not import @grpc/grpc-js',
      ],
      ['server/src/main.ts', "import { open } from 'lmdb';", 'must not import lmdb'],
      [
        'client/src/session/a.ts',
        "import { Acquire } from '@holdfast/protocol';",
        'must not import @holdfast/protocol',
      ],
      [
        'client/src/session/a.ts',
        "import { type Acquire } from '@holdfast/protocol';",
        'must not import @holdfast/protocol',
      ],
      [
        'client/src/session/a.ts',
        "import { x } from '../transport/b.js';",
        'must not import client/src/transport/b.ts',
      ],
      ['client/src/a.ts', "import { x } from './cli/b.js';", 'must not import client/src/cli/b.ts'],
      ['client/src/a.ts', "import { x } from '@holdfast/server';", 'must not import @holdfast/server'],
      ['server/src/somewhere/a.ts', '', 'is in no layer'],
      ['server/src/a.ts', '', 'is in no layer'],
    ] as const) {
      it(`${path}: ${text.replaceAll('\n', ' ')}`, () => {
        expect(violations(path, text)).to.have.length(1);
        expect(violations(path, text)[0]).to.contain(problem);
      });
    }

    it('except allowed type-only imports', () => {
      const text =
        "import type { Acquire } from '@holdfast/protocol';\nexport type { Lease } from '@holdfast/protocol';";
      expect(violations('client/src/session/a.ts', text)).to.deep.equal([]);
    });

    it('except in comments, strings and regular expressions', () => {
      const text = [
        "// import { x } from '../rpc/a.js';",
        "/* import { x } from '../rpc/b.js'; */",
        'const a = "import { x } from \'../rpc/c.js\';";',
        "const b = `import { x } from '../rpc/d.js'; ${1}`;",
        "const c = /import 'x'/;",
        "const from = 1 / 2; // it's an apostrophe",
        "import type { y } from './y.js';",
      ].join('\n');
      expect(violations('server/src/core/a.ts', text)).to.deep.equal([]);
    });
  });
});
