import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './project-root.js';

const ENTRY_POINTS = [
  ['@holdfast/client', 'client/src/index.ts'],
  ['@holdfast/client/postgres', 'client/src/postgres/index.ts'],
  ['@holdfast/client/fetch', 'client/src/fetch/index.ts'],
  ['@holdfast/client/nestjs', 'client/src/nestjs/index.ts'],
  ['@holdfast/client/node-cron', 'client/src/node-cron/index.ts'],
] as const;

const seen = new Set<string>();
/** The names that each public entry point of the client adds, including types. */
export const CLIENT_EXPORTS = ENTRY_POINTS.map(([module, path]) => {
  const lists = readFileSync(join(ROOT, path), 'utf8').match(/^export (?:type )?\{[^}]*\}/gm) ?? [];
  const names = lists.flatMap((list) => list.match(/\w+(?=\s*[,}])/g) ?? []);
  return { module, names: names.filter((name) => !seen.has(name) && seen.add(name)) };
});

/**
 * Turns documented declarations into a module that compiles only if each is identical to the export of that name.
 * Interfaces are compared by their documented members, because the classes also have internal ones.
 */
export function signatureChecks(declarations: string): string {
  const declaration = /^(declare function|interface|type) (\w+)(<?)/gm;
  const checks = [...declarations.matchAll(declaration)].map(([, kind, name, generic]) => {
    if (kind === 'declare function') return `Same<typeof ${name}, typeof Documented${name}>`;
    const type = generic === '' ? name : `${name}<Date>`;
    if (kind === 'type') return `Same<${type}, Documented${type}>`;
    return `SameMembers<${type}, Documented${type}>`;
  });
  return [
    ...CLIENT_EXPORTS.map(({ module, names }) => `import type { ${names.join(', ')} } from '${module}';`),
    'type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;',
    'type SameMembers<A extends B, B> = Same<Pick<A, keyof B & string>, Pick<B, keyof B & string>>;',
    declarations.replace(declaration, '$1 Documented$2$3'),
    ...checks.map((check) => `true satisfies ${check};`),
  ].join('\n');
}
