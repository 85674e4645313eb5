#!/usr/bin/env node
/**
 * The entry point of `holdfast-server`. Checks the Node.js version before loading code that an old version cannot
 * parse. This file must therefore have no static imports and no syntax newer than ES modules.
 */
const MINIMUM_NODE = '26.0.0';

function isOlder(version: string, minimum: string): boolean {
  const have = version.split('.').map(Number);
  const want = minimum.split('.').map(Number);
  for (let i = 0; i < want.length; i += 1) {
    const difference = Number(have[i]) - Number(want[i]);
    if (difference !== 0) return difference < 0;
  }
  return false;
}

if (isOlder(process.versions.node, MINIMUM_NODE)) {
  process.stderr.write(
    `holdfast-server: Node.js ${process.versions.node} is too old: install ${MINIMUM_NODE} or later, for example with: nvm install 26\n`,
  );
  process.exitCode = 1;
} else {
  void import('./process/run.js').then((module) => module.run(process.argv.slice(2), process.env));
}
