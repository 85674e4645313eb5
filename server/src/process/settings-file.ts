import { readFileSync } from 'node:fs';
import { parse } from 'dotenv';
import { decodeTextFile } from '../access/text-file.js';
import { InvalidFileError } from '../access/watched-files.js';

const BLANK = String.raw`[^\S\n]`;
/** The start of a setting in dotenv's syntax: `NAME=`, `export NAME =` or `NAME: `. */
const ASSIGNMENT = String.raw`(?:export${BLANK}+)?(?<name>[\w.-]+)(?:${BLANK}*=|:${BLANK})`;
/** A value in quotes, which may span lines, and then at most a comment. */
const QUOTED = String.raw`${BLANK}*(?<quote>['"\x60])(?:\\\k<quote>|(?!\k<quote>)[^])*\k<quote>(?=${BLANK}*$|${BLANK}+#)`;
/** Divides a file into settings and other lines. `rest` is what follows a quoted value, or else an assignment. */
const ENTRY = new RegExp(`^${BLANK}*(?:${ASSIGNMENT}(?:${QUOTED})?)?(?<rest>.*)`, 'gm');
/** Matches `HOLDFAST_STORE` and `no_proxy`, but not `Environment` or `--tokens`. */
const VARIABLE_NAME = /^([A-Z_][A-Z0-9_]*|(https?|all|no|(no_)?grpc)_proxy)$/;

/**
 * Adds the variables of the `--settings` file to the environment, where the tracing libraries find theirs too. A variable
 * that is set already, also through `_FILE`, keeps its value. Returns the problem if the file is unusable.
 */
export function loadSettings(path: string, environment: NodeJS.ProcessEnv): string | undefined {
  try {
    const variables = [...readVariables(path, decodeTextFile(path, readFileSync(path)))];
    const isSet = (name: string) => environment[name] || (name.startsWith('HOLDFAST_') && environment[`${name}_FILE`]);
    const unset = variables.filter(([name]) => !isSet(name));
    Object.assign(environment, Object.fromEntries(unset));
    return undefined;
  } catch (error) {
    return `cannot read --settings: ${error instanceof Error ? error.message : String(error)}`;
  }
}

/** Refuses what dotenv would skip or cut in silence. Errors never quote the content, which may be a password. */
function readVariables(path: string, content: string): ReadonlyMap<string, string> {
  const text = content.replace(/\r\n?/g, '\n');
  const variables = new Map<string, string>();
  for (const { 0: entry, index, groups: { name = '', quote, rest = '' } = {} } of text.matchAll(ENTRY)) {
    if (/^\s*(#|$)/.test(entry)) continue;
    const refuse = (problem: string): never => {
      throw new InvalidFileError(`line ${text.slice(0, index).split('\n').length} of ${path} ${problem}`);
    };
    const value = parse(entry)[name] ?? refuse('is not NAME=value: write each setting on one line, or quote its value');
    if (!VARIABLE_NAME.test(name)) refuse('does not begin with a name in capitals, such as HOLDFAST_TOKENS');
    if (/^([^#]*[^#\s])?#/.test(rest)) refuse('has a # that would cut the value: put the whole value in quotes');
    if (quote === undefined && /^['"`]/.test(value)) refuse('has a quote that is not closed at the end of the value');
    if (/HOLDFAST_\w+(\s*=|:\s)/.test(value))
      refuse('has another setting inside its value: check quotes and line ends');
    if (name.startsWith('HOLDFAST_') && (variables.get(name) ?? value) !== value) {
      refuse('sets a variable again, to another value: keep one of the lines');
    }
    variables.set(name, value);
  }
  return variables;
}
