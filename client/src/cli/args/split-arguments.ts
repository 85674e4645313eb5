import type { Command } from 'commander';

/** The arguments of `holdfast` itself, and the command to run, if any. */
export interface Arguments {
  readonly own: readonly string[];
  readonly command: readonly string[] | undefined;
}

const RUNNERS: readonly string[] = ['run', 'once', 'tick'];

/**
 * Separates the arguments of `holdfast run`, `once` or `tick` from the command to run. The command starts after `--`,
 * or else at the first word after the resource name. Everything from there belongs to the command, even flags that
 * `holdfast` knows.
 */
export function splitArguments(program: Command, args: readonly string[]): Arguments {
  const dashes = args.indexOf('--');
  // Other subcommands use `--` to escape a name that starts with a dash.
  const [name, ...rest] = dashes < 0 ? [] : args.slice(dashes + 1);
  const isName = name?.startsWith('-') === true && rest.length === 0;
  if (isName && !args.slice(0, dashes).some((arg) => RUNNERS.includes(arg))) return { own: args, command: undefined };
  const start = commandStart(program, dashes < 0 ? args : args.slice(0, dashes));
  // An extra word before `--` is ambiguous. Keep it, so that the parser rejects it.
  if (dashes >= 0)
    return { own: args.slice(0, start === undefined ? dashes : start + 1), command: args.slice(dashes + 1) };
  return start === undefined
    ? { own: args, command: undefined }
    : { own: args.slice(0, start), command: args.slice(start) };
}

/** Returns the index of the second word after one of `RUNNERS`, unless it is missing or follows an unknown flag. */
function commandStart(program: Command, args: readonly string[]): number | undefined {
  const options = [...program.options];
  let words = 0;
  for (let index = 0; index < args.length; index += 1) {
    const arg = args[index] ?? '';
    if (arg.startsWith('-')) {
      const [flag = ''] = arg.split('=', 1);
      const option = options.find(({ long, short }) => flag === long || flag === short);
      if (option === undefined) return undefined;
      // `required` means that the flag takes a value. Without `=`, the value is the next argument.
      if (option.required && flag === arg) index += 1;
      continue;
    }
    if (words === 2) return index;
    if (words === 0) {
      if (!RUNNERS.includes(arg)) return undefined;
      options.push(...(program.commands.find((each) => each.name() === arg)?.options ?? []));
    }
    words += 1;
  }
  return undefined;
}
