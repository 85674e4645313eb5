import type { Lease } from '../../index.js';
import type { Io } from '../args/definition.js';
import { EXIT } from '../exit-codes.js';
import { exitCodeOf, KILLED_STEP } from '../run/command-process.js';
import { HeldCommand, type HeldOptions } from '../run/held-command.js';
import type { SignalTrap } from '../run/signal-trap.js';

/** How the command has ended, and the exit code of this process. After `stopped`, the tick's outcome is unknown. */
interface TickProcessEnd {
  readonly kind: 'ended' | 'stopped' | 'notStarted';
  readonly code: number;
}

/** Runs the command of a tick under the job's lease. Rejects if it could not be run or supervised. */
export async function runForTick(
  lease: Lease,
  atMs: number,
  options: HeldOptions,
  signals: SignalTrap,
  { environment, logger }: Pick<Io, 'environment' | 'logger'>,
): Promise<TickProcessEnd> {
  const { onTerminating } = signals;
  const variables = { ...environment, HOLDFAST_TICK: new Date(atMs).toISOString() };
  const end = await new HeldCommand(lease, options, signals, logger).run(variables);
  signals.onTerminating = onTerminating;
  const code = end.kind === 'lost' ? EXIT.leaseLost.code : exitCodeOf(end);
  if (end.kind === 'notStarted') return { kind: 'notStarted', code };
  const isComplete = end.kind === 'exited' && code !== KILLED_STEP && signals.first === undefined;
  return isComplete ? { kind: 'ended', code } : { kind: 'stopped', code: code || EXIT.outcomeUnknown.code };
}
