import { readFileSync } from 'node:fs';
import { parse } from 'dotenv';
import { decodeTextFile } from '../access/text-file.js';

/**
 * Adds the variables of the `--settings` file to the environment, where the tracing libraries find theirs too. A variable
 * that is set already keeps its value. Returns the problem if the file cannot be read.
 */
export function loadSettings(path: string, environment: NodeJS.ProcessEnv): string | undefined {
  try {
    const variables = parse(decodeTextFile(path, readFileSync(path)));
    for (const [name, value] of Object.entries(variables)) environment[name] ||= value;
    return undefined;
  } catch (error) {
    return `cannot read --settings: ${error instanceof Error ? error.message : String(error)}`;
  }
}
