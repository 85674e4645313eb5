import { AsyncLocalStorage } from 'node:async_hooks';
import { Inject } from '@nestjs/common';
import { from, mergeAll, Observable } from 'rxjs';
import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkWork } from '../arguments/validation.js';
import type { Wanted } from '../arguments/wanted.js';
import type { AcquireOptions } from '../client.js';
import { InvalidArgumentError } from '../errors.js';
import { checkRecurring, JOB_OPTIONS, type RecurringOptions } from '../jobs/schedule-options.js';
import type { Lease } from '../locks/lease.js';
import { MethodRunner } from './method-runner.js';
import { callLocked, callToEnd } from './observables.js';
import { SCHEDULED } from './scheduled-methods.js';

/** The property through which Nest injects the runner into a class with a decorated method. */
const RUNNER = Symbol('HoldfastMethodRunner');
const methodLease = new AsyncLocalStorage<Lease>();

type Instance = { readonly [RUNNER]?: MethodRunner } | undefined;

interface Call {
  readonly runner: MethodRunner;
  readonly args: readonly unknown[];
  readonly invoke: () => unknown;
}

/**
 * Runs an asynchronous method under a lock, as `client.using` does. A function makes the name from the method's
 * arguments: `@Locked((id: string) => \`orders/${id}\`)`. If the method returns an Observable, its subscription holds the lock.
 */
export function Locked(name: Wanted | ((...args: never[]) => Wanted), options: AcquireOptions = {}): MethodDecorator {
  return around(
    ({ args, invoke, runner }) => {
      const wanted = typeof name === 'function' ? name(...(args as never[])) : name;
      return callLocked(
        (fn) => runner.runLocked(wanted, options, (lease) => methodLease.run(lease, fn, lease)),
        invoke,
      );
    },
    { keepsObservable: true },
  );
}

/** The options of `client.schedule` without `signal`, because the application's shutdown ends the job. */
export type ScheduledOptions = Omit<RecurringOptions, 'signal'> &
  (Required<Pick<RecurringOptions, 'cron' | 'timeZone' | 'catchUp'>> | Required<Pick<RecurringOptions, 'everyMs'>>);

const SCHEDULED_OPTIONS: OptionKeys<Omit<RecurringOptions, 'signal'>> = {
  ...JOB_OPTIONS,
  cron: true,
  timeZone: true,
  everyMs: true,
  onError: true,
};

/**
 * Runs a method as a job of `client.schedule`, and passes it the time of each tick:
 * `@Scheduled('billing', { cron: '0 3 * * *', timeZone: 'Europe/Berlin', catchUp })`. Errors go to `onError` or Nest's
 * logger. A call from your own code is no tick, and runs under the job's lock as with `@Locked`.
 */
export function Scheduled(name: string, options: ScheduledOptions): MethodDecorator {
  const settings = checkOptions('@Scheduled', options, SCHEDULED_OPTIONS);
  checkRecurring(name, settings);
  const decorate = around(({ args, invoke, runner }) =>
    runner.runJob(name, settings, args[0], (lease) => methodLease.run(lease, callToEnd, lease, invoke)),
  );
  return (prototype, key, descriptor) => {
    decorate(prototype, key, descriptor);
    if (Reflect.hasOwnMetadata(SCHEDULED, prototype, key))
      throw new InvalidArgumentError(`two schedules for ${prototype.constructor.name}.${String(key)}: use two methods`);
    // Metadata on the class survives a later decorator that replaces the function.
    Reflect.defineMetadata(SCHEDULED, { name, options: settings }, prototype, key);
  };
}

/** Returns the lease of the innermost `@Locked` or `@Scheduled` method that is running, for its token and signal. */
export function currentLease(): Lease {
  const lease = methodLease.getStore();
  if (lease !== undefined) return lease;
  throw new InvalidArgumentError('no current lease: call currentLease() within a @Locked or @Scheduled method');
}

/**
 * Builds a decorator that passes each call of a method to `run`. The decorated method returns a promise, or with
 * `keepsObservable` an Observable if it is declared to return one.
 */
function around(run: (call: Call) => Promise<unknown>, { keepsObservable = false } = {}): MethodDecorator {
  return (prototype, key, descriptor: PropertyDescriptor) => {
    const method: (...args: unknown[]) => unknown = descriptor.value;
    const title = `${prototype.constructor.name}.${String(key)}`;
    async function call(this: Instance, ...args: unknown[]): Promise<unknown> {
      checkWork(title, method, 'a method');
      const runner = this?.[RUNNER];
      if (runner === undefined) {
        const remedy = 'import HoldfastModule.forRoot(), and let Nest create the instance';
        throw new InvalidArgumentError(`no client for ${title}: ${remedy}`);
      }
      const invoke = (): unknown => method.apply(this, args);
      return await run({ runner, args, invoke });
    }
    function observe(this: Instance, ...args: unknown[]): Observable<unknown> {
      const result = call.apply(this, args) as Promise<Observable<unknown>>;
      // Subscribers get the error, however late they come.
      result.catch(() => undefined);
      return from(result).pipe(mergeAll());
    }
    const wrapper =
      keepsObservable && Reflect.getMetadata('design:returntype', prototype, key) === Observable ? observe : call;
    Inject(MethodRunner)(prototype, RUNNER);
    // Decorators that were applied earlier, such as `@Get`, keep their metadata on the function.
    for (const each of Reflect.getOwnMetadataKeys(method)) {
      Reflect.defineMetadata(each, Reflect.getOwnMetadata(each, method), wrapper);
    }
    descriptor.value = Object.defineProperty(wrapper, 'name', { value: method.name });
  };
}
