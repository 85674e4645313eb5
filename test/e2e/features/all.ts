// Loads every feature into one process, where they share servers. `mocha --parallel` would divide the files.
import { globSync } from 'node:fs';

for (const file of globSync('*.test.ts', { cwd: import.meta.dirname }).sort()) await import(`./${file}`);
