import type { NodesOutcome, StoreNodes } from '../../../server/src/core/ports/index.js';
import { type ClusterRecord, isNewer } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import { Keys, stampOf } from './lua-engine.js';
import { disconnect, LAST_USE_MS, type Options, type RedisBackend, restart } from './redis.js';
import type { Node } from './redis-link.js';
import type { Run } from './run.js';
import type { Servers } from './servers.js';

export const WEEK_MS = 7 * 86_400_000;
/** The time between two actions. */
export const STEP_MS = 250;
/** How soon after its restart a node votes, if nothing disturbs the copy. */
export const COPY_MS = 1_000;
/** How soon after its vote a node has the leases that were granted without it. */
export const REPAIR_MS = 1_250;

/**
 * Acts on a Redis cluster with two servers, and tells the run what the manual allows. Leases may end once no majority
 * is sure to have them. Grants may stop while no majority works, and for a quarantine afterwards.
 */
export class Operator {
  /** The machines that store another cluster's record. */
  readonly #foreign = new Set<Node>();
  readonly #backups = new Map<Node, Keys>();
  readonly #deployed = new Map<number, Options>();
  /** The ids of the nodes that may lack a lease, until `admin wait` has succeeded. */
  readonly #lacking = new Set<string>();
  /** The ids of the nodes whose address does not lead to the member, until the operator has dealt with that. */
  readonly #moved = new Set<string>();
  readonly #replaced: string[] = [];
  #leaving: readonly string[] = [];
  #endLosses: (() => void) | undefined;
  #endPause: ((moreMs: number) => void) | undefined;

  constructor(
    readonly run: Run,
    readonly redis: RedisBackend,
    readonly servers: Servers,
  ) {}

  /** Founds the cluster, and backs it up. A week later, founds another cluster and starts the servers. */
  async prepare(addresses: readonly string[], foreign: readonly string[]): Promise<void> {
    const { redis, servers } = this;
    this.configure({ addresses });
    await redis.found(servers, addresses);
    for (const node of redis.nodes) this.#backups.set(node, node.keys);
    redis.clock.stepWall(WEEK_MS);
    if (foreign.length > 0) await redis.found(servers, foreign);
    for (const address of foreign) this.#foreign.add(redis.at(address));
    for (const number of [1, 2]) this.deploy(number);
    await servers.ready();
  }

  configure(options: Partial<Options>): void {
    this.redis.options = { ...this.redis.options, ...options };
  }

  /** Restarts a server, by default with the latest options. */
  deploy(number: number, maxTtlMs = this.run.ttlMs, options = this.redis.options): void {
    const latest = this.redis.options;
    this.#deployed.set(number, options);
    this.configure(options);
    this.servers.start(number, maxTtlMs);
    // A starting server needs more members than nodes that are silent or belong to another cluster.
    const doubtful = this.redis.nodes.filter((node) => !this.#isUsable(node)).length;
    if (doubtful > 0 && doubtful >= this.#working.length) {
      this.#allowLosses();
      this.#allowPause();
    }
    this.configure(latest);
    this.#extendPause();
  }

  async crash(number: number): Promise<void> {
    this.deploy(number, this.servers.at(number).maxTtlMs, this.#deployed.get(number));
    // Only the server that ran `admin replace` knows of it until the cluster has bootstrapped.
    if (number === 1 && this.#endPause !== undefined) for (const id of this.#replaced.splice(0)) await this.replace(id);
  }

  restart(address: string, data: 'empty' | 'saved' | 'backup'): void {
    const node = this.redis.at(address);
    restart(node, { empty: undefined, saved: node.keys, backup: this.#backups.get(node) }[data] ?? new Keys());
    this.#harm(node.id);
  }

  fail(address: string, how: Partial<Pick<Node, 'isUp' | 'cutFrom'>>): void {
    const node = Object.assign(this.redis.at(address), how);
    // A process that has stopped never votes again.
    if (!node.isUp) node.identity += '-';
    disconnect(node);
    this.#harm(node.id);
  }

  /** Gives a node another machine, for the servers that start from now on. */
  move(to: string): void {
    const { id } = this.redis.at(to);
    this.configure({ addresses: this.redis.options.addresses.map((each) => (each.startsWith(id) ? to : each)) });
    this.#moved.add(id);
    this.#harm(id);
  }

  /** Makes a member's address lead to a machine, as a DNS entry does. */
  redirect(to: string): void {
    const { id } = this.redis.at(to);
    this.redis.redirect(id, to);
    if (to === id) this.#moved.delete(id);
    else this.#moved.add(id);
    this.#harm(id);
  }

  async replace(id: string): Promise<void> {
    await this.#command(({ members }) => members?.replace(id));
    this.#replaced.push(id);
    this.#moved.delete(id);
    this.#extendPause();
  }

  async reconfigure(without: readonly string[] = []): Promise<void> {
    const added = this.redis.nodes.filter(({ id }) => this.#record?.seats[id] === undefined);
    const hasNewKeys = this.#record?.terms.keyTemplate !== this.redis.options.keyTemplate;
    const remaining = this.redis.nodes.filter(({ id }) => !without.includes(id));
    // A dead node can be removed without a repair.
    const mayRepair = this.#endPause !== undefined || remaining.some((node) => !this.#working.includes(node));
    await this.#command(({ members }) => members?.reconfigure(without), mayRepair);
    this.#leaving = without;
    if (hasNewKeys) this.#allowPause();
    // One of two added nodes gets a copy, and each step waits for the nodes of the step before.
    for (const { id } of this.run.schedule.size === 0 ? added.slice(1, 2) : added) this.#lacking.add(id);
    if (hasNewKeys || !this.#hasLeases(remaining.map(({ id }) => id))) this.#allowLosses();
  }

  /** Does what `admin wait` does, but goes on beside a dead node. Also waits for the end of a reconfiguration. */
  async wait(): Promise<void> {
    await this.#until(async () => {
      // A bootstrap drops an unfinished change.
      if (!this.#record?.goal && this.#leaving.some((id) => this.#record?.seats[id]))
        await this.reconfigure(this.#leaving);
      if (this.#record?.goal !== undefined) return 'the nodes are still being changed';
      const reports = this.#admin.report().filter(({ id }) => this.#record?.seats[id] !== undefined);
      return (
        this.#admin.blockingReason() ??
        reports.find(({ detail, state }) => state === 'quarantined' || (state === 'admitted' && detail))?.detail
      );
    });
    await this.run.sleep(this.run.ttlMs);
    for (const { id } of this.#working) this.#lacking.delete(id);
    if (this.#working.length < this.#quorum) return;
    this.#endLosses?.();
    this.#endPause?.(0);
    [this.#endLosses, this.#endPause] = [undefined, undefined];
  }

  /** Waits only as long as a copy takes. A node that votes then may cost no lease at the next restart. */
  async awaitCopies(): Promise<void> {
    await this.run.sleep(COPY_MS - STEP_MS);
    // A later deviation must not change the run so far, or it would meet another point.
    if ([...this.run.schedule.keys()].some((at) => at < this.run.points.length)) return this.#awaitRepairs();
    if (this.#working.length < this.redis.nodes.length) this.run.fail('a restarted node does not vote in time');
    this.#lacking.clear();
  }

  /** After a deviation, a node may have missed grants. One that has no masks gets them by a repair. */
  async #awaitRepairs(): Promise<void> {
    const voting = this.#working;
    await this.run.sleep(REPAIR_MS);
    for (const { detail, id } of this.#admin.report())
      if (detail === '' && voting.some((node) => node.id === id)) this.#lacking.delete(id);
  }

  /** Does nothing until every timer of the cluster has run out. */
  linger(): Promise<void> {
    return this.run.sleep(this.redis.quarantineMs + LAST_USE_MS);
  }

  /** Whether most nodes of a new list are sure to have the leases. */
  #hasLeases(ids: readonly string[]): boolean {
    return 2 * ids.filter((id) => this.#lacking.has(id)).length < ids.length;
  }

  #allowLosses(): void {
    this.#endLosses ??= this.run.losses.open();
  }

  /** Notes that a node has failed. No command counts as harm, so none may cost the cluster its quorum. */
  #harm(failed: string): void {
    this.#lacking.add(failed);
    const goal = this.#record?.goal;
    if (goal !== undefined && !this.#hasLeases(goal)) this.#allowLosses();
    if (this.#working.filter(({ id }) => !this.#lacking.has(id)).length < this.#quorum) this.#allowLosses();
    if (this.#working.length < this.#quorum) this.#allowPause();
    else this.#extendPause();
  }

  /** Allows a quarantine without grants, which starts when all servers reach all of the same nodes. */
  #allowPause(): void {
    const { redis, run } = this;
    this.#endPause?.(0);
    const lists = new Set([...this.#deployed.values()].map(({ addresses }) => addresses.join()));
    const isBlocked = this.#moved.size > 0 || lists.size > 1 || !redis.nodes.every((node) => this.#isUsable(node));
    this.#endPause = isBlocked ? run.pauses.open() : () => undefined;
    run.pauses.allow(redis.pauseMs);
  }

  #extendPause(): void {
    if (this.#endPause !== undefined) this.#allowPause();
  }

  #isUsable(node: Node): boolean {
    return node.isUp && node.cutFrom === undefined && !this.#foreign.has(node);
  }

  get #admin(): StoreNodes {
    return this.servers.at(1).store.nodes as StoreNodes;
  }

  get #record(): ClusterRecord | undefined {
    const records = this.redis.nodes.flatMap((node) => (this.#foreign.has(node) ? [] : (node.keys.record ?? [])));
    return records.find((record) => !records.some((other) => isNewer(other, record)));
  }

  get #quorum(): number {
    return this.#record?.quorum ?? Infinity;
  }

  get #working(): readonly Node[] {
    const votes = (node: Node): boolean => stampOf(node).endsWith(` ${this.#record?.seats[node.id]?.tag}`);
    return this.redis.nodes.filter((node) => this.#isUsable(node) && votes(node) && !this.#moved.has(node.id));
  }

  #command(send: (nodes: StoreNodes) => Promise<NodesOutcome> | undefined, mayRepair = true): Promise<void> {
    return this.#until(async () => {
      const { kind, message } = (await send(this.#admin)) as NodesOutcome;
      return kind === 'done' || /already|is configured as/.test(message) ? undefined : message;
    }, mayRepair);
  }

  /** Repeats an attempt until it returns no problem. After two quarantines, repairs whatever is broken. */
  async #until(attempt: () => Promise<string | undefined>, mayRepair = true): Promise<void> {
    const { redis, run } = this;
    let problem: string | undefined;
    for (const patienceMs of [2 * redis.quarantineMs, 4 * redis.quarantineMs + LAST_USE_MS]) {
      if (problem !== undefined && mayRepair) await this.#repair(problem);
      for (const endMs = run.world.nowMs + patienceMs; run.world.nowMs < endMs; await run.sleep(STEP_MS)) {
        problem = await attempt();
        if (problem === undefined) return;
      }
    }
    run.fail(`procedure stuck: ${problem}`);
  }

  async #repair(problem: string): Promise<void> {
    this.run.note(`the operator repairs the nodes, because ${problem}`);
    for (const node of this.redis.nodes) {
      node.cutFrom = undefined;
      if (!node.isUp) restart(node, node.keys);
      if (this.#foreign.delete(node)) await this.#admin.reset(node.id);
    }
    this.#extendPause();
  }
}
