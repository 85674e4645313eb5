import {
  DiagnoseRequest,
  type ExplainResourceResponse,
  type LeaseInfo,
  LeaseInfo_SessionState,
  LockMode,
  NodeLock_State,
} from '@holdfast/protocol';
import { commandText } from '@holdfast/protocol/internal';
import type { PastOutage } from '../../../core/diagnostics/outage-history.js';
import { RECENT_MS } from '../../../core/diagnostics/recent-problems.js';
import type { Symptom } from '../../../core/diagnostics/symptom.js';
import { type ResourceKey, resourceKey, resourceParts } from '../../../core/names.js';
import { arrayOf, isBoolean, isNumber, isString, objectOf } from '../../../core/peers/shapes.js';
import type { ServerCoreApi } from '../../../core/session-api.js';
import { DEFAULT_NAMESPACE } from '../../../core/sessions/sessions.js';
import { jsonCodec } from '../json-codec.js';
import { wallMsOf } from '../lease-info.js';
import type { Gather, Replicas } from '../replicas.js';

const MAX_SYMPTOMS = 5;
/** Fewer timeouts are part of normal operation. */
const REPEATED = 3;
/** This many names with a common prefix are reported together. It is also how many of them are explained at most. */
const GROUP_SIZE = 3;
/** A server notices a store that hangs only after its calls have timed out. */
const OUTAGE_UNNOTICED_MS = 10_000;

/** The waits for one name that have recently timed out, at the server or by their caller's own deadline. */
interface Row {
  readonly namespace: string;
  readonly name: string;
  readonly count: number;
  readonly agoMs: number;
  /** The client that waited last, and the holder at that time; empty if unknown. */
  readonly waiter: string;
  readonly holder: string;
  /** Whether that wait was nested in a lease on the same name. */
  readonly isOwn: boolean;
}

/** A name or a prefix. `rows` has the name with the most timeouts first. */
interface Group {
  readonly label: string;
  readonly rows: readonly [Row, ...Row[]];
  readonly count: number;
}

const ROWS = jsonCodec(
  arrayOf(
    objectOf<Row>({
      namespace: isString,
      name: isString,
      count: isNumber,
      agoMs: isNumber,
      waiter: isString,
      holder: isString,
      isOwn: isBoolean,
    }),
  ),
  [],
);

/**
 * Tells `holdfast doctor` for which lock names acquire requests have recently timed out most, counted over all servers
 * (replicas), and what keeps those names from being granted now.
 */
export class TimedOutWaits {
  readonly #gather: Gather<DiagnoseRequest, readonly Row[]>;

  constructor(
    core: Pick<ServerCoreApi, 'recent'>,
    replicas: Replicas,
    private readonly explain: (key: ResourceKey) => Promise<ExplainResourceResponse>,
    private readonly wallMs: () => number,
  ) {
    const rows = (): readonly Row[] =>
      core.recent.timeouts().map(({ agoMs, count, latest: { holder, isOwn, resource, waiter } }) => {
        return { ...resourceParts(resource), count, agoMs, waiter, holder, isOwn };
      });
    this.#gather = replicas.query('timeouts', DiagnoseRequest, ROWS, rows);
  }

  /** During an outage of the store, which has its own finding, leaves out the names that nobody holds. */
  async symptoms(isOutage: boolean, past: readonly PastOutage[]): Promise<readonly Symptom[]> {
    const { replies } = await this.#gather({});
    const rows = replies.flat().filter((row) => !past.some((outage) => isCausedBy(outage, row)));
    const groups = groupsOf(joinReplicas(rows)).filter(({ count }) => count >= REPEATED);
    const worst = groups.sort((one, other) => other.count - one.count).slice(0, MAX_SYMPTOMS);
    return (await Promise.all(worst.map((group) => this.#symptomOf(group, isOutage)))).flatMap((each) => each ?? []);
  }

  async #symptomOf({ count, label, rows }: Group, isOutage: boolean): Promise<Symptom | undefined> {
    const samples = await Promise.all(
      rows.slice(0, GROUP_SIZE).map(async (row) => ({
        row,
        explanation: await this.explain(resourceKey(row.namespace, row.name)),
      })),
    );
    if (isOutage && samples.every(({ explanation }) => explanation.lease === undefined)) return undefined;
    // Take as the example the first name that still has a holder or another obstacle.
    const sample = samples.find(({ explanation }) => isExplained(explanation));
    const { holder, isOwn, name, namespace, waiter } = sample?.row ?? rows[0];
    const reason =
      sample === undefined
        ? `${name} is free now${holder && `, but was held by ${JSON.stringify(holder)} at its last timeout`}`
        : waitReason(name, sample.explanation, this.wallMs());
    const advice = isOwn ? SELF_WAIT : sample && waitAdvice(sample.explanation, this.wallMs());
    // Only `using` and `under` tell the server that a request is nested, so otherwise it can just state this fact.
    const sameClient =
      !isOwn && holder !== '' && holder === waiter ? '; that waiter and the holder were one client' : '';
    const names = rows.length === 1 ? '' : ` on ${rows.length} names`;
    const agoS = Math.round(Math.min(...rows.map(({ agoMs }) => agoMs)) / 1_000);
    const where = namespace === DEFAULT_NAMESPACE ? '' : ` in namespace ${JSON.stringify(namespace)}`;
    return {
      severity: 'warning',
      subject: `waits for ${label}${where}`,
      finding:
        `${count} timed out${names} in ${RECENT_MS / 60_000} min, the last ${agoS} s ago, ` +
        `for example at ${JSON.stringify(waiter)}: ${reason}${sameClient}${commonHolder(rows)}`,
      remedy: `run ${commandText('explain', name, namespace)}${advice === undefined ? '' : `; ${advice}`}`,
    };
  }
}

/** Finds timeouts that a server counted before it noticed an outage. */
function isCausedBy(outage: PastOutage, { agoMs, holder }: Row): boolean {
  return holder === '' && agoMs >= outage.agoMs && agoMs <= outage.agoMs + outage.lengthMs + OUTAGE_UNNOTICED_MS;
}

/** Adds up the rows that several replicas have for one name, and orders the names by their timeouts. */
function joinReplicas(rows: readonly Row[]): readonly Row[] {
  const byName = new Map<ResourceKey, Row>();
  // Oldest first, so that the details of the latest timeout remain.
  for (const row of rows.toSorted((one, other) => other.agoMs - one.agoMs)) {
    const key = resourceKey(row.namespace, row.name);
    byName.set(key, { ...row, count: row.count + (byName.get(key)?.count ?? 0) });
  }
  return [...byName.values()].sort((one, other) => other.count - one.count || one.agoMs - other.agoMs);
}

/** Makes one group of the names that share a prefix, if there are enough of them. Any other name is its own group. */
function groupsOf(rows: readonly Row[]): Group[] {
  const byPrefix = new Map<ResourceKey, [Row, ...Row[]]>();
  for (const row of rows) {
    const key = resourceKey(row.namespace, prefixOf(row.name));
    if (byPrefix.get(key)?.push(row) === undefined) byPrefix.set(key, [row]);
  }
  return [...byPrefix.values()].flatMap((alike): Group[] => {
    if (alike.length < GROUP_SIZE) return alike.map((row) => ({ label: row.name, rows: [row], count: row.count }));
    const count = alike.reduce((sum, row) => sum + row.count, 0);
    return [{ label: `${prefixOf(alike[0].name)}*`, rows: alike, count }];
  });
}

/**
 * Cuts a name before the part that probably varies: the first later segment with a digit, or else the last segment. So
 * `orders/42/items` and `orders/new` both give `orders/`, and `order-42` gives `order-`.
 */
function prefixOf(name: string): string {
  const segments = name.split(/[/:]/.test(name) ? /(?<=[/:])/ : /(?<=[-_.])/);
  const varying = segments.findIndex((segment, index) => index > 0 && /\d/.test(segment));
  // If no later segment has a digit, `varying` is -1, which drops the last segment.
  return segments.slice(0, varying).join('') || name;
}

/** Names the client that held most of a group's names, if there is one. It may be forgetting to release its locks. */
function commonHolder(rows: readonly Row[]): string {
  if (rows.length < GROUP_SIZE) return '';
  const counts = new Map<string, number>();
  for (const { holder } of rows) if (holder !== '') counts.set(holder, (counts.get(holder) ?? 0) + 1);
  const [holder, names] = [...counts].find(([, count]) => count > rows.length / 2) ?? [];
  return holder === undefined ? '' : `; ${JSON.stringify(holder)} held ${names} of the ${rows.length} names`;
}

const HOLDER_STATES: Readonly<Partial<Record<LeaseInfo_SessionState, string>>> = {
  [LeaseInfo_SessionState.SESSION_STATE_ATTACHED]: 'which is active and keeps extending it',
  [LeaseInfo_SessionState.SESSION_STATE_DETACHED]: 'whose connection has ended',
  [LeaseInfo_SessionState.SESSION_STATE_UNCLAIMED]: 'which has not reconnected since the server started',
  [LeaseInfo_SessionState.SESSION_STATE_KEPT]: 'whose minimum hold keeps it taken',
};
/** Longer times are given in minutes. */
const MAX_SECONDS = 120;
/** A holder stands out when it has held a name this many times as long as any of the name's last holders. */
const UNUSUAL_HOLD = 5;

const SELF_WAIT = 'the client waits for a lock that it holds itself: pass the outer lease to the inner call as join';
const STUCK_HOLDER = 'a client that holds a lock for longer than its work takes is stuck, or forgot to release it';
const SMALL_SEMAPHORE =
  'the semaphore is too small for the demand: raise its limit with resizable, or let the clients wait longer';
const BUSY_LOCK = 'the lock changes hands, but too slowly for the demand: shorten the holds, or lock single items';

/** Whether an explanation shows anything that makes a request wait. */
function isExplained({ lease, nodeLocks, obstacles }: ExplainResourceResponse): boolean {
  const foreign = nodeLocks.filter(({ state, token }) => state === NodeLock_State.STATE_HELD && token === undefined);
  return lease !== undefined || obstacles.length > 0 || 2 * foreign.length > nodeLocks.length;
}

/** Sums up an `ExplainResource` response in one sentence, which `holdfast doctor` gives as the cause of timeouts. */
function waitReason(name: string, explanation: ExplainResourceResponse, wallMs: number): string {
  const { holderCount, lease, obstacles, waiterCount } = explanation;
  if (lease === undefined) return `${name} is not granted: ${obstacles.join('; ') || 'another program holds it'}`;
  const who = lease.clientName === '' ? 'an unknown client' : JSON.stringify(lease.clientName);
  const state = explanation.revoked ? 'whose lease was revoked' : HOLDER_STATES[lease.sessionState];
  const what = lease.permit === undefined ? name : `a permit of ${name}`;
  const how = lease.mode === LockMode.LOCK_MODE_SHARED ? ' as a read lock' : '';
  return [
    `${what} has been held${how}${heldFor(lease, wallMs)} by ${who}${state === undefined ? '' : `, ${state}`}`,
    ...(holderCount > 1 ? [`it has ${holderCount} holders`] : []),
    ...(waiterCount > 1 ? [`${waiterCount} requests are waiting`] : []),
    ...(lease.suspectedDeadlock.length > 0 ? ['the holder is in a suspected deadlock'] : []),
    ...obstacles,
  ].join('; ');
}

/** Returns the likely cause of timeouts behind an active holder, by comparing that holder with the earlier ones. */
function waitAdvice({ history, lease, obstacles }: ExplainResourceResponse, wallMs: number): string | undefined {
  if (lease?.sessionState !== LeaseInfo_SessionState.SESSION_STATE_ATTACHED || obstacles.length > 0) return undefined;
  const holds = (history?.leases ?? []).filter(({ end }) => end === 'released').map(({ heldMs }) => Number(heldMs));
  const isPermit = lease.permit !== undefined;
  if (holds.length === 0) return isPermit ? `${SMALL_SEMAPHORE}, unless its holders are stuck` : STUCK_HOLDER;
  if (wallMs - wallMsOf(lease.grantedAt) > UNUSUAL_HOLD * Math.max(...holds)) return STUCK_HOLDER;
  return isPermit ? SMALL_SEMAPHORE : BUSY_LOCK;
}

function heldFor({ grantedAt }: LeaseInfo, wallMs: number): string {
  if (grantedAt === undefined) return '';
  const seconds = Math.max(0, Math.round((wallMs - wallMsOf(grantedAt)) / 1_000));
  return seconds > MAX_SECONDS ? ` for ${Math.round(seconds / 60)} min` : ` for ${seconds} s`;
}
