import { nowUs } from '#support/history/events.js';
import { makeFit, makeUnfit } from '#support/redlock/unfit-node.js';
import type { ServerProcess } from '#support/server-process.js';
import type { TcpProxy } from '#support/tcp-proxy.js';
import type { WallClock } from '#support/wall-clock.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS } from '../harness/proxied-deployment.js';
import type { Stage } from '../harness/stage.js';
import { sendInvalidTraffic } from '../harness/unauthenticated-client.js';
import { sleepUntil } from '../scenarios/steps.js';
import type { Crowd } from './crowd.js';
import { injectGroupFault } from './group-faults.js';
import {
  type ClientFault,
  type ClientLinkFault,
  type DatabaseFault,
  majorityOf,
  type NodeFault,
  type NodeLinkFault,
  type Round,
  type ScheduledFault,
  type ServerFault,
  type Topology,
} from './strikes.js';

/** Errors that an acquire may fail with while the store is unavailable. */
const OUTAGE_ERRORS = ['UnavailableError', 'WaitTimeoutError'];

/** Length of each pause, and each run between pauses, of a stuttering server. */
const STUTTER_MS = 150;

/** The wall clocks that can be set. */
export interface Clocks {
  readonly nodes: readonly WallClock[];
  readonly servers: readonly WallClock[];
  readonly clients: WallClock;
}

/** Injects the planned faults into a deployment. */
export class Nemesis {
  #clientsAtMs = 0;

  constructor(
    private readonly topology: Topology,
    private readonly deployment: ProxiedDeployment,
    private readonly stage: Stage,
    private readonly crowd: Crowd,
    private readonly clocks: Clocks,
  ) {}

  /** Runs one round, and resolves when all faults are healed. Wiped data stays lost. */
  async play({ scheduledFaults }: Round): Promise<void> {
    const startUs = nowUs();
    await Promise.all(
      scheduledFaults.map(async (scheduled) => {
        await sleepUntil(startUs + scheduled.atMs * 1_000);
        await this.#inject(scheduled);
      }),
    );
    this.deployment.heal();
    if (this.topology.group) await this.deployment.group.settled();
  }

  async #inject({ fault, forMs }: ScheduledFault): Promise<void> {
    const over = (): Promise<void> => sleepUntil(nowUs() + forMs * 1_000);
    switch (fault.kind) {
      case 'kill_nodes':
      case 'roll_nodes':
      case 'stop_nodes':
      case 'flush_nodes':
      case 'hold_commands':
      case 'forget_scripts':
      case 'drop_connections':
      case 'unfit_nodes':
        return this.#injectNodeFault(fault, forMs, over);
      case 'fail_over':
      case 'kill_primary':
      case 'part_primary':
      case 'kill_sentinels':
        return injectGroupFault(this.deployment.group, fault, over);
      case 'restart_database':
      case 'stop_database':
      case 'terminate_backends':
      case 'lock_rows':
        return this.#injectDatabaseFault(fault, forMs, over);
      case 'step_node_clock':
        return stepped(this.clocks.nodes[fault.node - 1], fault.stepMs, over);
      case 'part':
      case 'disturb_ways':
      case 'half_close_ways':
        return this.#injectNodeLinkFault(fault, over);
      case 'cut_door':
      case 'deafen_door':
      case 'disturb_door':
      case 'half_close_door':
        return this.#injectClientLinkFault(fault, over);
      case 'kill_server':
      case 'drain_server':
      case 'stop_server':
      case 'stutter_server':
        return this.#injectServerFault(fault, forMs, over);
      case 'pester_server':
        return sendInvalidTraffic(this.deployment.server(fault.server).address, fault.by, fault.seed);
      case 'step_server_clock':
        return stepped(this.clocks.servers[fault.server - 1], fault.stepMs, over);
      case 'kill_client':
      case 'leave_client':
      case 'stop_client':
      case 'busy_client':
        return this.#injectClientFault(fault, forMs, over);
      case 'step_client_clock':
        this.#clientsAtMs -= fault.backMs;
        this.clocks.clients.shiftBy(this.#clientsAtMs);
        return;
    }
  }

  async #injectNodeFault(fault: NodeFault, forMs: number, over: () => Promise<void>): Promise<void> {
    const nodes = fault.nodes.map((node) => this.deployment.redis(node));
    switch (fault.kind) {
      case 'kill_nodes':
        await Promise.all(nodes.map((node) => node.kill()));
        await this.#gone(fault.nodes.length, over);
        await Promise.all(nodes.map((node) => node.restart({ empty: fault.empty })));
        return;
      case 'roll_nodes':
        for (const number of fault.nodes) {
          await this.deployment.redis(number).kill();
          await this.deployment.redis(number).restart({ empty: fault.empty });
          await this.deployment.admitted(number, this.deployment.quarantineMs + 2 * STEP_TIMEOUT_MS);
        }
        return;
      case 'stop_nodes':
        for (const node of nodes) node.pause();
        await this.#gone(fault.nodes.length, over);
        for (const node of nodes) node.resume();
        return;
      case 'flush_nodes':
        await Promise.all(nodes.map(({ client }) => client.flushall()));
        return;
      case 'hold_commands':
        await Promise.all(nodes.map(({ client }) => client.call('CLIENT', 'PAUSE', String(forMs), 'ALL')));
        return over();
      case 'forget_scripts':
        await Promise.all(nodes.map(({ client }) => client.script('FLUSH')));
        return;
      case 'drop_connections':
        await Promise.all(nodes.map(({ client }) => client.call('CLIENT', 'KILL', 'TYPE', 'normal')));
        return;
      case 'unfit_nodes':
        await Promise.all(nodes.map((node) => makeUnfit(node, fault.how)));
        await over();
        await Promise.all(nodes.map((node) => makeFit(node, fault.how)));
        return;
    }
  }

  async #injectDatabaseFault(fault: DatabaseFault, forMs: number, over: () => Promise<void>): Promise<void> {
    const { postgres } = this.deployment;
    switch (fault.kind) {
      case 'restart_database':
        await postgres.halt(fault.mode);
        await this.#recordOutage('the database is down', over);
        return postgres.start();
      case 'stop_database':
        postgres.pause();
        await this.#recordOutage('the database hangs', over);
        return postgres.resume();
      case 'terminate_backends':
        await this.deployment.query(
          `select pg_terminate_backend(pid) from pg_stat_activity
           where backend_type = 'client backend' and pid <> pg_backend_pid()`,
        );
        return;
      case 'lock_rows':
        await this.deployment.query(
          `select from holdfast.leases for update skip locked; select pg_sleep(${forMs / 1_000})`,
        );
        return;
    }
  }

  #gone(count: number, over: () => Promise<void>): Promise<void> {
    return count < majorityOf(this.topology) ? over() : this.#recordOutage(`${count} nodes are gone`, over);
  }

  /** Tells the history checker that nothing may be granted until the fault is over (I10). */
  async #recordOutage(label: string, over: () => Promise<void>): Promise<void> {
    this.stage.faultBegins(label, OUTAGE_ERRORS);
    await over();
    this.stage.faultEnds(label, [], 0);
  }

  async #injectNodeLinkFault(fault: NodeLinkFault, over: () => Promise<void>): Promise<void> {
    const nodeProxies = fault.nodes.map((node) => this.deployment.nodeProxy(fault.server, node));
    if (fault.kind === 'part') this.deployment.cut(fault.server, ...fault.nodes);
    else if (fault.kind === 'half_close_ways')
      for (const nodeProxy of nodeProxies) nodeProxy.halfClose(fault.direction);
    else for (const nodeProxy of nodeProxies) nodeProxy.treat(fault.direction, fault.treatment);
    await over();
    healed(...nodeProxies);
  }

  async #injectClientLinkFault(fault: ClientLinkFault, over: () => Promise<void>): Promise<void> {
    const links = [this.deployment.clientProxy(fault.server), this.deployment.httpProxy(fault.server)];
    for (const link of links) {
      if (fault.kind === 'cut_door') link.cut(true);
      else if (fault.kind === 'deafen_door') link.deafen();
      else if (fault.kind === 'half_close_door') link.halfClose(fault.direction);
      else link.treat(fault.direction, fault.treatment);
    }
    await over();
    healed(...links);
  }

  async #injectServerFault(fault: ServerFault, forMs: number, over: () => Promise<void>): Promise<void> {
    const server = this.deployment.server(fault.server);
    switch (fault.kind) {
      case 'kill_server':
      case 'drain_server': {
        const isAsked = fault.kind === 'drain_server';
        const end = await server.kill(isAsked ? 'SIGTERM' : 'SIGKILL');
        const what = `a server that drained ended with ${end.code} after ${JSON.stringify(server.logs.at(-1))}`;
        if (isAsked) this.stage.check('L4', what, end.code === 0);
        await over();
        return this.deployment.restart(fault.server);
      }
      case 'stop_server':
        return stopped(server, over);
      case 'stutter_server':
        for (const endUs = nowUs() + forMs * 1_000; nowUs() < endUs;) {
          await stopped(server, () => sleepUntil(nowUs() + STUTTER_MS * 1_000));
          await sleepUntil(nowUs() + STUTTER_MS * 1_000);
        }
        return;
    }
  }

  async #injectClientFault(fault: ClientFault, forMs: number, over: () => Promise<void>): Promise<void> {
    const client = this.deployment.client(fault.client);
    switch (fault.kind) {
      case 'kill_client':
      case 'leave_client':
        await this.crowd.end(fault.client, fault.kind === 'kill_client' ? 'killed' : 'leaves');
        await over();
        return this.crowd.replace(fault.client);
      case 'stop_client':
        client.stop();
        await over();
        client.continue();
        return;
      case 'busy_client':
        client.keepBusy(forMs);
        return over();
    }
  }
}

async function stopped(server: ServerProcess, over: () => Promise<void>): Promise<void> {
  server.signal('SIGSTOP');
  await over();
  server.signal('SIGCONT');
}

async function stepped(clock: WallClock | undefined, stepMs: number, over: () => Promise<unknown>): Promise<void> {
  if (clock === undefined) throw new RangeError('there is no such clock');
  clock.shiftBy(stepMs);
  await over();
  clock.shiftBy(0);
}

function healed(...links: readonly TcpProxy[]): void {
  for (const link of links) link.heal();
}
