import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly private?: boolean;
  readonly engines: { readonly node: string };
  readonly scripts?: Readonly<Record<string, string>>;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly exports?: Readonly<Record<string, string | Readonly<Record<string, unknown>>>>;
}

const manifest = (folder: string): Manifest => JSON.parse(readFileSync(join(ROOT, folder, 'package.json'), 'utf8'));
const root = manifest('.');
const published = ['proto', 'client', 'server', 'testing'].map(manifest);
const all = [root, manifest('test'), manifest('console'), ...published];

const RUNS_ON_INSTALL = /^(pre|post)?install$|^prepare$|^dependencies$/;

describe('package manifests', () => {
  for (const { name, version, license, engines, scripts, dependencies = {}, private: isPrivate, exports } of all) {
    describe(name, () => {
      it('agrees with the others on version, licence and Node.js', () => {
        expect([version, license, engines]).to.deep.equal([root.version, 'Apache-2.0', root.engines]);
      });

      it('pins its dependencies', () => {
        for (const [dependency, wanted] of Object.entries(dependencies)) {
          expect(wanted, dependency).to.match(/^\d+\.\d+\.\d+(-[a-z]+\.\d+)?$/);
        }
      });

      it('has no install script other than the build for git installs', () => {
        const run = Object.keys(scripts ?? {}).filter((script) => RUNS_ON_INSTALL.test(script));
        expect(run).to.deep.equal(name === root.name ? ['prepare'] : []);
      });

      it('is published only if it is meant to be', () => {
        expect(isPrivate ?? false).to.equal(!published.some((other) => other.name === name));
      });

      it('declares types for its exports', () => {
        for (const [path, target] of Object.entries(exports ?? {})) {
          // Exports used only by sibling packages ship no types.
          if (typeof target === 'string' || path === './in-process') continue;
          for (const each of [target['import'], target['require']]) expect(each, path).to.have.property('types');
        }
      });
    });
  }

  it('repeat all dependencies and exports at the root, for git installs', () => {
    const needed = published.flatMap(({ dependencies = {} }) => Object.entries(dependencies));
    const others = needed.filter(([name]) => !name.startsWith('@holdfast/'));
    expect(root.dependencies).to.deep.equal(Object.fromEntries(others));
    const client = published.find(({ name }) => name === '@holdfast/client');
    expect(Object.keys(root.exports ?? {})).to.deep.equal(Object.keys(client?.exports ?? {}));
  });

  it('have the version of the Helm chart and of the manifest that is made from it', () => {
    const read = (path: string): string => readFileSync(join(ROOT, 'ops', path), 'utf8');
    expect(read('helm/holdfast/Chart.yaml')).to.contain(`version: ${root.version}\nappVersion: ${root.version}\n`);
    expect(read('kubernetes/holdfast.yaml')).to.contain(`/holdfast:${root.version}\n`);
  });

  it('come with an OpenAPI description of the current proto files', () => {
    const { info } = JSON.parse(readFileSync(join(ROOT, 'proto/openapi.json'), 'utf8'));
    const hash = createHash('sha256').update(readFileSync(join(ROOT, 'proto/gen/holdfast.binpb')));
    expect(info['x-descriptor-sha256'], 'run node scripts/generators/generate-openapi.mjs').to.equal(
      hash.digest('hex'),
    );
  });

  it('have a version that is in the changelog', () => {
    expect(readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8')).to.contain(`## [${root.version}]`);
  });

  it('require the Node.js version that the server checks for', () => {
    const main = readFileSync(join(ROOT, 'server/src/main.ts'), 'utf8');
    expect(`>=${/MINIMUM_NODE = '([^']+)'/.exec(main)?.[1]}`).to.equal(root.engines.node);
  });
});
