import { keyParts, type ResourceKey } from '../../core/names.js';
import type { NodeLock, NodeReport, NodesOutcome, StoreNodes } from '../../core/ports/index.js';
import type { CommitStall, StoreBlocker } from '../../core/ports/nodes.js';
import { readHolderText } from '../../core/storage/holder-text.js';
import type { LockKeyKind } from './advisory/lock-key.js';
import { blockingSessions } from './blocking-sessions.js';
import type { CommitProbe } from './commit-probe.js';
import { connectionError } from './connection/connection-error.js';
import type { ConnectionPool } from './connection/connection-pool.js';
import type { Dispatcher } from './dispatcher.js';
import type { DatabaseHeartbeat } from './failover/database-heartbeat.js';
import type { PrimaryMonitor } from './failover/primary-monitor.js';
import { resourceColumns } from './operations/claimed-resources.js';
import { callOf, type Row, type SqlCall } from './sql-call.js';

const ID = 'postgres';
/** Reads a lock's row. The all-zero hash marks a read lock, and the last column then lists its readers' tokens. */
const READ_LEASE = `select token, extract(epoch from expires_at - clock_timestamp())::double precision * 1000, lease_id, client_name,
    case when hash = '00000000-0000-0000-0000-000000000000' then (
      select string_agg(s.token::text, ' ' order by s.token) from holdfast.shares s
      where s.namespace = l.namespace and s.name = l.name and s.expires_at > clock_timestamp()) end
  from holdfast.leases l
  where namespace = $1 and name = $2 and expires_at > clock_timestamp()`;

export interface DatabaseNodeOptions {
  readonly database: Pick<ConnectionPool, 'fault' | 'facts' | 'isConnected'>;
  readonly heartbeat: Pick<DatabaseHeartbeat, 'pauseLeftMs' | 'isPausedByFailover' | 'clockJumpMs' | 'fault'>;
  readonly probe: Pick<CommitProbe, 'stall' | 'obstacle' | 'slowMs'>;
  readonly dispatcher: Pick<Dispatcher, 'slowAnswerAtMs'>;
  readonly primaries: Pick<PrimaryMonitor, 'startDelay'>;
  /** Returns why advisory locks cannot be taken. Set, like `lockKeys`, only if leases also take advisory locks. */
  readonly lockFault: (() => string | undefined) | undefined;
  readonly lockKeys: LockKeyKind | undefined;
  readonly ask: (call: SqlCall) => Promise<readonly Row[]>;
  /** The address for display. */
  readonly address: string;
}

interface Pause {
  readonly pauseLeftMs: number;
  readonly isPausedByFailover?: boolean;
  readonly clockJumpMs?: number | undefined;
}

/** Explains a grant pause to clients. Returns `undefined` if the pause is over. */
export function pauseText({ pauseLeftMs, isPausedByFailover, clockJumpMs }: Pause): string | undefined {
  if (pauseLeftMs <= 0) return undefined;
  let why = 'database failover, restore or clock jump';
  if (isPausedByFailover) why = 'database failover';
  else if (clockJumpMs !== undefined)
    why = `the database's clock jumped ahead by about ${Math.round(clockJumpMs)} ms, or a server's own machine was paused`;
  return `${why}: nothing is granted for another ${Math.ceil(pauseLeftMs / 1_000)} s`;
}

function stallText(stall: CommitStall | undefined): string | undefined {
  if (stall === undefined) return undefined;
  return `commits wait ${stall.waitsFor === undefined ? 'longer than --postgres-deadline' : `for ${stall.waitsFor}`}`;
}

/**
 * Presents the database as a one-node cluster, so that admin commands and health checks treat PostgreSQL like a set of
 * Redis nodes. The node is `quarantined` while grants are paused because the database may have lost leases.
 */
export class DatabaseNode implements StoreNodes {
  readonly quorum = 1;

  constructor(private readonly options: DatabaseNodeOptions) {}

  blockingReason(): string | undefined {
    const { database, heartbeat, probe, primaries, lockFault } = this.options;
    if (!database.isConnected) return database.fault?.message ?? 'connecting to the database';
    const pause = pauseText(heartbeat) ?? primaries.startDelay;
    return heartbeat.fault ?? stallText(probe.stall) ?? pause ?? lockFault?.() ?? probe.obstacle;
  }

  get slowAnswerAtMs(): number | undefined {
    return this.options.dispatcher.slowAnswerAtMs;
  }

  canExtend(): boolean {
    const { database, heartbeat, probe, lockFault } = this.options;
    return database.isConnected && (heartbeat.fault ?? probe.stall ?? lockFault?.()) === undefined;
  }

  report(): readonly NodeReport[] {
    const { database, heartbeat, probe, address } = this.options;
    const { fault, facts, isConnected } = database;
    const { pauseLeftMs } = heartbeat;
    const state = fault === undefined ? 'connecting' : 'unavailable';
    const isBroken = (heartbeat.fault ?? probe.stall ?? probe.obstacle) !== undefined;
    const connectedState = pauseLeftMs > 0 ? 'quarantined' : isBroken ? 'unavailable' : 'admitted';
    return [
      {
        id: ID,
        address,
        state: isConnected ? connectedState : state,
        detail: this.blockingReason() ?? '',
        quarantineLeftMs: pauseLeftMs > 0 ? pauseLeftMs : undefined,
        version: facts?.version ?? '',
        clockOffsetMs: undefined,
        roundTripMs: undefined,
        commitStall: isConnected ? probe.stall : undefined,
        slowCommitMs: probe.slowMs,
      },
    ];
  }

  /** This command and `reset` apply only to Redis clusters. */
  async declareNew(): Promise<NodesOutcome> {
    return { kind: 'refused', message: 'init not supported: the postgres store has no cluster to initialise' };
  }

  async reset(): Promise<NodesOutcome> {
    return { kind: 'refused', message: 'reset not supported: the postgres store has no nodes to reset' };
  }

  /** Reads a resource's lock for diagnosis. The state `unheard` means that the database did not answer. */
  async locks(resource: ResourceKey): Promise<readonly NodeLock[]> {
    const { namespace, name } = keyParts(resource);
    try {
      const [row] = await this.options.ask({ text: READ_LEASE, values: [namespace, name] });
      if (row === undefined) return [{ id: ID, state: 'free' }];
      const [token, endsInMs, leaseId, clientName, tokens] = row;
      const holder = { leaseId: leaseId ?? '', ...readHolderText(clientName ?? '') };
      const shared = tokens != null && { shared: tokens.split(' ').map(BigInt) };
      return [{ id: ID, state: 'held', token: BigInt(token ?? 0), endsInMs: Number(endsInMs), holder, ...shared }];
    } catch {
      return [{ id: ID, state: 'unheard' }];
    }
  }

  blockers(resource: ResourceKey): Promise<readonly StoreBlocker[]> {
    return blockingSessions(this.options.ask, resource, this.options.lockKeys).catch(() => []);
  }

  /** Keeps all servers from extending a revoked lease. Returns `gone` if the lease has already ended. */
  async seal(resource: ResourceKey, token: bigint, oldest = 0n): Promise<'sealed' | 'gone' | 'unknown'> {
    const { namespace, name } = keyParts(resource);
    try {
      const [row] = await this.options.ask(callOf('seal', [namespace, name, String(token), String(oldest)]));
      return row?.[0] === 't' ? 'sealed' : 'gone';
    } catch {
      return 'unknown';
    }
  }

  /** Deletes a lock with `always`. Otherwise shortens it to the TTL ceiling, and reports that it remains. */
  async forget(resource: ResourceKey, always: boolean): Promise<NodesOutcome> {
    const { name } = keyParts(resource);
    try {
      const [row] = await this.options.ask(
        callOf('forget', [...resourceColumns([resource]), always ? '0' : 'infinity']),
      );
      if (row === undefined) return { kind: 'refused', message: `nobody holds ${name}` };
      const [forgotten, leftMs] = row;
      if (forgotten === 't') return { kind: 'done', message: `${name} was forgotten` };
      const left = `it expires within ${Math.ceil(Number(leftMs) / 1_000)} s`;
      return { kind: 'refused', message: `${name} may be an active lease: ${left}` };
    } catch (error) {
      return { kind: 'refused', message: `database unavailable: ${connectionError(error).message}` };
    }
  }
}
