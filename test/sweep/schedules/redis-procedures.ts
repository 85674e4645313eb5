import { type Acquire, Route } from './client.js';
import type { LuaEngine } from './lua-engine.js';
import type { Oracle } from './oracle.js';
import { playOut } from './play.js';
import { ADMIN, addressesOf, RedisBackend, TEMPLATES } from './redis.js';
import { Operator, STEP_MS, WEEK_MS } from './redis-operator.js';
import { Run, type Schedule } from './run.js';
import { LOW_TTL_MS, type Servers } from './servers.js';
import { sessionClient } from './session-client.js';
import { unaryClient } from './unary-client.js';
import { Worker } from './worker.js';

const TTL_MS = 3_000;

/** What an operator does, or what happens meanwhile. `stop/n1` calls `stop` with `n1`. */
const ACTIONS: Readonly<Record<string, (operator: Operator, ...args: string[]) => unknown>> = {
  wait: (operator) => operator.wait(),
  copied: (operator) => operator.awaitCopies(),
  neighbour: ({ redis }) => redis.addNeighbour(),
  linger: (operator) => operator.linger(),
  wipe: (operator, ...nodes) => nodes.map((node) => operator.restart(node, 'empty')),
  reboot: (operator, ...nodes) => nodes.map((node) => operator.restart(node, 'saved')),
  restore: (operator, ...nodes) => nodes.map((node) => operator.restart(node, 'backup')),
  stop: (operator, ...nodes) => nodes.map((node) => operator.fail(node, { isUp: false })),
  cut: (operator, node, cutFrom) => operator.fail(node, { cutFrom }),
  move: (operator, ...machines) => machines.map((machine) => operator.move(machine)),
  redirect: (operator, ...machines) => machines.map((machine) => operator.redirect(machine)),
  list: (operator, count) => operator.configure({ addresses: addressesOf(+count) }),
  window: (operator, ms) => operator.configure({ windowMs: +ms }),
  template: (operator, which) => operator.configure({ keyTemplate: TEMPLATES[which as 'old' | 'new'] }),
  deploy: (operator, server) => operator.deploy(+server),
  crash: (operator, server) => operator.crash(+server),
  replace: (operator, id) => operator.replace(id),
  reconfigure: (operator, ...without) => operator.reconfigure(without),
  /** A third server runs for a moment, with a `--max-ttl` of a week. */
  async visit({ run, servers }) {
    servers.start(ADMIN, WEEK_MS);
    await run.sleep(STEP_MS);
    servers.kill(ADMIN);
  },
  /** All machines restart, the nodes with clocks that are a week ahead, and the servers with a lower `--max-ttl`. */
  blackout(operator) {
    operator.redis.clock.stepWall(WEEK_MS);
    for (const address of operator.redis.options.addresses) operator.restart(address, 'saved');
    for (const server of [1, 2]) operator.deploy(server, LOW_TTL_MS);
    // The new leases are too short for the holders' pace.
    operator.run.losses.open();
  },
};

/** The actions that a schedule can insert before each step. */
export const MISHAPS = 'linger stop/n1 stop/n3 restore/n1 wipe/n2 cut/n1/S1 cut/n1/S2 crash/1 crash/2'.split(' ');
const OTHER = 'n1-other n2-other n3-other';
const DEPLOY = 'deploy/1 deploy/2';

/** The procedures of `redis-nodes.md`: the number of nodes, the steps, and another cluster's machines. */
export const PROCEDURES: Readonly<Record<string, readonly [size: number, steps: string, foreign?: string]>> = {
  'rolling-restart': [3, 'wipe/n1 wait reboot/n2 wait restore/n3'],
  'rolling-restart-by-timer': [3, 'neighbour wipe/n1 wait reboot/n2 wait restore/n3'],
  'quick-restarts': [3, 'wipe/n1 copied reboot/n2 copied restore/n3 copied'],
  'quick-restarts-of-five': [5, 'wipe/n1/n2 copied restore/n3 copied wipe/n4/n5 copied'],
  'restart-two-of-five': [5, 'wipe/n4 restore/n5 wait reboot/n2/n3'],
  'restart-most': [3, 'reboot/n2 restore/n3'],
  'restart-single': [1, 'restore/n1'],
  'restart-after-a-week': [3, 'blackout'],
  replace: [3, `move/n3-new ${DEPLOY} replace/n3`],
  'replace-with-used': [3, `move/n3-new ${DEPLOY} replace/n3`, 'n3-new'],
  'replace-most': [3, `stop/n2/n3 move/n2-new/n3-new ${DEPLOY} replace/n2 replace/n3`],
  'replace-most-running': [3, 'move/n2-new/n3-new deploy/1 replace/n2 replace/n3 linger stop/n2/n3 deploy/2'],
  'wrong-address': [3, 'redirect/n3-other linger redirect/n3', OTHER],
  'wrong-addresses': [3, 'redirect/n2-other/n3-other linger redirect/n2/n3', OTHER],
  grow: [3, `list/5 ${DEPLOY} reconfigure`],
  'grow-by-timer': [3, `neighbour list/5 ${DEPLOY} reconfigure`],
  'grow-with-used': [3, `list/5 ${DEPLOY} reconfigure`, 'n5'],
  'grow-from-one': [1, `list/3 ${DEPLOY} reconfigure`],
  'grow-from-one-to-five': [1, `list/5 ${DEPLOY} reconfigure`],
  'exchange-most': [3, `list/5 ${DEPLOY} reconfigure/n1/n2`],
  shrink: [5, `reconfigure/n4/n5 wait list/3 ${DEPLOY}`],
  'shrink-to-one': [3, `reconfigure/n2/n3 wait list/1 ${DEPLOY}`],
  'shrink-five-to-one': [5, 'reconfigure/n2/n3/n4/n5'],
  'set-window': [3, 'window/900 deploy/1 reconfigure deploy/2'],
  'set-template': [3, 'template/new deploy/1 reconfigure deploy/2'],
  'set-template-abandoned': [3, 'template/new visit template/old reboot/n2/n3'],
};

/** Mishaps that are left out, because they can reach a limit in `redlock.md`: "Servers that share no node". */
const LIMITS: Readonly<Record<string, RegExp>> = {
  'replace-most-running': /cut.*S2/,
  'replace-with-used': /wipe/,
  'wrong-addresses': /crash/,
};

/** Plays a procedure, and then `admin wait`, while clients hold and take locks. */
export function playProcedure(engine: LuaEngine, name: string, schedule: Schedule): Promise<Run> {
  const [size, steps, foreign] = PROCEDURES[name];
  const mishaps = MISHAPS.filter((mishap) => !LIMITS[name]?.test(mishap));
  const run = new Run(schedule, TTL_MS);
  const redis = new RedisBackend(run, engine, {});
  return playOut(run, redis, async (servers, oracle) => {
    const operator = new Operator(run, redis, servers);
    const act = async (action: string): Promise<void> => {
      const [verb, ...args] = action.split('/');
      run.note(`operator: ${action}`);
      await ACTIONS[verb](operator, ...args);
      await run.sleep(STEP_MS);
    };
    await operator.prepare(addressesOf(size), foreign?.split(' ') ?? []);
    await startClients(run, servers, oracle);
    run.isArmed = true;
    for (const step of [...steps.split(' '), 'wait']) {
      // A step that only edits the options needs no point of its own.
      const point = { label: step, options: /^(list|window|template)/.test(step) ? [] : mishaps, isBackground: false };
      for (let mishap = run.pass(point); mishap !== undefined; mishap = run.pass(point)) await act(mishap);
      await act(step);
    }
  });
}

/** Starts three holders, and a client that keeps asking both servers for another name. They work until the run ends. */
async function startClients(run: Run, servers: Servers, oracle: Oracle): Promise<void> {
  const route = (who: string, ...numbers: number[]): Route =>
    new Route(
      run,
      who,
      numbers.map((n) => () => servers.at(n)),
    );
  const session = sessionClient(run, route('A', 1, 2));
  const [first, second] = [sessionClient(run, route('C', 1)), sessionClient(run, route('D', 2))];
  const either: Acquire = async (kind) => (await first(kind, 0)) ?? second(kind, 0);
  const holders = [
    new Worker(run, oracle, 'A', { names: ['a'] }, session, true),
    new Worker(run, oracle, 'A (reader)', { names: ['r'], isShared: true }, session, true),
    new Worker(run, oracle, 'B', { names: ['b'] }, unaryClient(run, route('B', 2, 1)), false),
  ];
  const repeat = async (worker: Worker, ...steps: Parameters<Worker['take']>[0][]): Promise<void> => {
    for (;;) {
      for (const step of steps) await worker.take(step);
      await run.sleep(run.ttlMs / 2);
    }
  };
  run.disturbedMs = Infinity;
  await Promise.all(holders.map((holder) => holder.take('acquire')));
  for (const holder of holders) void repeat(holder, 'keep', 'release', 'try');
  void repeat(new Worker(run, oracle, 'C', { names: ['c'] }, either, true), 'acquire', 'release');
}
