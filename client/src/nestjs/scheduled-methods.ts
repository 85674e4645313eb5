import type { DiscoveryService, ModuleRef } from '@nestjs/core';
import { MetadataScanner } from '@nestjs/core';
import { checkInteger } from '../arguments/validation.js';
import type { JobOptions } from '../jobs/schedule-options.js';
import { isCronActive } from './due-tick.js';

/** The metadata key under which a `@Scheduled` method has its job's name and options. @internal */
export const SCHEDULED = Symbol('HoldfastScheduled');
/** Node.js turns a longer interval into one of 1 ms. */
const MAX_INTERVAL_MS = 2 ** 31 - 1;

/** A method with `@Scheduled`. @internal */
export interface ScheduledMethod {
  readonly name: string;
  readonly options: JobOptions;
  /** The method with all its decorators, which carries their metadata. */
  readonly decorated: object;
  /** Whether `@nestjs/schedule` has a timer for the method, which may be disabled or deleted. */
  isActive(): Promise<boolean>;
  call(): Promise<unknown>;
}

/** Returns the period of an `@Interval` method in milliseconds; `undefined` for any other method. @internal */
export function intervalOf(method: object): number | undefined {
  const options: { readonly timeout: number } | undefined = Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', method);
  return options?.timeout;
}

/**
 * Finds the `@Scheduled` methods, so that `MethodRunner` can check them and start their first run.
 *
 * @throws InvalidArgumentError for an interval that Node.js cannot time.
 * @internal
 */
export function scheduledMethods(discovery: DiscoveryService, modules: ModuleRef): readonly ScheduledMethod[] {
  const scanner = new MetadataScanner();
  const wrappers = [...discovery.getControllers(), ...discovery.getProviders()];
  const instances = new Set(wrappers.filter((each) => each.isDependencyTreeStatic()).map(({ instance }) => instance));
  return [...instances].flatMap((instance) => {
    const prototype: object | null = instance ? Object.getPrototypeOf(instance) : null;
    return scanner.getAllMethodNames(prototype).flatMap((key) => {
      const method: unknown = Reflect.get(prototype as object, key);
      if (typeof method !== 'function' || !Reflect.hasMetadata(SCHEDULED, method)) return [];
      const everyMs = intervalOf(method);
      if (everyMs !== undefined)
        checkInteger(`the @Interval of ${instance.constructor.name}.${key}`, everyMs, 1, MAX_INTERVAL_MS);
      const isActive = (): Promise<boolean> =>
        everyMs === undefined
          ? isCronActive(method, modules)
          : isIntervalActive(modules, Reflect.getMetadata('SCHEDULER_NAME', method));
      return [{ ...Reflect.getMetadata(SCHEDULED, method), decorated: method, isActive, call: () => instance[key]() }];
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
