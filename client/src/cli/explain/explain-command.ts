import { HoldfastError } from '../../errors.js';
import { GroupNames } from '../../jobs/partition-group.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { type ListedNodes, listNodes } from '../../transport/admin-calls.js';
import type { Destination } from '../../transport/admin-client.js';
import type { ListedLease } from '../../transport/lease-listing.js';
import { explainResource, type ResourceExplanation } from '../../transport/resource-explanation.js';
import type { ResourceOptions } from '../args/command-options.js';
import { NoServerError } from '../errors.js';
import { firstServer } from '../first-server.js';
import { leaseJson, leasePages } from '../ls/list-command.js';
import type { Output } from '../output/stdout.js';
import { explanationLines } from './explain-text.js';
import { groupReport } from './group-report.js';
import { groupLines } from './group-text.js';
import { historyLines } from './history-text.js';

/** On Redis a listing scans every key, which must not hold up the answer about a free lock for long. */
const GROUP_PAGE_MS = 5_000;

/** Runs `holdfast explain`: prints why a resource is not free, as text or one JSON object. */
export async function explainCommand(options: ResourceOptions, json: boolean, output: Output): Promise<void> {
  const { name, namespace = '', connectTimeoutMs } = options;
  const clock = new SystemClock();
  const deadline = (): number => clock.wallMs() + connectTimeoutMs;
  const { explanation, store } = await preferHolder(options, async (server) => ({
    explanation: await explainResource(server, namespace, name, deadline()),
    store: await nodesOf(server, deadline()),
  }));
  const isIdle = explanation.lease === undefined && explanation.waiterCount === 0 && explanation.storeProblem === '';
  // A name without holder and waiters may instead name a group of `runPartitions` workers, whose locks have it as a
  // prefix.
  const leases = isIdle ? await groupLeases(options, clock) : [];
  const group = leases && groupReport(name, leases);
  if (!json) {
    const lines = explanationLines(name, explanation, store, clock.wallMs());
    // For a partition group, replace the first line, which only says that the unused lock of that name is free.
    const shown = group === undefined ? lines : [...groupLines(name, group), ...lines.slice(1)];
    const doubt =
      leases === undefined ? ['whether it is a partition group is unknown: the leases were not listed'] : [];
    const past = group === undefined ? historyLines(explanation.history) : [];
    output.write(`${[...shown, ...doubt, ...past].join('\n')}\n`);
    return;
  }
  const { alsoHeldBy = [], history, lease, nodeLocks, ...rest } = explanation;
  // JSON parsers round large numbers.
  const locks = nodeLocks.map(({ token, ...lock }) => ({ ...lock, token: token && String(token) }));
  const holders = { lease: lease && leaseJson(lease), alsoHeldBy: alsoHeldBy.map(leaseJson) };
  const past = history && { ...history, leases: history.leases.map((each) => ({ ...each, token: `${each.token}` })) };
  const report = { name, ...holders, ...rest, nodeLocks: locks, history: past, store, group };
  output.write(`${JSON.stringify(report, null, 2)}\n`);
}

/** Lists the leases of the `runPartitions` group with this name; `undefined` if the listing fails or is slow. */
async function groupLeases(options: ResourceOptions, clock: SystemClock): Promise<readonly ListedLease[] | undefined> {
  const { prefix } = new GroupNames(options.name);
  const leases: ListedLease[] = [];
  try {
    const query = { ...options, prefix, allNamespaces: false, pageMs: GROUP_PAGE_MS };
    for await (const page of leasePages(query, clock)) leases.push(...page);
  } catch (error) {
    if (error instanceof HoldfastError || error instanceof NoServerError) return undefined;
    throw error;
  }
  return leases;
}

interface Answer {
  readonly explanation: ResourceExplanation;
  readonly store: ListedNodes | undefined;
}

/**
 * Asks the servers in turn until one names a holder, and otherwise returns the first answer. A server may have lost its
 * store, and older servers know only their own clients.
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
