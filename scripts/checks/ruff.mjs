// Checks Python files with ruff's linter and formatter. It uses ruff's WebAssembly build, because Debian 12 has no ruff.
// usage: node scripts/checks/ruff.mjs <the table tool.ruff of pyproject.toml, as JSON> <file>…
import { readFileSync } from 'node:fs';
import { PositionEncoding, Workspace } from '@astral-sh/ruff-wasm-nodejs';

const [settings, ...files] = process.argv.slice(2);
const ruff = new Workspace(JSON.parse(settings), PositionEncoding.Utf32);

for (const file of files) {
  const source = readFileSync(file, 'utf8');
  const findings = ruff.check(source).map(({ code, message, start_location: at }) => `${at.row}: ${code} ${message}`);
  if (ruff.format(source) !== source) findings.push('1: not formatted; run ruff format');
  for (const finding of findings) process.stderr.write(`${file}:${finding}\n`);
  if (findings.length > 0) process.exitCode = 1;
}
