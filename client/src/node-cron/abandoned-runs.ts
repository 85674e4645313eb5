import type { ChildProcess } from 'node:child_process';
import { SystemClock } from '../runtime/system-clock.js';

interface EventContext {
  readonly date?: Date;
  readonly execution?: { readonly startedAt?: Date };
}

/** Has the timers of the runs that wait for their random delay: one in node-cron 4.6.0, and a set in 4.6.2. */
interface Runner {
  readonly runCoordinator?: unknown;
  readonly jitterTimeout?: unknown;
  readonly jitterTimeouts?: ReadonlySet<unknown>;
}

/** A task of node-cron 4.6. The optional fields are private there; without them, nothing is known to be abandoned. */
interface CronTask {
  readonly name?: string;
  readonly forkProcess?: ChildProcess;
  readonly runCoordinator?: unknown;
  readonly runner?: Runner;
  on(event: string, listener: (context?: EventContext) => void): void;
  off(event: string, listener: (context?: EventContext) => void): void;
}

interface Registry {
  getTasks(): ReadonlyMap<string, unknown>;
}

/**
 * Finds the runs for which node-cron will never call `onComplete`, and whose lock would stay held for good:
 *
 * - A background task waits only 5 s for `shouldRun`, and then skips the tick whatever the answer is.
 * - A background task's process is killed by `stop`, or crashes.
 * - `stop` cancels the timer of a run that waits for its `maxRandomDelay`.
 *
 * @internal
 */
export class AbandonedRuns {
  /** Resolves when the tasks can be looked up; `undefined` from then on. */
  loading: Promise<void> | undefined;
  readonly #registries: Registry[] = [];

  constructor() {
    // The CommonJS and the ES module build each have their own tasks. A bundled application may resolve neither.
    const builds = [async (): Promise<Registry> => require('node-cron'), () => import('node-cron')];
    const loaded = builds.map(async (load) => void this.#registries.push(await load()));
    this.loading = Promise.allSettled(loaded).then(() => {
      this.loading = undefined;
    });
  }

  /** Calls `abandoned` once it is certain that a tick's run is not going on and will not start. Returns a cleanup. */
  watch(coordinator: unknown, name: string, at: Date, abandoned: () => void): () => void {
    const task = this.#find(coordinator, name);
    if (task === undefined) return () => undefined;
    const { forkProcess: child, runner = {} } = task;
    const isThisTick = (context?: EventContext): boolean => context?.date?.getTime() === at.getTime();
    let execution: EventContext['execution'];
    const checkDelayedRun = (): void => {
      const hasNoTimer = 'jitterTimeout' in runner ? !runner.jitterTimeout : runner.jitterTimeouts?.size === 0;
      if (hasNoTimer && execution !== undefined && execution.startedAt === undefined) abandoned();
    };
    const listeners = Object.entries<(context?: EventContext) => void>({
      'execution:skipped': (context) => {
        if (isThisTick(context)) abandoned();
      },
      // This event comes before the random delay, and `startedAt` is set after it.
      'execution:started': (context) => {
        if (isThisTick(context)) execution = context?.execution;
      },
      // A task that is stopped by a listener of that event still sets its timer, in the same turn.
      'task:stopped': () => new SystemClock().atTurnEnd(checkDelayedRun),
    });
    for (const [event, listener] of listeners) task.on(event, listener);
    child?.once('exit', abandoned);
    return () => {
      for (const [event, listener] of listeners) task.off(event, listener);
      child?.off('exit', abandoned);
    };
  }

  /** Returns the only task that can have called the coordinator, which the application may have wrapped. */
  #find(coordinator: unknown, name: string): CronTask | undefined {
    const tasks = new Set(this.#registries.flatMap((registry) => [...registry.getTasks().values()] as CronTask[]));
    const named = [...tasks].filter((task) => task.name === name);
    const own = named.filter((task) => (task.runner ?? task).runCoordinator === coordinator);
    const candidates = own.length > 0 ? own : named;
    return candidates.length === 1 ? candidates[0] : undefined;
  }
}
