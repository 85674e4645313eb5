import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT, SCRATCH } from '../project-files.js';

const SOURCE = join(PROJECT, 'test/bench/systems/slow-disk.c');
const LIBRARY = join(SCRATCH, 'slow-disk.so');

/**
 * Returns a command prefix that makes every flush of a server take longer. Go bypasses preload libraries, so strace
 * delays the system calls. It stops the server at no other call, and the server keeps the process id of the command.
 */
export function onSlowDisk(delayMs: number): readonly string[] {
  const delayUs = Math.round(delayMs * 1_000);
  mkdirSync(SCRATCH, { recursive: true });
  execFileSync('gcc', ['-O2', '-Wall', '-shared', '-fPIC', `-DDELAY_US=${delayUs}`, '-o', LIBRARY, SOURCE]);
  return [
    ...[
      'strace',
      '--daemonize',
      '--follow-forks',
      '--seccomp-bpf',
      '--output=/dev/null',
      `--env=LD_PRELOAD=${LIBRARY}`,
    ],
    ...['--trace=fsync,fdatasync', `--inject=fsync,fdatasync:delay_enter=${delayUs}`],
  ];
}
