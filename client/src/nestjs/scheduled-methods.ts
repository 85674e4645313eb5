import { type DiscoveryService, MetadataScanner } from '@nestjs/core';
import { InvalidArgumentError } from '../errors.js';
import type { RecurringOptions } from '../jobs/schedule-options.js';

/** The metadata key under which a `@Scheduled` method has its job's name and options. @internal */
export const SCHEDULED = Symbol('HoldfastScheduled');
/** The metadata keys of `@Cron` and `@Interval`, whose timer would run a job a second time. */
const NEST_TIMERS = ['SCHEDULE_CRON_OPTIONS', 'SCHEDULE_INTERVAL_OPTIONS'];

/** A method with `@Scheduled`. @internal */
export interface ScheduledMethod {
  readonly name: string;
  readonly options: RecurringOptions;
  call(at: Date): Promise<unknown>;
}

/**
 * Finds the `@Scheduled` methods of the application's providers and controllers.
 *
 * @throws InvalidArgumentError for a job with two schedules or no instance.
 * @internal
 */
export function scheduledMethods(discovery: DiscoveryService): readonly ScheduledMethod[] {
  const scanner = new MetadataScanner();
  const wrappers = [...discovery.getControllers(), ...discovery.getProviders()];
  const instances = new Map(wrappers.map((each) => [each.instance, each.isDependencyTreeStatic()]));
  return [...instances].flatMap(([instance, isStatic]) => {
    const prototype: object = instance ? Object.getPrototypeOf(instance) : null;
    return scanner.getAllMethodNames(prototype).flatMap((key) => {
      const job = Reflect.getMetadata(SCHEDULED, prototype, key);
      if (job === undefined) return [];
      const title = `${instance.constructor.name}.${key}`;
      if (!isStatic) throw new InvalidArgumentError(`no instance for ${title}: a job cannot be request-scoped`);
      const hasTimer = NEST_TIMERS.some((timer) => Reflect.hasMetadata(timer, Reflect.get(prototype, key)));
      if (hasTimer) throw new InvalidArgumentError(`two schedules for ${title}: remove @Cron or @Interval`);
      return [{ ...job, call: (at: Date) => instance[key](at) }];
    });
  });
}
