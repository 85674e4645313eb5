import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { runNode } from '#support/snippets.js';

const RELEASED = `export type State = 'held' | 'lost';
export type Entry = { kind: 'running' } | { kind: 'done'; result: string } | (() => void);
export interface Options {
    ttlMs?: number;
    waitMs?: number;
}
export declare class Lease {
    #private;
    get state(): State;
    release(): void;
}
export declare class Plain {
    name: string;
}
export declare const SCHEMA: string;
export declare function use(lease: Lease, plain: Plain, options?: Options): Lease;
`;
const EXPORTS = 'type State, type Entry, type Options, Lease, Plain, SCHEMA, use';

type Change = readonly [from: string, to: string];

const COMPATIBLE: Readonly<Record<string, Change>> = {
  unchanged: ['', ''],
  newState: ["'lost'", "'lost' | 'revoked'"],
  newAlternative: ['| (() => void)', '| (() => void) | { other: true }'],
  newOption: ['ttlMs?', 'weight?: number;\n    ttlMs?'],
  newMethod: ['release()', 'extend(): void;\n    release()'],
};

const BREAKING: Readonly<Record<string, Change>> = {
  lostState: [" | 'lost'", ''],
  lostAlternative: ["{ kind: 'running' } | ", ''],
  lostFunctionAlternative: [' | (() => void)', ''],
  lostFieldOfAlternative: ['; result: string', ''],
  lostOption: ['waitMs?: number;', ''],
  lostMethod: ['release(): void;', ''],
  requiredOption: ['ttlMs?', 'ttlMs'],
  requiredFieldOfOpenClass: ['name: string;', 'name: string;\n    id: string;'],
  otherResult: ['state(): State', 'state(): State | undefined'],
  otherConstant: ['SCHEMA: string', 'SCHEMA: string[]'],
};

describe('the comparison of client types with a release', () => {
  it('reports each breaking change in any entry point, and no compatible one', async () => {
    using temporary = mkdtempDisposableSync(join(tmpdir(), 'holdfast-types-'));
    const folder = temporary.path;
    const changes = Object.entries({ ...COMPATIBLE, ...BREAKING });
    for (const [name, [from, to]] of changes) {
      for (const [version, text] of [
        ['before', RELEASED],
        ['now', RELEASED.replace(from, to)],
      ] as const) {
        mkdirSync(join(folder, version, name), { recursive: true });
        writeFileSync(join(folder, version, name, 'types.d.ts'), text);
        writeFileSync(join(folder, version, name, 'index.d.ts'), `export { ${EXPORTS} } from './types.js';\n`);
      }
    }
    const manifest = join(folder, 'manifest.json');
    const exports = changes.map(([name]) => [`./${name}`, { require: { types: `./dist/${name}/index.d.ts` } }]);
    writeFileSync(manifest, JSON.stringify({ exports: Object.fromEntries(exports) }));
    writeFileSync(join(folder, 'breaks.txt'), '');
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
    await runNode('--import', 'tsx', 'scripts/checks/compare-types.ts', folder, manifest, manifest);
    const { stdout } = spawnSync(join(ROOT, 'node_modules/.bin/tsc'), ['-p', '.'], { cwd: folder, encoding: 'utf8' });
    const reported = new Set([...stdout.matchAll(/^(\S+?)(?:-index\.ts)?\(/gm)].map(([, name]) => name));
    expect([...reported], stdout).to.have.members(Object.keys(BREAKING));
  });
});
