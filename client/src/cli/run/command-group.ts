import { readdirSync, readFileSync } from 'node:fs';

/**
 * A strategy with which `holdfast run` finds and signals a command and all its descendants, so that none of them keeps
 * working after the lease has ended. In this file, "session" means a POSIX session.
 */
export interface CommandGroup {
  /** Whether the command starts its own session and process group. */
  readonly ownSession: boolean;
  /**
   * The script of the `Watchdog` shell. It reads the command's pid from stdin and waits for EOF, which means that
   * `holdfast` has died. Then it kills the command and its descendants.
   */
  readonly killScript: string;
  /** Signals the command `pid` and its descendants. Returns whether any of them is still alive. */
  signalAll(pid: number, signal: NodeJS.Signals | 0): boolean;
}

const AWAIT_END = 'read -r pid; read -r _';

/**
 * Runs the command in a new session, the only way to create a process group in Node.js. The session has no terminal, so
 * `holdfast` must forward terminal signals. Programs such as `timeout` start further groups in the session, which only
 * /proc reveals.
 */
export class OwnSession implements CommandGroup {
  readonly ownSession = true;
  readonly killScript: string;

  /** `variable` is `NAME=value` of the command's environment. */
  constructor(variable: string) {
    // The script kills the command's group, and then every group in its session. After `set --`, `$3` is the group and
    // `$4` the session of a process. If `holdfast` dies before it sends the pid, the script goes by the environment.
    this.killScript = `${AWAIT_END}
      if [ -n "$pid" ]; then
        kill -s KILL -- "-$pid"
        for round in 1 2 3; do
          for file in $(grep -ls ") [^Z] [0-9]* [0-9]* $pid " /proc/[0-9]*/stat); do
            read -r stat <"$file" || continue
            set -- \${stat##*) }
            [ "$4" != "$pid" ] || kill -s KILL -- "-$3"
          done
        done
        exit
      fi
      for file in $(grep -lsF '${variable}' /proc/[0-9]*/environ); do
        file=\${file#/proc/}
        kill -s KILL "\${file%/environ}"
      done`;
  }

  signalAll(pid: number, signal: NodeJS.Signals | 0): boolean {
    const isSignalled = trySignal(-pid, signal);
    // Without /proc, only the command's own group can be found.
    if (processEntry('self') === undefined) return isSignalled;
    // Signalling a zombie succeeds too, and PID 1 in a container often never reaps them.
    const groups = new Set(processes().flatMap(({ group, session }) => (session === pid ? [group] : [])));
    for (const group of groups) if (group !== pid) trySignal(-group, signal);
    return groups.size > 0;
  }
}

/**
 * Runs the command in the terminal's foreground process group, so that it can prompt for a password. The group also
 * contains unrelated processes, such as the rest of a pipeline. The command's processes are identified by ancestry or a
 * unique inherited variable. Daemons that left the session are excluded.
 */
export class TerminalGroup implements CommandGroup {
  readonly ownSession = false;
  readonly killScript: string;

  /** `variable` is `NAME=value` of the command's environment. */
  constructor(
    private readonly session: number,
    private readonly variable: string,
  ) {
    // The script kills the processes that have the variable and are in this session (`$4`). It makes several rounds,
    // because processes may start others meanwhile.
    this.killScript = `trap '' TSTP TTIN TTOU; ${AWAIT_END}; kill -s KILL "$pid"
      for round in 1 2 3; do
        for file in $(grep -lsF '${variable}' /proc/[0-9]*/environ); do
          read -r stat <"\${file%environ}stat"
          set -- \${stat##*) }
          [ "$4" != ${session} ] || kill -s KILL "\${stat%% *}"
        done
      done`;
  }

  signalAll(pid: number, signal: NodeJS.Signals | 0): boolean {
    return this.#members(pid).filter((member) => trySignal(member, signal)).length > 0;
  }

  #members(command: number): readonly number[] {
    const others = processes().filter(({ session, pid }) => session === this.session && pid !== process.pid);
    const members = new Set(
      others
        // Check the parent too, because the pid may have been reused.
        .filter((each) => (each.pid === command && each.parent === process.pid) || this.#isMarked(each.pid))
        .map(({ pid }) => pid),
    );
    // A child can have a lower pid than its parent, so repeat until the set stops growing.
    for (let before = 0; before < members.size;) {
      before = members.size;
      for (const { pid, parent } of others) if (members.has(parent)) members.add(pid);
    }
    return [...members];
  }

  #isMarked(pid: number): boolean {
    return textOf(`/proc/${pid}/environ`).split('\0').includes(this.variable);
  }
}

/** Returns this process's session id if it has a terminal. Always `undefined` without /proc, as on macOS. */
export function terminalSession(): number | undefined {
  const own = processEntry('self');
  return own === undefined || own.terminal === 0 ? undefined : own.session;
}

interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** 0 for none. */
  readonly terminal: number;
}

function processes(): readonly ProcessEntry[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => processEntry(name) ?? []);
}

/** Parses /proc/PID/stat. Returns `undefined` for a process that has exited. */
function processEntry(name: string): ProcessEntry | undefined {
  const text = textOf(`/proc/${name}/stat`);
  // The name in brackets may contain anything.
  const [state = 'X', parent, group, session, terminal] = text.slice(text.lastIndexOf(')') + 2).split(' ');
  // The states Z, X and x mean zombie or dead.
  if (text === '' || /[ZXx]/.test(state)) return undefined;
  return {
    pid: Number.parseInt(text, 10),
    parent: Number(parent),
    group: Number(group),
    session: Number(session),
    terminal: Number(terminal),
  };
}

/** Reads a file, or returns an empty string if it is missing or unreadable. */
function textOf(path: string): string {
  try {
    return readFileSync(path, 'latin1');
  } catch {
    return '';
  }
}

/** Signals a process, or a group if `target` is negative. Returns whether the target exists. */
export function trySignal(target: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(target, signal);
  } catch (error) {
    // The process exists but belongs to another user.
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
