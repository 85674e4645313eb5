import type { DiscoveryService, ModuleRef } from '@nestjs/core';
import { MetadataScanner } from '@nestjs/core';
import { checkInteger } from '../arguments/validation.js';
import { InvalidArgumentError } from '../errors.js';
import type { RecurringOptions } from '../jobs/schedule-options.js';
import { cronOf, isCronActive } from './due-tick.js';

/** The metadata key under which a `@Scheduled` method has its job's name and options. @internal */
export const SCHEDULED = Symbol('HoldfastScheduled');
/** Node.js turns a longer interval into one of 1 ms. */
const MAX_INTERVAL_MS = 2 ** 31 - 1;

/** A method with `@Scheduled`. @internal */
export interface ScheduledMethod {
  readonly name: string;
  readonly options: RecurringOptions;
  /** Whether the options have the schedule. Otherwise `@Cron` or `@Interval` has it. */
  readonly isRecurring: boolean;
  /** The method with all its decorators, which carries their metadata. */
  readonly decorated: object;
  /** Whether `@nestjs/schedule` has a timer for the method, which may be disabled or deleted. */
  isActive(): Promise<boolean>;
  call(...args: readonly Date[]): Promise<unknown>;
}

/** Returns the period of an `@Interval` method in milliseconds; `undefined` for any other method. @internal */
export function intervalOf(method: object): number | undefined {
  const options: { readonly timeout: number } | undefined = Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', method);
  return options?.timeout;
}

/**
 * Finds the `@Scheduled` methods, so that `MethodRunner` can check them and start their first run.
 *
 * @throws InvalidArgumentError for an interval that Node.js cannot time, or a job with two schedules or no instance.
 * @internal
 */
export function scheduledMethods(discovery: DiscoveryService, modules: ModuleRef): readonly ScheduledMethod[] {
  const scanner = new MetadataScanner();
  const wrappers = [...discovery.getControllers(), ...discovery.getProviders()];
  const instances = new Map(wrappers.map((each) => [each.instance, each.isDependencyTreeStatic()]));
  return [...instances].flatMap(([instance, isStatic]) => {
    const prototype: object | null = instance ? Object.getPrototypeOf(instance) : null;
    return scanner.getAllMethodNames(prototype).flatMap((key) => {
      const method: unknown = Reflect.get(prototype as object, key);
      if (typeof method !== 'function') return [];
      const job = Reflect.getMetadata(SCHEDULED, method) ?? Reflect.getMetadata(SCHEDULED, prototype as object, key);
      if (job === undefined || !(isStatic || job.isRecurring)) return [];
      const [everyMs, title] = [intervalOf(method), `${instance.constructor.name}.${key}`];
      if (!isStatic) throw new InvalidArgumentError(`no instance for ${title}: a job cannot be request-scoped`);
      if (job.isRecurring && (everyMs ?? cronOf(method)) !== undefined)
        throw new InvalidArgumentError(`two schedules for ${title}: remove @Cron or @Interval`);
      if (everyMs !== undefined) checkInteger(`the @Interval of ${title}`, everyMs, 1, MAX_INTERVAL_MS);
      const isActive = (): Promise<boolean> =>
        everyMs === undefined
          ? isCronActive(method, modules)
          : isIntervalActive(modules, Reflect.getMetadata('SCHEDULER_NAME', method));
      return [{ ...job, decorated: method, isActive, call: (...args: readonly Date[]) => instance[key](...args) }];
    });
  });
}

/** Whether Nest has a timer for an interval. An unnamed interval gets a random name, so any timer counts for it. */
async function isIntervalActive(modules: ModuleRef, name: string | undefined): Promise<boolean> {
  const { SchedulerRegistry } = await import('@nestjs/schedule');
  let names: readonly string[];
  try {
    names = modules.get(SchedulerRegistry, { strict: false }).getIntervals();
  } catch {
    // The application does not import `ScheduleModule`, as a process that only serves requests may not.
    return false;
  }
  return name === undefined ? names.length > 0 : names.includes(name);
}
