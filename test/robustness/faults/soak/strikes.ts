import type { GroupConfig } from '#support/redis-group.js';
import type { Unfitness } from '#support/redlock/unfit-node.js';
import type { Direction, Treatment } from '#support/tcp-proxy.js';
import type { InvalidTraffic } from '../harness/unauthenticated-client.js';

/** The size of the deployment. Numbers are one-based. Without nodes or `store` there is one embedded server. */
export interface Topology {
  readonly store?: 'postgres';
  readonly nodes: 0 | 3 | 5;
  /** Makes the nodes a primary with replicas. Faults on links to nodes then hit the links to its Sentinels. */
  readonly group?: GroupConfig;
  readonly servers: number;
  readonly clients: number;
}

/** A fault on one or more nodes. */
export type NodeFault =
  | { readonly kind: 'kill_nodes'; readonly nodes: readonly number[]; readonly empty: boolean }
  /** Restarts each node as soon as the one before votes again. */
  | { readonly kind: 'roll_nodes'; readonly nodes: readonly number[]; readonly empty: boolean }
  | { readonly kind: 'stop_nodes'; readonly nodes: readonly number[] }
  | { readonly kind: 'flush_nodes'; readonly nodes: readonly number[] }
  /** `CLIENT PAUSE`: the nodes accept commands but do not reply. */
  | { readonly kind: 'hold_commands'; readonly nodes: readonly number[] }
  | { readonly kind: 'forget_scripts'; readonly nodes: readonly number[] }
  /** `CLIENT KILL` for all clients. */
  | { readonly kind: 'drop_connections'; readonly nodes: readonly number[] }
  | { readonly kind: 'unfit_nodes'; readonly nodes: readonly number[]; readonly how: Unfitness };

/** A fault on a group: a Redis primary, its replicas and their Sentinels. */
export type GroupFault =
  | { readonly kind: 'fail_over' }
  /** Without `untilFailover`, the primary may be back before the Sentinels have replaced it. */
  | { readonly kind: 'kill_primary'; readonly empty: boolean; readonly untilFailover: boolean }
  /** Lasts beyond the failover. With `peers`, which are the replicas and Sentinels, servers still reach the primary. */
  | { readonly kind: 'part_primary'; readonly from: 'peers' | 'all'; readonly by: 'closing' | 'dropping' }
  | { readonly kind: 'kill_sentinels'; readonly sentinels: readonly number[] };

/** A fault on PostgreSQL. */
export type DatabaseFault =
  /** `immediate` is a crash. */
  | { readonly kind: 'restart_database'; readonly mode: 'fast' | 'immediate' }
  | { readonly kind: 'stop_database' }
  | { readonly kind: 'terminate_backends' }
  /** Another transaction locks the row of every lease. */
  | { readonly kind: 'lock_rows' };

/** A fault on a server's links to some nodes. PostgreSQL counts as node 1. */
export type NodeLinkFault =
  /** A partition: connections are reset and refused. */
  | { readonly kind: 'part'; readonly server: number; readonly nodes: readonly number[] }
  | {
      readonly kind: 'disturb_ways';
      readonly server: number;
      readonly nodes: readonly number[];
      readonly direction: Direction;
      readonly treatment: Treatment;
    }
  | {
      readonly kind: 'half_close_ways';
      readonly server: number;
      readonly nodes: readonly number[];
      readonly direction: Direction;
    };

/** A fault between clients and a server. */
export type ClientLinkFault =
  | { readonly kind: 'cut_door'; readonly server: number }
  /** Open connections stay up but drop all traffic. */
  | { readonly kind: 'deafen_door'; readonly server: number }
  | {
      readonly kind: 'disturb_door';
      readonly server: number;
      readonly direction: Direction;
      readonly treatment: Treatment;
    }
  | { readonly kind: 'half_close_door'; readonly server: number; readonly direction: Direction };

/** A fault on a server process. */
export type ServerFault =
  | { readonly kind: 'kill_server'; readonly server: number }
  | { readonly kind: 'drain_server'; readonly server: number }
  | { readonly kind: 'stop_server'; readonly server: number }
  /** Repeated pauses, each too short for other processes to notice. */
  | { readonly kind: 'stutter_server'; readonly server: number };

/** A fault on a client process. */
export type ClientFault =
  | { readonly kind: 'kill_client'; readonly client: number }
  /** The client exits abruptly. */
  | { readonly kind: 'leave_client'; readonly client: number }
  | { readonly kind: 'stop_client'; readonly client: number }
  /** The client spends nearly all its time in garbage collection. */
  | { readonly kind: 'busy_client'; readonly client: number };

/** A fault on a process or link. */
export type Fault =
  | NodeFault
  | GroupFault
  | DatabaseFault
  | NodeLinkFault
  | ClientLinkFault
  | ServerFault
  | ClientFault
  /** Invalid traffic from a program that is not a Holdfast client. */
  | { readonly kind: 'pester_server'; readonly server: number; readonly by: InvalidTraffic; readonly seed: number }
  | { readonly kind: 'step_node_clock'; readonly node: number; readonly stepMs: number }
  | { readonly kind: 'step_server_clock'; readonly server: number; readonly stepMs: number }
  /**
   * Sets the clients' shared wall clock back. A forward step would make them drop leases early, which the history does
   * not record.
   */
  | { readonly kind: 'step_client_clock'; readonly backMs: number };

/** A fault scheduled within a round. */
export interface ScheduledFault {
  readonly fault: Fault;
  readonly atMs: number;
  readonly forMs: number;
}

/** Overlapping faults on distinct targets. After each round all are healed and the system must recover. */
export interface Round {
  readonly number: number;
  readonly scheduledFaults: readonly ScheduledFault[];
}

/** Returns the quorum size. */
export function majorityOf({ nodes }: Topology): number {
  return Math.floor(nodes / 2) + 1;
}

/** Returns a fault's targets. Faults in one round never share a target. */
export function targetsOf(fault: Fault): readonly string[] {
  switch (fault.kind) {
    case 'kill_nodes':
    case 'roll_nodes':
    case 'stop_nodes':
    case 'flush_nodes':
    case 'hold_commands':
    case 'forget_scripts':
    case 'drop_connections':
    case 'unfit_nodes':
      return fault.nodes.map((node) => `node ${node}`);
    case 'fail_over':
    case 'kill_primary':
    case 'part_primary':
      return ['primary'];
    case 'kill_sentinels':
      return ['Sentinels'];
    case 'restart_database':
    case 'stop_database':
    case 'terminate_backends':
    case 'lock_rows':
      return ['database'];
    case 'step_node_clock':
      return [`node ${fault.node}`];
    case 'part':
    case 'disturb_ways':
    case 'half_close_ways':
      return fault.nodes.map((node) => `way from server ${fault.server} to node ${node}`);
    case 'cut_door':
    case 'deafen_door':
    case 'disturb_door':
    case 'half_close_door':
      return [`door of server ${fault.server}`];
    case 'kill_server':
    case 'drain_server':
    case 'stop_server':
    case 'stutter_server':
    case 'step_server_clock':
      return [`server ${fault.server}`];
    case 'pester_server':
      return [`port of server ${fault.server}`];
    case 'kill_client':
    case 'leave_client':
    case 'stop_client':
    case 'busy_client':
      return [`client ${fault.client}`];
    case 'step_client_clock':
      return ['clock of the clients'];
  }
}
