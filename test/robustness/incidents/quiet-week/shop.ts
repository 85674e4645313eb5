import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { has, type Sdk, usesHttp } from '#support/sdks/clients.js';
import { Worker } from '#support/sdks/worker.js';
import type { Service } from './service.js';

const PAUSE_MS = 200;
/** Over a minute, so that the server looks for a changed schedule. */
const TICK_AGE_MS = 120_000;

/** An application in one SDK. It takes locks and payments, and runs jobs. */
export class Shop {
  readonly #worker: Worker;

  constructor(
    readonly sdk: Sdk,
    service: Service,
  ) {
    const job = { command: 'steps', fromEnv: true } as const;
    this.#worker = new Worker(sdk, [], job, service.environmentOf('shop', usesHttp(sdk)));
  }

  get log(): readonly string[] {
    return this.#worker.log;
  }

  async start(): Promise<this> {
    await this.#worker.next('started');
    return this;
  }

  /** Closes the client, and rejects unless the process ends well. */
  stop(): Promise<void> {
    return this.#worker.finish();
  }

  /** Starts a daily job, and resolves once the run of its late tick has begun. */
  async beginRun(name: string): Promise<void> {
    const at = new Date(Date.now() - TICK_AGE_MS);
    const schedule = { cron: `${at.getUTCMinutes()} ${at.getUTCHours()} * * *`, timeZone: 'UTC', within: 3_600 };
    this.#worker.send({ step: 'schedule', name, ...schedule, work: 'acts' });
    await this.#worker.next('held', name);
  }

  /** Lets the run return and closes the job's client. Rejects if the job has reported an error. */
  async endRun(name: string): Promise<void> {
    const worker = this.#worker;
    worker.send({ step: 'act', name, act: 'return' });
    worker.send({ step: 'end', name });
    await worker.next('closed', name);
    if (worker.has('error', name)) throw new Error(`the job ${name} has failed; ${worker.output}`);
  }

  /** Serves customers until `isOver` returns true, and then once more. Rejects at the first unexpected outcome. */
  async serve(isOver: () => boolean): Promise<void> {
    for (let isLast = false; !isLast; await sleep(PAUSE_MS)) {
      isLast = isOver();
      await this.#worker.does({ step: 'lock', name: 'locks/account' }, 'ok');
      if (has(this.sdk, 'once')) await this.#takePayments();
    }
  }

  /** One payment succeeds, one succeeds at its retry, and one is declined. */
  async #takePayments(): Promise<void> {
    const payment = () => ({ step: 'once', key: `payments/${randomUUID()}` }) as const;
    const retried = { ...payment(), ifUnknown: 'retry' } as const;
    await this.#worker.does(payment(), 'ok');
    await this.#worker.does({ ...retried, work: 'fail' }, 'failed');
    await this.#worker.does(retried, 'ok');
    await this.#worker.does({ ...payment(), work: 'final' }, 'final');
  }
}
