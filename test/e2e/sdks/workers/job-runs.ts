// The steps `run`, `schedule`, `act` and `end` for TypeScript and NestJS. test/e2e/sdks/README.md describes them.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, connect, type JobOptions, type Lease, type ScheduleOptions } from '@holdfast/client';
import { currentLease, HoldfastModule, Scheduled } from '@holdfast/client/nestjs';
import { NestFactory } from '@nestjs/core';
import type { Act, Outcome, RunStep, ScheduleStep, WorkerEvent } from '#support/sdks/protocol.js';

interface Reporter {
  readonly workError: Error;
  describe(error: unknown): Partial<WorkerEvent>;
  emit(event: WorkerEvent['event'], fields?: Partial<WorkerEvent>): void;
  done(call: Promise<Outcome>): Promise<void>;
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(50);
}

/** One job with a client of its own. Only its first run can follow `acts`. */
export class JobRuns {
  readonly acts: Act[] = [];
  end = async (): Promise<void> => undefined;
  readonly #cancel = new AbortController();
  #client: Client | undefined;
  #close: (() => unknown) | undefined;
  #runs = 0;

  constructor(private readonly reporter: Reporter) {}

  async run(step: RunStep): Promise<void> {
    const options: JobOptions = {
      ttlMs: step.ttl * 1_000,
      maxHoldMs: step.maxHold && step.maxHold * 1_000,
      catchUp: { withinMs: step.within * 1_000, since: new Date(0), ifUnknown: step.ifUnknown },
    };
    if (step.nestjs && this.#client === undefined) return await this.#startApplication(step, options);
    this.#client ??= await connect(step.server);
    this.#close ??= () => void this.#client?.close({ finishWithinMs: step.grace * 1_000 });
    const tick = { ...options, at: new Date(step.at), signal: this.#cancel.signal };
    const call = this.#client.runScheduled(step.name, tick, (lease) => this.#work(lease));
    await this.reporter.done(call.then((outcome) => (outcome.ran ? outcome.result : outcome.reason)));
  }

  async schedule(step: ScheduleStep, client: Client): Promise<void> {
    const { reporter } = this;
    const { cron, grace = 60, ifUnknown, lasts = 0, since = 0, timeZone, within, work } = step;
    const ms = (seconds: number | undefined): number | undefined => seconds && Math.round(seconds * 1_000);
    this.#client = client;
    this.end = () => client.close({ finishWithinMs: grace * 1_000 }).then(() => reporter.emit('closed'));
    this.#close = () => void client.close({ finishWithinMs: grace * 1_000 });
    const options = {
      ...{ cron, timeZone, everyMs: ms(step.every), toleranceMs: ms(step.tolerance) },
      ...{ ttlMs: ms(step.ttl), maxHoldMs: ms(step.maxHold), signal: this.#cancel.signal },
      ...(cron && !step.omitsCatchUp && { catchUp: false }),
      ...(within && { catchUp: { withinMs: within * 1_000, since: new Date(since), ifUnknown } }),
      onError: (error: unknown) => reporter.emit('error', reporter.describe(error)),
    } as ScheduleOptions;
    const call = client.schedule(step.name, options, async (lease, at) => {
      const tick = { at: at.getTime(), token: String(lease.token) };
      if (work === 'acts' && this.#runs === 0) return await this.#work(lease, tick);
      reporter.emit('held', tick);
      if (work === 'fail') throw reporter.workError;
      await sleep(lasts * 1_000);
      return reporter.emit('freed', tick);
    });
    await reporter.done(call.then(() => (this.#cancel.signal.aborted ? 'cancelled' : 'ok')));
  }

  async #work(lease: Lease, tick?: Partial<WorkerEvent>): Promise<Outcome> {
    this.reporter.emit('held', tick);
    this.#runs += 1;
    for (const isFirst = this.#runs === 1; isFirst; this.reporter.emit('acted')) {
      await until(() => this.acts.length > 0);
      const act = this.acts.shift();
      if (act === 'return') break;
      if (act === 'throw') throw this.reporter.workError;
      if (act === 'close') await this.#close?.();
      if (act === 'leave') void this.#client?.[Symbol.asyncDispose]();
      if (act === 'cancel') this.#cancel.abort();
      if (act === 'await-revocation') await until(() => lease.state === 'atRisk');
      if (act === 'await-stop') await until(() => lease.revoked || this.#client?.closing.aborted === true);
      if (act === 'await-loss') await until(() => lease.signal.aborted);
    }
    return 'ran';
  }

  /** Starts an application whose daily method catches up on the step's tick. Only the record shows a success. */
  async #startApplication({ at, grace, name, server, within }: RunStep, options: JobOptions): Promise<void> {
    const { reporter } = this;
    const work = (): Promise<Outcome> => this.#work(currentLease());
    let isDestroyed = false;
    class Jobs {
      nightly(): Promise<unknown> {
        return work();
      }
      /** Like a pool that closes slowly, this delays the hooks of `HoldfastModule` itself. */
      async onModuleDestroy(): Promise<void> {
        isDestroyed = true;
        await sleep(3_000);
      }
    }
    const time = new Date(at);
    const cron = `${time.getUTCSeconds()} ${time.getUTCMinutes()} ${time.getUTCHours()} * * *`;
    const onError = async (error: unknown, tick: Date | undefined): Promise<void> => {
      // A job that cannot start has missed its tick only at the end of the window.
      if (tick === undefined) await until(() => Date.now() > at + within * 1_000);
      await reporter.done(Promise.reject(error));
    };
    process.setMaxListeners(0).on('warning', ({ message }) => {
      if (message.includes(`the previous run of ${name} is`)) void reporter.done(Promise.resolve('overlap'));
    });
    const scheduled = Scheduled(name, { ...options, cron, timeZone: 'UTC', onError });
    const method = Object.getOwnPropertyDescriptor(Jobs.prototype, 'nightly');
    const decorated = Reflect.decorate([scheduled], Jobs.prototype, 'nightly', method);
    Object.defineProperty(Jobs.prototype, 'nightly', decorated);
    const imports = [HoldfastModule.forRoot({ targets: server, finishWithinMs: grace * 1_000 })];
    const root = { module: class App {}, imports, providers: [Jobs] };
    const app = await NestFactory.createApplicationContext(root, { logger: ['error'] });
    this.#client = app.get(Client);
    this.#close = () => Promise.race([app.close(), until(() => isDestroyed)]);
  }
}
