import { HoldfastError } from '../../errors.js';
import { GroupNames } from '../../jobs/partition-group.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { Destination } from '../../transport/admin-client.js';
import { leaseJson } from '../actions/list-command.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { type ListedNodes, listNodes } from '../calls/admin-calls.js';
import {
  type EndedLease,
  explainResource,
  type ResourceExplanation,
  type ResourceHistory,
} from '../calls/resource-explanation.js';
import { roughDuration } from '../duration.js';
import { NoServerError } from '../errors.js';
import { firstServer } from '../first-server.js';
import { escaped, quoted } from '../output/escape.js';
import { type Column, TextTable } from '../output/text-table.js';
import { explanationLines } from './explain-text.js';
import { groupReport } from './group-report.js';
import { groupLines } from './group-text.js';
import { relatedLeases, runningKeyHint, runningKeyLock } from './related-leases.js';

type ResourceOptions = ServerOptions & { readonly name: string };

/** Runs `holdfast explain`: prints why a resource is not free, as text or one JSON object. */
export async function explainCommand(options: ResourceOptions, { json, output }: Io): Promise<void> {
  const { name, namespace = '', connectTimeoutMs } = options;
  const clock = new SystemClock();
  const deadline = (): number => clock.wallMs() + connectTimeoutMs;
  const { explanation, store } = await preferHolder(options, async (server) => ({
    explanation: await explainResource(server, namespace, name, deadline()),
    store: await nodesOf(server, deadline()),
  }));
  const isIdle = explanation.lease === undefined && explanation.waiterCount === 0 && explanation.storeProblem === '';
  // A name without holder and waiters may instead name a group of `runPartitions` workers, whose locks have it as a
  // prefix, or an idempotency key.
  const [leases, keyLock] = isIdle
    ? await Promise.all([relatedLeases(options, new GroupNames(name).prefix), runningKeyLock(options, name)])
    : [[], undefined];
  const group = leases && groupReport(name, leases);
  if (!json) {
    const lines = explanationLines(name, explanation, store, clock.wallMs());
    // For a partition group, replace the first line, which only says that the unused lock of that name is free.
    const shown = group === undefined ? lines : [...groupLines(name, group), ...lines.slice(1)];
    const doubt =
      leases === undefined ? ['whether it is a partition group is unknown: the leases were not listed'] : [];
    const past = group === undefined ? historyLines(explanation.history) : [];
    const hint = keyLock === undefined ? [] : [escaped(runningKeyHint('explain', keyLock, namespace))];
    output.write(`${[...shown, ...hint, ...doubt, ...past].join('\n')}\n`);
    return;
  }
  const { alsoHeldBy = [], history, lease, nodeLocks, ...rest } = explanation;
  // JSON parsers round large numbers.
  const locks = nodeLocks.map(({ token, ...lock }) => ({ ...lock, token: token && String(token) }));
  const holders = { lease: lease && leaseJson(lease), alsoHeldBy: alsoHeldBy.map(leaseJson) };
  const past = history && { ...history, leases: history.leases.map((each) => ({ ...each, token: `${each.token}` })) };
  const report = { name, ...holders, ...rest, nodeLocks: locks, history: past, store, group, keyLock };
  output.write(`${JSON.stringify(report, null, 2)}\n`);
}

interface Answer {
  readonly explanation: ResourceExplanation;
  readonly store: ListedNodes | undefined;
}

/**
 * Asks the servers in turn until one names a holder, and otherwise returns the first answer. A server may have lost its
 * store.
 */
async function preferHolder(
  options: Pick<ResourceOptions, 'servers' | 'access'>,
  ask: (server: Destination) => Promise<Answer>,
): Promise<Answer> {
  let first: Answer | undefined;
  let failure: NoServerError | undefined;
  for (const server of options.servers) {
    try {
      const answer = await firstServer({ ...options, servers: [server] }, ask);
      if (answer.explanation.lease !== undefined) return answer;
      first ??= answer;
    } catch (error) {
      if (!(error instanceof NoServerError)) throw error;
      failure ??= error;
    }
  }
  if (first !== undefined) return first;
  throw new NoServerError(
    options.servers,
    failure?.cause instanceof Error ? failure.cause : new Error('no server configured'),
  );
}

/** Lists the store's nodes. Returns `undefined` if it has none or the caller lacks permission. */
async function nodesOf(server: Destination, deadline: number): Promise<ListedNodes | undefined> {
  return listNodes(server, deadline).catch((error: unknown) => {
    if (error instanceof HoldfastError && (error.code === 'REFUSED' || error.code === 'ACCESS_DENIED'))
      return undefined;
    throw error;
  });
}

const KINDS: Readonly<Record<EndedLease['kind'], string>> = { exclusive: '', shared: 'read lock', permit: 'permit' };

const HISTORY_COLUMNS: readonly Column<EndedLease>[] = [
  { head: 'LAST HOLDERS', cell: holder, align: 'left' },
  { head: 'GRANTED', cell: ({ grantedAtWallMs }) => new Date(grantedAtWallMs).toISOString(), align: 'left' },
  { head: 'FOR', cell: ({ heldMs }) => roughDuration(heldMs), align: 'right' },
  { head: 'TOKEN', cell: ({ token }) => String(token), align: 'right' },
  { head: 'END', cell: ({ end }) => escaped(end), align: 'left' },
];

/** Formats the last holders for `holdfast explain`, and says what the history covers. */
function historyLines(history: ResourceHistory | undefined): readonly string[] {
  if (history === undefined) return [];
  const { leases, sinceWallMs, unansweredServers } = history;
  const since = new Date(sinceWallMs).toISOString();
  const missing = unansweredServers.map((server) => (server === '*' ? 'other servers' : escaped(server)));
  const gap = missing.length === 0 ? '' : `; no history from ${missing.join(', ')}`;
  if (leases.length === 0) return [`no lease has ended at the running servers since ${since}${gap}`];
  return [
    ...new TextTable(HISTORY_COLUMNS).lines(leases),
    `the history of the running servers reaches back to ${since}${gap}`,
  ];
}

function holder({ clientName, identity, kind }: EndedLease): string {
  const name = clientName === '' ? 'unknown' : quoted(clientName);
  return [name, identity && `of ${quoted(identity)}`, KINDS[kind] && `(${KINDS[kind]})`].filter(Boolean).join(' ');
}
