// Writes the `holdfast` commands that the server, the CLI and the console print for an operator to copy.

/** Characters that terminals and browsers escape, hide or turn into a blank, such as U+200F and U+00A0. */
const UNPRINTABLE = /(?:(?! )[\p{C}\p{Z}])+/gu;

/** Quotes text as one word of any POSIX shell. Not all of them have `$'…'`, so `printf` writes unprintable characters. */
export function shellWord(text: string): string {
  if (/^[\w./][\w@%+=:,./-]*$/.test(text)) return text;
  const octal = (hidden: string): string =>
    encodeURIComponent(hidden.toWellFormed()).replace(
      /%(..)/g,
      (_, hex: string) => `\\${Number.parseInt(hex, 16).toString(8)}`,
    );
  return `'${text.replaceAll("'", `'\\''`).replace(UNPRINTABLE, (hidden) => `'"$(printf '${octal(hidden)}')"'`)}'`;
}

/** Returns a command for one name. A name that begins with a dash comes last, after `--`. */
export function commandText(command: string, name: string, namespace: string | undefined, ...flags: string[]): string {
  const where = namespace ? [`--namespace${namespace.startsWith('-') ? '=' : ' '}${shellWord(namespace)}`] : [];
  const [word, options] = [shellWord(name), [...where, ...flags]];
  return ['holdfast', command, ...(name.startsWith('-') ? [...options, '--', word] : [word, ...options])].join(' ');
}

/** Returns the command that reruns a tick. `isUnknown`: the tick has begun, and recorded no outcome. */
export function rerunText(job: string, namespace: string, atMs: number, isUnknown: boolean): string {
  const flags = `--rerun ${new Date(atMs).toISOString()}${isUnknown ? ' --if-unknown retry' : ''}`;
  return `${commandText('tick', job, namespace, flags)} -- COMMAND`;
}
