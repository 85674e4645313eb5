import { Route } from './client.js';
import { Job, type JobTrait, type Task } from './job.js';
import { onceClient } from './once-client.js';
import { Oracle } from './oracle.js';
import { KEY_LOCK, Payment } from './payment.js';
import { RETRY_MS, Run, type Schedule } from './run.js';
import { type Engines, KINDS, PAYMENTS, PLANS, type Scenario, STORES, TRAITS } from './scenarios.js';
import { type Backend, LOW_TTL_MS, revoke, type Server, Servers } from './servers.js';
import { sessionClient } from './session-client.js';
import { unaryClient } from './unary-client.js';
import { NAME, Worker } from './worker.js';

const TTL_MS = 3_000;
/** Long enough for a lease to outlast the fixed waits after a failover or a loss of data. */
const LONG_TTL_MS = 6_000;
const DEFAULT_TTL_MS = 30_000;

/** Plays a scenario with the deviations of a schedule. */
export function play(engines: Engines, scenario: Scenario, schedule: Schedule): Promise<Run> {
  const shortTtlMs = /standby|together/.test(scenario.store) ? LONG_TTL_MS : TTL_MS;
  const run = new Run(schedule, scenario.store.endsWith('defaults') ? DEFAULT_TTL_MS : shortTtlMs);
  const backend: Backend = STORES[scenario.store](run, engines);
  return playOut(run, backend, async (servers, oracle) => {
    await (backend.prepare?.(servers) ?? run.sleep(0));
    await playClients(run, scenario, servers, oracle);
  });
}

/** Takes steps under the oracle until `work` has ended. A crash counts as a violation. */
export async function playOut(
  run: Run,
  backend: Backend,
  work: (servers: Servers, oracle: Oracle) => Promise<void>,
): Promise<Run> {
  const [servers, oracle] = [new Servers(run, backend), new Oracle(run, backend)];
  const crash = (error: unknown): void => run.fail(`crash: ${error instanceof Error ? error.stack : error}`);
  // Mocha's listener would end the test without the schedule.
  const listeners = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', crash);
  await run.complete(work(servers, oracle).catch(crash), () => oracle.check()).catch(crash);
  await new Promise(setImmediate);
  process.off('unhandledRejection', crash);
  for (const listener of listeners) process.on('unhandledRejection', listener);
  return run;
}

async function playClients(run: Run, scenario: Scenario, servers: Servers, oracle: Oracle): Promise<void> {
  const last = !scenario.store.startsWith('embedded') && /2|balancer/.test(scenario.clients.join()) ? 2 : 1;
  const suspendMs = run.ttlMs / 8;
  let storeWakesMs = 0;
  const suspend = (number: number, canLeave: boolean): void => {
    // The embedded store's clock stops during a suspend, so its leases last that much longer.
    if (scenario.store.startsWith('embedded') && !servers.at(number).clock.paused) {
      oracle.postponeRevocations(suspendMs);
      storeWakesMs = run.world.nowMs + suspendMs;
    }
    servers.pause(number, 'sleep', suspendMs, canLeave);
  };
  for (let number = 1; number <= last; number += 1) {
    servers.at(number);
    await servers.ready();
    const canLeave = last > 1 && scenario.clients.every((client) => /\/(12|21)\//.test(client));
    run.events.set(`pause-${number}`, () => servers.pause(number, 'stop', 1.25 * run.ttlMs, canLeave));
    // On Redis, a suspended server may mistake the gap for a jump of the nodes' clocks.
    if (!scenario.store.startsWith('redis')) run.events.set(`suspend-${number}`, () => suspend(number, canLeave));
    run.events.set(`restart-${number}`, () => {
      run.allowOutage(RETRY_MS);
      servers.start(number, servers.at(number).maxTtlMs);
    });
  }
  // A lease in the advisory scope cannot move to another server.
  if (last > 1 && scenario.store.endsWith('advisory')) run.losses.open();
  run.events.set('lower-max-ttl', () => {
    run.allowOutage(RETRY_MS);
    // Longer leases are refused, and later ones are too short for the plans.
    run.losses.open();
    servers.restartAll(LOW_TTL_MS);
  });
  // A restart with a low --max-hold. The name must not match the patterns that select the fault `hold`.
  run.events.set('cap-leases', () => {
    run.allowOutage(RETRY_MS);
    run.losses.open();
    servers.maxHoldMs = LOW_TTL_MS;
    servers.restartAll();
  });
  run.events.set('revoke', async () => {
    const endLosses = run.losses.open();
    run.pauses.allow(run.ttlMs);
    const revoked = await revoke(servers.at(last), NAME);
    const missedMs = Math.max(0, storeWakesMs - run.world.nowMs);
    if (revoked !== undefined) oracle.revoked(revoked.token, Number(revoked.freeWithinMs) + missedMs);
    endLosses(run.ttlMs);
  });
  if (servers.at(last).store.nodes) run.events.set('forget', () => servers.at(last).store.nodes?.forget(NAME, false));
  const payment = new Payment(run);
  const job = new Job(run, oracle, servers);
  let working = scenario.clients.length;
  const clients = scenario.clients.map(async (client, index) => {
    const [api, addresses = '', plan, trait] = client.split('/');
    let calls = 0;
    const at = (number: number): Server => servers.at(Math.min(number, last));
    const targets = addresses === 'balancer' ? [() => at(1 + (calls++ % 2))] : [...addresses].map((n) => () => at(+n));
    const route = new Route(run, 'ABC'.charAt(index), targets);
    const takeTurn = async (): Promise<void> => {
      await run.sleep(10 + 10 * index);
      run.isArmed = true;
    };
    if (api === 'once') {
      run.events.set('revoke-key', () => revoke(servers.at(1), KEY_LOCK, { now: true }));
      const payer = await onceClient(run, route);
      await takeTurn();
      for (const work of PAYMENTS[plan as keyof typeof PAYMENTS]) await payment.call(payer, work, trait === 'lookup');
      if (--working === 0) await payment.checkRecord(payer);
      return;
    }
    if (api === 'tick') {
      const replica = await onceClient(run, route);
      await takeTurn();
      await job.replica(replica, route, plan as Task, trait as JobTrait | undefined);
      if (--working === 0) await job.checkRecord(() => onceClient(run, new Route(run, 'Z', targets)));
      return;
    }
    const acquire = (api === 'session' ? sessionClient : unaryClient)(run, route);
    await takeTurn();
    // Readers would not wait for each other, so the second client is a writer.
    const kind = {
      ...KINDS[scenario.kind],
      ...(index === 1 && { isShared: false }),
      ...TRAITS[trait as keyof typeof TRAITS],
    };
    const worker = new Worker(run, oracle, route.who, kind, acquire, api === 'session');
    for (const step of PLANS[plan as keyof typeof PLANS]) await worker.take(step);
    // The last release can harm nobody.
    if (--working > 0) await worker.take('release');
  });
  await Promise.all(clients);
}
