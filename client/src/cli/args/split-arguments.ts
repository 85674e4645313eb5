import type { Definition } from './definition.js';
import { GLOBAL_FLAGS } from './global-flags.js';

/** The arguments of `holdfast` itself, and the command to run, if any. */
export interface Arguments {
  readonly own: readonly string[];
  readonly command: readonly string[] | undefined;
}

/**
 * Separates the arguments of `holdfast run`, `once` or `tick` from the command to run. The command starts after `--`,
 * or else at the first word after the resource name. Everything from there belongs to the command, even flags that
 * `holdfast` knows.
 */
export function splitArguments(runners: readonly Definition[], args: readonly string[]): Arguments {
  const dashes = args.indexOf('--');
  // `--` also escapes a name that starts with a dash. A second `--` then precedes the command.
  const [name, next, ...command] = dashes < 0 ? [] : args.slice(dashes + 1);
  if (name?.startsWith('-') && (next === undefined || next === '--'))
    return { own: args.slice(0, dashes + 2), command: next === undefined ? undefined : command };
  const start = commandStart(runners, dashes < 0 ? args : args.slice(0, dashes));
  // An extra word before `--` is ambiguous. Keep it, so that the parser rejects it.
  if (dashes >= 0)
    return { own: args.slice(0, start === undefined ? dashes : start + 1), command: args.slice(dashes + 1) };
  return start === undefined
    ? { own: args, command: undefined }
    : { own: args.slice(0, start), command: args.slice(start) };
}

/** Returns the index of the second word after one of `runners`, unless it is missing or follows an unknown flag. */
function commandStart(runners: readonly Definition[], args: readonly string[]): number | undefined {
  const known = ['--version', ...Object.keys(GLOBAL_FLAGS)];
  let words = 0;
  for (let index = 0; index < args.length; index += 1) {
    const arg = args[index] ?? '';
    if (arg.startsWith('-')) {
      const [flag = ''] = arg.split('=', 1);
      const syntax = known.find((each) => each.split(' ')[0] === flag);
      if (syntax === undefined) return undefined;
      // Without `=`, a flag's value is the next argument.
      if (syntax.endsWith('>') && flag === arg) index += 1;
      continue;
    }
    if (words === 2) return index;
    if (words === 0) {
      const runner = runners.find(({ name }) => name === arg);
      if (runner === undefined) return undefined;
      known.push(...Object.keys(runner.flags ?? {}));
    }
    words += 1;
  }
  return undefined;
}
