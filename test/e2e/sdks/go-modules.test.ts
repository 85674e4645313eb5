import { join } from 'node:path';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { ROOT } from '#support/project-root.js';

/** Go itself stops a package's tests after ten minutes, and then shows where they hang. */
const LIMIT_MS = 900_000;
const TEST = ['test', '-vet', 'off', '-count', '1', './...'];

async function outputOf(folder: string, ...command: readonly string[]): Promise<string> {
  const child = new Child(command, { cwd: join(ROOT, folder) });
  expect((await child.exits(LIMIT_MS)).code, child.output).to.equal(0);
  return child.stdout.trim();
}

describe('the Go modules pass their own tests:', function () {
  this.timeout(LIMIT_MS);

  for (const module of ['sdks/go', 'sdks/go/grpcdriver']) {
    it(`${module}, with the race detector`, async () => {
      expect(await outputOf(module, 'go', ...TEST, '-race')).to.match(/^ok\s/m);
    });
  }
});
