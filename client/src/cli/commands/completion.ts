import type { Command } from 'commander';
import type { Definition } from '../args/definition.js';
import { UsageError } from '../args/usage-error.js';

export const completion: Definition = {
  name: 'completion',
  description: 'Print a script that makes a shell complete commands and options.',
  argument: ['<shell>', 'bash, zsh or fish.'],
  parse: ({ parent, processedArgs: [shell] }) => ({ kind: 'print', text: completionScript(parent as Command, shell) }),
};

const ROOT = 'holdfast';

/** A subcommand and its full path. */
interface Place {
  /** `holdfast admin node` */
  readonly path: string;
  readonly command: Command;
}

/** Generates the script that `holdfast completion <shell>` prints, from the commands and options of `program`. */
function completionScript(program: Command, shell: string): string {
  const places = placesOf(program, ROOT);
  switch (shell) {
    case 'bash':
      return bashScript(places);
    case 'zsh':
      return zshScript(places);
    case 'fish':
      return fishScript(places);
    default:
      throw new UsageError(`unsupported shell ${JSON.stringify(shell)}; use bash, zsh or fish`);
  }
}

function placesOf(command: Command, path: string): readonly Place[] {
  const below = command.commands.flatMap((each) => placesOf(each, `${path} ${each.name()}`));
  return [{ path, command }, ...below];
}

/** Returns the subcommands of a command and its own and inherited options. */
function wordsAt({ command }: Place): readonly string[] {
  const words = command.commands.map((each) => each.name());
  for (let at: Command | null = command; at !== null; at = at.parent) {
    words.push(...at.options.flatMap(({ long }) => long ?? []));
  }
  return [...new Set([...words, '--help'])];
}

/** Shell code for bash and zsh that appends `$word` to the command path in `$at` if it names a subcommand there. */
const WHERE = (places: readonly Place[]): string => `    case "$at $word" in
      ${places
        .slice(1)
        .map(({ path }) => `'${path}'`)
        .join('|')}) at="$at $word" ;;
    esac`;

function bashScript(places: readonly Place[]): string {
  return `# holdfast completion bash >/etc/bash_completion.d/holdfast
_holdfast() {
  local word at=${ROOT} next=
  COMPREPLY=()
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [ "$word" != -- ] || return 0
${WHERE(places)}
  done
  case "$at" in
${places.map((place) => `    '${place.path}') next='${wordsAt(place).join(' ')}' ;;`).join('\n')}
  esac
  COMPREPLY=($(compgen -W "$next" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _holdfast ${ROOT}
`;
}

function zshScript(places: readonly Place[]): string {
  return `#compdef ${ROOT}
# holdfast completion zsh >"\${fpath[1]}/_holdfast"
_holdfast() {
  local word at=${ROOT}
  for word in "\${(@)words[2,CURRENT-1]}"; do
    [[ "$word" != -- ]] || { _files; return }
${WHERE(places)}
  done
  case "$at" in
${places.map((place) => `    '${place.path}') compadd -- ${wordsAt(place).join(' ')} ;;`).join('\n')}
  esac
}
compdef _holdfast ${ROOT}
`;
}

function fishScript(places: readonly Place[]): string {
  const lines = places.flatMap(({ command, path }) => {
    const names = path.split(' ').slice(1);
    const here =
      names.length === 0 ? '' : `-n '${names.map((name) => `__fish_seen_subcommand_from ${name}`).join('; and ')}' `;
    const next = names.length === 0 ? `-n __fish_use_subcommand ` : here;
    return [
      ...command.commands.map((each) => `complete -c ${ROOT} ${next}-f -a ${each.name()} -d ${fishText(each)}`),
      ...command.options.flatMap(({ description, long, required }) => {
        const value = required ? ' -r' : '';
        return long == null ? [] : `complete -c ${ROOT} ${here}-l ${long.slice(2)}${value} -d ${fishWord(description)}`;
      }),
    ];
  });
  return `# holdfast completion fish >~/.config/fish/completions/holdfast.fish\n${lines.join('\n')}\n`;
}

/** Quotes the first sentence of a command's description. */
function fishText(command: Command): string {
  return fishWord(command.description().split(/(?<=[.]) /, 1)[0] ?? '');
}

function fishWord(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`;
}
