import { UNFITNESSES } from '#support/redlock/unfit-node.js';
import { SeededRandom } from '#support/seeded-random.js';
import type { Direction, Treatment } from '#support/tcp-proxy.js';
import { INVALID_TRAFFIC_KINDS } from '../harness/unauthenticated-client.js';
import { type Fault, majorityOf, type Round, type ScheduledFault, type Topology, targetsOf } from './strikes.js';

const LATEST_MS = 2_500;
const SHORTEST_MS = 300;
const LONGEST_MS = 4_000;
const MOST_BLOWS = 4;
/** One in so many rounds restarts all independent nodes in turn, beginning with the first round. */
const ROLL_EVERY = 3;
/** Long enough for several servers to probe the wrong clock. Shorter steps may go unnoticed. */
const SHORTEST_STEP_MS = 1_000;
const HOUR_MS = 3_600_000;
/** Keys written while a node's clock is ahead expire late by this much. */
export const NODE_STEP_MS = 60_000;
const NODE_STEPS_MS = [NODE_STEP_MS, -NODE_STEP_MS];
const OTHER_STEPS_MS = [HOUR_MS, 24 * HOUR_MS, -HOUR_MS, -24 * HOUR_MS];

type Maker = (random: SeededRandom, topology: Topology) => Fault;

const some = (random: SeededRandom, { nodes }: Topology, most: number): readonly number[] =>
  random.shuffled(numbers(nodes)).slice(0, 1 + Math.floor(random.unit() * most));
const links = (random: SeededRandom, topology: Topology): readonly number[] =>
  topology.store === 'postgres' ? [1] : some(random, topology, topology.nodes);
const direction = (random: SeededRandom): Direction => random.pick(['up', 'down']);
/** Server 1 is never killed, so that its memory can be tracked over the whole run. */
const mortal = (random: SeededRandom, { servers }: Topology): number =>
  servers === 1 ? 1 : 2 + Math.floor(random.unit() * (servers - 1));
const server = (random: SeededRandom, { servers }: Topology): number => random.pick(numbers(servers));
const client = (random: SeededRandom, { clients }: Topology): number => random.pick(numbers(clients));

function treatment(random: SeededRandom): Treatment {
  const ms = Math.round(random.between(5, 400));
  const bytes = Math.round(random.between(1, 2_000));
  return random.pick<Treatment>([
    { kind: 'delay', ms },
    { kind: 'swallow' },
    { kind: 'hold' },
    { kind: 'reset_after', bytes },
    { kind: 'forget_idle', ms },
  ]);
}

/** Faults of Redis nodes. Each can cost a lease its quorum, but only if it hits enough nodes. */
const OF_NODES: readonly Maker[] = [
  (random, topology) => ({ kind: 'kill_nodes', nodes: some(random, topology, 2), empty: random.chance(0.5) }),
  (random, topology) => ({ kind: 'stop_nodes', nodes: some(random, topology, 2) }),
  (random, topology) => ({ kind: 'flush_nodes', nodes: some(random, topology, topology.nodes) }),
  (random, topology) => ({ kind: 'hold_commands', nodes: some(random, topology, 2) }),
  (random, topology) => ({ kind: 'forget_scripts', nodes: some(random, topology, topology.nodes) }),
  (random, topology) => ({ kind: 'drop_connections', nodes: some(random, topology, topology.nodes) }),
  (random, topology) => ({
    kind: 'unfit_nodes',
    nodes: some(random, topology, topology.nodes),
    how: random.pick(UNFITNESSES),
  }),
  (random, topology) => ({ kind: 'unfit_nodes', nodes: some(random, topology, 2), how: random.pick(UNFITNESSES) }),
];

/** Every round on a group has one of these, each in turn. */
const OF_PRIMARY: readonly Maker[] = [
  () => ({ kind: 'fail_over' }),
  () => ({ kind: 'part_primary', from: 'peers', by: 'dropping' }),
  (random) => ({ kind: 'kill_primary', empty: random.chance(0.5), untilFailover: random.chance(0.7) }),
  () => ({ kind: 'part_primary', from: 'peers', by: 'closing' }),
  (random) => ({ kind: 'part_primary', from: 'all', by: random.pick(['closing', 'dropping']) }),
];

/** A killed Sentinel keeps its state. */
const killSentinels: Maker = (random, topology) => ({ kind: 'kill_sentinels', sentinels: some(random, topology, 2) });

const OF_DATABASE: readonly Maker[] = [
  () => ({ kind: 'restart_database', mode: 'immediate' }),
  () => ({ kind: 'restart_database', mode: 'fast' }),
  () => ({ kind: 'stop_database' }),
  () => ({ kind: 'terminate_backends' }),
  () => ({ kind: 'lock_rows' }),
];

const OF_STORE_LINKS: readonly Maker[] = [
  (random, topology) => ({
    kind: 'part',
    server: server(random, topology),
    nodes: links(random, topology),
  }),
  nodeLinkFault,
  nodeLinkFault,
  (random, topology) => ({
    kind: 'half_close_ways',
    server: server(random, topology),
    nodes: links(random, topology),
    direction: direction(random),
  }),
];

function nodeLinkFault(random: SeededRandom, topology: Topology): Fault {
  const nodes = links(random, topology);
  return {
    kind: 'disturb_ways',
    server: server(random, topology),
    nodes,
    direction: direction(random),
    treatment: treatment(random),
  };
}

const OF_ALL: readonly Maker[] = [
  (random, topology) => ({ kind: 'cut_door', server: server(random, topology) }),
  (random, topology) => ({ kind: 'deafen_door', server: server(random, topology) }),
  (random, topology) => ({
    kind: 'disturb_door',
    server: server(random, topology),
    direction: direction(random),
    treatment: treatment(random),
  }),
  (random, topology) => ({ kind: 'half_close_door', server: server(random, topology), direction: direction(random) }),
  (random, topology) => ({
    kind: 'pester_server',
    server: server(random, topology),
    by: random.pick(INVALID_TRAFFIC_KINDS),
    seed: random.next(),
  }),
  (random, topology) => ({ kind: 'kill_server', server: mortal(random, topology) }),
  (random, topology) => ({ kind: 'drain_server', server: mortal(random, topology) }),
  (random, topology) => ({ kind: 'stop_server', server: server(random, topology) }),
  (random, topology) => ({ kind: 'stutter_server', server: server(random, topology) }),
  (random, topology) => ({
    kind: 'step_server_clock',
    server: server(random, topology),
    stepMs: random.pick(OTHER_STEPS_MS),
  }),
  (random, topology) => ({ kind: 'kill_client', client: client(random, topology) }),
  (random, topology) => ({ kind: 'leave_client', client: client(random, topology) }),
  (random, topology) => ({ kind: 'busy_client', client: client(random, topology) }),
  (random, topology) => ({ kind: 'stop_client', client: client(random, topology) }),
  (random) => ({ kind: 'step_client_clock', backMs: random.pick(OTHER_STEPS_MS.map(Math.abs)) }),
];

/** Generates the endless sequence of rounds for a seed. */
export function* roundsOf(seed: number, topology: Topology): Generator<Round, never, void> {
  const random = new SeededRandom(seed);
  for (let number = 1; ; number += 1) {
    const ofPrimary = topology.group && OF_PRIMARY[(seed + number) % OF_PRIMARY.length];
    const first = ofPrimary ? [{ fault: ofPrimary(random, topology), ...when(random) }] : [];
    yield { number, scheduledFaults: [...first, ...scheduleFaults(random, topology, number)] };
  }
}

function storeFaults({ store, nodes, group }: Topology): readonly Maker[] {
  if (group) return [killSentinels, killSentinels, ...OF_STORE_LINKS, ...OF_STORE_LINKS];
  if (store === 'postgres') return [...OF_DATABASE, ...OF_STORE_LINKS];
  return nodes === 0 ? [] : [...OF_NODES, ...OF_STORE_LINKS];
}

function scheduleFaults(random: SeededRandom, topology: Topology, round: number): readonly ScheduledFault[] {
  const luck = random.unit();
  const hasNodes = topology.nodes > 0 && topology.group === undefined;
  if (hasNodes && round % ROLL_EVERY === 1) return rollingRestart(random, topology);
  if (hasNodes && luck < 0.12) return [clockStep(random, topology)];
  if (hasNodes && luck < 0.24) return [majorityGone(random, topology)];
  const makers = [...storeFaults(topology), ...OF_ALL];
  const count = 1 + Math.floor(random.unit() * MOST_BLOWS);
  const taken = new Set<string>();
  const scheduledFaults: ScheduledFault[] = [];
  while (scheduledFaults.length < count) {
    const fault = random.pick(makers)(random, topology);
    const targets = targetsOf(fault);
    const scheduled = { fault, ...when(random) };
    // There may be fewer free targets than faults.
    if (targets.some((target) => taken.has(target))) {
      if (scheduledFaults.length > 0) break;
      continue;
    }
    for (const target of targets) taken.add(target);
    scheduledFaults.push(scheduled);
  }
  return scheduledFaults;
}

/**
 * Plans a clock step at one node, alone in its round and long enough to detect. Simultaneous or undetected steps are
 * outside the documented guarantees.
 */
function clockStep(random: SeededRandom, topology: Topology): ScheduledFault {
  const node = random.pick(numbers(topology.nodes));
  const { atMs } = when(random);
  const forMs = Math.round(random.between(SHORTEST_STEP_MS, LONGEST_MS));
  return { fault: { kind: 'step_node_clock', node, stepMs: random.pick(NODE_STEPS_MS) }, atMs, forMs };
}

/** Plans restarts that lead to copies, beside a fault of a link, a server or a client. */
function rollingRestart(random: SeededRandom, topology: Topology): readonly ScheduledFault[] {
  const faults: readonly Fault[] = [
    { kind: 'roll_nodes', nodes: random.shuffled(numbers(topology.nodes)), empty: random.chance(0.5) },
    random.pick([...OF_STORE_LINKS, ...OF_ALL])(random, topology),
  ];
  return faults.map((fault) => ({ fault, ...when(random) }));
}

function majorityGone(random: SeededRandom, topology: Topology): ScheduledFault {
  const least = majorityOf(topology);
  const nodes = random
    .shuffled(numbers(topology.nodes))
    .slice(0, least + Math.floor(random.unit() * (topology.nodes - least + 1)));
  const fault: Fault = random.chance(0.5)
    ? { kind: 'stop_nodes', nodes }
    : { kind: 'kill_nodes', nodes, empty: random.chance(0.5) };
  return { fault, ...when(random) };
}

function when(random: SeededRandom): Pick<ScheduledFault, 'atMs' | 'forMs'> {
  return {
    atMs: Math.round(random.between(0, LATEST_MS)),
    forMs: Math.round(random.between(SHORTEST_MS, LONGEST_MS)),
  };
}

function numbers(count: number): readonly number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}
