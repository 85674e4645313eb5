// Runs a script with the V8 code cache of an earlier process.
const { readFileSync, renameSync, writeFileSync } = require('node:fs');
const { dirname } = require('node:path');
const { pathToFileURL } = require('node:url');
const { Script } = require('node:vm');

/**
 * @param {NodeJS.Require} require
 * @param {string} path
 */
module.exports = (require, path) => {
  const kept = `${path}.kept`;
  const cachedData = read(kept);
  // The wrapper shares the source's first line, to preserve line numbers. The source is ASCII.
  const source = `(function (require, module, exports, __filename, __dirname, __url) {${readFileSync(path, 'latin1').replace(/^#!/, '//')}\n})`;
  const script = new Script(source, { filename: path, ...(cachedData && { cachedData }) });
  const module = { exports: {} };
  script.runInThisContext()(require, module, module.exports, path, dirname(path), pathToFileURL(path).href);
  if (cachedData !== undefined) return;
  // Save the cache on exit, when all the code that the process needs has been compiled.
  process.once('exit', () => {
    const own = `${kept}.${process.pid}`;
    writeFileSync(own, script.createCachedData());
    renameSync(own, kept);
  });
};

/** @param {string} path */
function read(path) {
  try {
    return readFileSync(path);
  } catch {
    return undefined;
  }
}
