import type { Cause, Symptom } from '../../../core/diagnostics/symptom.js';
import { resourceKey } from '../../../core/names.js';
import type { Clock } from '../../../core/ports/index.js';
import { LockKeys } from '../coordinator/keys.js';
import type { ClusterRecord } from '../coordinator/members/cluster-record.js';
import type { HostPort } from '../coordinator/nodes/node-state.js';
import type { NodeFacts, NodeFault, NodeReplyStatus } from '../coordinator/nodes/redis-node.js';
import { Connection, type Endpoint } from './connection.js';
import { type IoredisNodeOptions, scriptConstants } from './ioredis-node.js';
import { REMEDIES, remedyOf } from './node-fault.js';
import { inspect } from './node-info.js';
import { shownKey } from './node-keys.js';
import { readRecord } from './scripts/control-scripts.js';
import { readControlReply } from './scripts/reply.js';
import { luaSource, scriptBeginning } from './scripts/script-texts.js';

const DEADLINE_MS = 3_000;
/** Limits of the search for another cluster's keys, which must end well before the deadline. */
const SEARCH = { pages: 200, pageKeys: '5000', withinMs: 1_500 };
const SLOW_MS = 100;
const NEARLY_FULL = 0.8;
/** Faults that a new connection can meet while older connections work. */
const AT_CONNECTING: readonly NodeFault['kind'][] = ['unreachable', 'timed_out', 'refused_password', 'overloaded'];

/** A node on which this server could store a lock. */
export interface UsableNode {
  readonly facts: NodeFacts;
  readonly status: NodeReplyStatus;
  /** The server's monotonic time when `status` arrived. */
  readonly receivedMs: number;
  /** The cluster's agreed membership, if the node stores it. */
  readonly record: ClusterRecord | undefined;
  /** Another database of this Redis that has a record of the same cluster. */
  readonly otherDatabase: number | undefined;
  /** Whether the Redis user may use the pub/sub channel through which servers notify each other. */
  readonly mayUseChannel: boolean;
  /** Unlike the record, this outlasts a restart of a Redis that saves its data. */
  readonly hasGranted: boolean;
  readonly replicas: readonly HostPort[];
}

export interface NodeExamination {
  readonly id: string;
  readonly address: string;
  /** A string says why the node is unusable, as a phrase that follows the node's name. */
  readonly found: UsableNode | string;
  readonly symptoms: readonly Symptom[];
}

interface ExaminedNode extends IoredisNodeOptions {
  /** Set for a group's replica, which must be fit to become the primary, but takes no write. */
  readonly isReplica?: boolean;
  /** Set if the node should give and get copies of the locks. */
  readonly isCopied?: boolean;
}

export const NO_COPY = 'so a restarted node gets no copy of the locks';
export const WAIT_INSTEAD = 'run holdfast admin wait before each restart';

type Report = (severity: Symptom['severity'], finding: string, remedy: string, cause?: Cause) => void;

/**
 * Checks one Redis node's health, settings and permissions, for `--check` and `holdfast doctor`. Uses a new connection,
 * and leaves no key behind. Never rejects.
 */
export async function examineNode(options: ExaminedNode): Promise<NodeExamination> {
  const { id, address, clock } = options;
  const symptoms: Symptom[] = [];
  const report: Report = (severity, finding, remedy, cause) =>
    void symptoms.push({ severity, subject: id, finding, remedy, ...(cause && { cause }) });
  const startedMs = clock.nowMs();
  const found = await visit(options, clock, (connection) => examine(connection, options, report, startedMs));
  if (!('kind' in found)) return { id, address: address.shown, found, symptoms };
  const failedTo = AT_CONNECTING.includes(found.kind) ? 'connect' : 'grant';
  // The node's other findings would mostly repeat its fault.
  const failure: Symptom = {
    severity: 'error',
    subject: id,
    finding: found.message,
    remedy: remedyOf(found),
    failedTo,
  };
  return { id, address: address.shown, found: found.message, symptoms: [failure] };
}

/** Runs `use` on a new connection, within a deadline. Resolves to its result, or to the fault. */
export function visit<T>(
  endpoint: Endpoint,
  clock: Clock,
  use: (connection: Connection) => Promise<T | NodeFault>,
): Promise<T | NodeFault> {
  return new Promise((resolve) => {
    const late: NodeFault = { kind: 'timed_out', message: `has not answered within ${DEADLINE_MS} ms` };
    const finish = (result: T | NodeFault): void => {
      resolve(result);
      timer.cancel();
      connection.drop(late);
    };
    const timer = clock.after(DEADLINE_MS, () =>
      finish({ ...late, message: `${late.message}${connection.timeoutHint}` }),
    );
    const connection: Connection = new Connection(endpoint, {
      opened: () =>
        void use(connection).then(finish, () => finish({ kind: 'error', message: 'sent a malformed reply' })),
      closed: finish,
    });
  });
}

async function examine(
  connection: Connection,
  options: ExaminedNode,
  report: Report,
  startedMs: number,
): Promise<UsableNode | NodeFault> {
  // `introduce` logs in and selects the database.
  const refused = await connection.introduce();
  if (refused !== undefined) return refused;
  const askedAtMs = options.clock.nowMs();
  const info = await connection.ask('info');
  const tookMs = Math.round(options.clock.nowMs() - askedAtMs);
  if (info.kind === 'fault') return info.fault;
  const inspection = inspect(String(info.reply), options.isReplica);
  if (inspection.kind === 'unfit') return inspection.fault;
  if (tookMs > SLOW_MS) report('warning', `takes ${tookMs} ms to answer`, REMEDIES.timed_out, 'slow');
  reportState(String(info.reply), options, report);
  await reportExcessPermissions(connection, report);
  const found = await probe(connection, options, inspection.facts);
  if ('kind' in found) return found;
  if (!found.mayUseChannel) {
    const finding = 'denies the channel through which servers notify each other';
    report('error', finding, REMEDIES.no_permission, 'channel_denied');
  }
  if (options.isCopied) await reportCopyObstacle(connection, options, report, startedMs + SEARCH.withinMs);
  const replicas = [...String(info.reply).matchAll(/^slave\d+:ip=([\w.:%-]+),port=(\d+),/gm)];
  return { ...found, replicas: replicas.map(([, host = '', port]) => ({ host, port: Number(port) })) };
}

/** Runs `probe.lua`, which tests whether this user could grant a lock. Runs it by SHA, like every other script. */
async function probe(
  connection: Connection,
  options: ExaminedNode,
  facts: NodeFacts,
): Promise<Omit<UsableNode, 'replicas'> | NodeFault> {
  const text = `${scriptBeginning(scriptConstants(options, facts.identity))}\n${luaSource('probe')}`;
  const loaded = await connection.ask('script', 'load', text);
  if (loaded.kind === 'fault') return loaded.fault;
  const sampleKey = new LockKeys(options.settings.keyTemplate).keyOf(resourceKey('default', 'probe'));
  const outcome = await connection.ask('evalsha', String(loaded.reply), '0', sampleKey, options.isReplica ? '1' : '0');
  if (outcome.kind === 'fault') return outcome.fault;
  const reply = readControlReply(outcome.reply);
  const { details } = reply;
  // `details` reads the reply's values in order. The first names what the ACL denies, and is empty if nothing.
  const denied = details.text();
  if (denied !== '') return { kind: 'no_permission', message: `denies this user ${denied}` };
  return {
    facts,
    status: reply.status,
    receivedMs: options.clock.nowMs(),
    record: readRecord(details.text()),
    otherDatabase: details.numberIfAny(),
    mayUseChannel: details.number() === 1,
    hasGranted: details.number() === 1,
  };
}

/** Searches as the `survey` of `copy.lua` does, but gives up on a large or slow database. */
async function reportCopyObstacle(
  connection: Connection,
  { clock, clusterId }: ExaminedNode,
  report: Report,
  untilMs: number,
): Promise<void> {
  const warn = (cause: string, remedy: string) =>
    report('warning', `${cause}, ${NO_COPY}`, `${WAIT_INSTEAD}, or ${remedy}`);
  let cursor = '0';
  for (let page = 0; page < SEARCH.pages && clock.nowMs() < untilMs; page += 1) {
    const outcome = await connection.ask('scan', cursor, 'MATCH', 'holdfast\0*\0*', 'COUNT', SEARCH.pageKeys);
    if (outcome.kind === 'fault') return warn(outcome.fault.message, remedyOf(outcome.fault));
    const [next, keys] = outcome.reply as [string, string[]];
    const other = keys.map((key) => key.split('\0')[1]).find((name) => name !== clusterId);
    if (other !== undefined)
      return warn(`has keys of the cluster ${shownKey(other)}`, 'see "Configuration" in docs/operations/redis.md');
    if (next === '0') return;
    cursor = next;
  }
  report('note', 'was only partly searched for other clusters, whose keys prevent a copy of the locks', WAIT_INSTEAD);
}

function reportState(info: string, { isReplica }: ExaminedNode, report: Report): void {
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? '';
  const [limit, used] = [Number(field('maxmemory')), Number(field('used_memory'))];
  if (limit > 0 && used > NEARLY_FULL * limit) {
    const percent = Math.round((100 * used) / limit);
    report(
      'warning',
      `uses ${percent} % of its maxmemory; when full it grants nothing`,
      'raise maxmemory',
      'memory_low',
    );
  }
  if (Number(field('evicted_keys')) > 0) {
    report(
      'warning',
      'has evicted keys since it started',
      'set maxmemory-policy noeviction in its configuration file too, then run CONFIG RESETSTAT',
    );
  }
  // On any other node, the test write shows whether a failure to save matters.
  if (!isReplica) return;
  for (const [name, what] of [
    ['rdb_last_bgsave_status', 'its last snapshot'],
    ['aof_last_write_status', 'the last write to its log'],
  ] as const) {
    if (field(name) !== 'err') continue;
    report('error', `${what} failed: it may refuse writes`, 'free space on its disk, then run BGSAVE');
  }
}

/** Reports nothing if the user may not run CONFIG, which is the recommended setup. */
async function reportExcessPermissions(connection: Connection, report: Report): Promise<void> {
  if ((await connection.ask('config', 'get', 'maxmemory')).kind !== 'reply') return;
  const finding = 'lets this server do more than it needs, such as change settings';
  report('warning', finding, 'give the server a user of its own: docs/operations/redis.md has the ACL');
}
