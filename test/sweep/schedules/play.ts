import { permitsKey, resourceKey, slotKey } from '../../../server/src/core/names.js';
import { type Acquire, type Kind, type Lease, Route } from './client.js';
import { Oracle } from './oracle.js';
import { Run, type Schedule } from './run.js';
import { type Engines, KINDS, PLANS, type Scenario, STORES, type Step } from './scenarios.js';
import { type Backend, LOW_TTL_MS, revoke, type Server, Servers } from './servers.js';
import { sessionClient } from './session-client.js';
import { unaryClient } from './unary-client.js';

const TTL_MS = 3_000;
/** Long enough for a lease to outlast the fixed waits after a failover or a loss of data. */
const LONG_TTL_MS = 6_000;
/** How long a client uses a lease before its next step, in which the held messages arrive. */
const USE_MS = 50;
/** The longest wait after the last fault. Covers a pause, a lease left behind, and the work of the other clients. */
const SERVED_WITHIN_TTLS = 6;
const NAME = resourceKey('default', 'a');

/** Plays a scenario with the deviations of a schedule. */
export async function play(engines: Engines, scenario: Scenario, schedule: Schedule): Promise<Run> {
  const run = new Run(schedule, /standby|together/.test(scenario.store) ? LONG_TTL_MS : TTL_MS);
  const backend: Backend = STORES[scenario.store](run, engines);
  const [servers, oracle] = [new Servers(run, backend), new Oracle(run, backend)];
  const crash = (error: unknown): void => run.fail(`crash: ${error instanceof Error ? error.stack : error}`);
  // Mocha's listener would end the test without the schedule.
  const listeners = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', crash);
  const work = (backend.prepare?.(servers) ?? run.sleep(0)).then(() => playClients(run, scenario, servers, oracle));
  await run.complete(work.catch(crash), () => oracle.check()).catch(crash);
  await new Promise(setImmediate);
  process.off('unhandledRejection', crash);
  for (const listener of listeners) process.on('unhandledRejection', listener);
  return run;
}

async function playClients(run: Run, scenario: Scenario, servers: Servers, oracle: Oracle): Promise<void> {
  const last = !scenario.store.startsWith('embedded') && /2|balancer/.test(scenario.clients.join()) ? 2 : 1;
  for (let number = 1; number <= last; number += 1) {
    servers.at(number);
    await servers.ready();
    run.events.set(`restart-${number}`, () => servers.start(number, servers.at(number).maxTtlMs));
  }
  run.events.set('lower-max-ttl', () => servers.restartAll(LOW_TTL_MS));
  run.events.set('revoke', () => revoke(servers.at(last), NAME));
  if (servers.at(last).store.nodes) run.events.set('forget', () => servers.at(last).store.nodes?.forget(NAME, false));
  let working = scenario.clients.length;
  const clients = scenario.clients.map(async (client, index) => {
    const [api, addresses = '', plan] = client.split('/');
    let calls = 0;
    const at = (number: number): Server => servers.at(Math.min(number, last));
    const targets = addresses === 'balancer' ? [() => at(1 + (calls++ % 2))] : [...addresses].map((n) => () => at(+n));
    const route = new Route(run, 'ABC'.charAt(index), targets);
    const acquire = (api === 'session' ? sessionClient : unaryClient)(run, route);
    await run.sleep(10 + 10 * index);
    run.isArmed = true;
    // Readers would not wait for each other, so the second client is a writer.
    const kind = { ...KINDS[scenario.kind], ...(index === 1 && { isShared: false }) };
    const worker = new Worker(run, oracle, route.who, kind, acquire);
    for (const step of PLANS[plan as keyof typeof PLANS]) await worker.take(step);
    // The last release can harm nobody.
    if (--working > 0) await worker.take('release');
  });
  await Promise.all(clients);
}

/** The program of one client. Tells the oracle what it relies on. */
class Worker {
  #lease: Lease | undefined;

  constructor(
    private readonly run: Run,
    private readonly oracle: Oracle,
    private readonly who: string,
    private readonly kind: Kind,
    private readonly acquire: Acquire,
  ) {}

  async take(step: Step): Promise<void> {
    const { run } = this;
    const lease = this.#lease;
    if (step === 'release') {
      this.#lease = undefined;
      return void (await lease?.release());
    }
    if (step === 'acquire') await this.#wait();
    else if (step === 'try') this.#use(await this.acquire(this.kind, 0));
    else if (lease === undefined || lease.remainingMs() <= 0) return;
    else if (step === 'extend') await lease.extend();
    const halfMs = (step === 'work' ? run.ttlMs / 4 : USE_MS) / 2;
    await run.sleep(halfMs);
    run.choose(`${this.who} has ${Math.round((8 * (this.#lease?.remainingMs() ?? 0)) / run.ttlMs)}/8 of the TTL left`);
    await run.sleep(halfMs);
  }

  async #wait(): Promise<void> {
    const { run } = this;
    const [sinceMs, withinMs] = [run.world.nowMs, SERVED_WITHIN_TTLS * run.ttlMs];
    const watch = (): void => {
      const leftMs = Math.max(sinceMs, run.disturbedMs) + withinMs - run.world.nowMs;
      if (leftMs < 1) run.fail(`waiter not served: ${this.who} still waits ${withinMs} ms after the last fault`);
      else alarm = run.world.after(leftMs, watch);
    };
    let alarm = run.world.after(withinMs, watch);
    while (!this.#use(await this.acquire(this.kind, 10 * withinMs))) await run.sleep(200);
    alarm.cancel();
  }

  #use(lease: Lease | undefined): boolean {
    this.#lease = lease;
    if (lease === undefined) return false;
    const { isShared = false, names, permitsOf } = this.kind;
    const slots = lease.slots.map((slot) => slotKey(permitsKey(NAME), slot));
    const resources = permitsOf === undefined ? names.map((name) => resourceKey('default', name)) : slots;
    if (resources.length === 0) this.run.fail('a permit has no slot');
    const remainingMs = (): number => (this.#lease === lease ? lease.remainingMs() : 0);
    this.oracle.add({ who: this.who, resources, token: lease.token, isShared, remainingMs });
    return true;
  }
}
