import { commandText, shellWord } from '@holdfast/protocol/internal';
import { deadlockLine } from '../actions/list-command.js';
import type { ListedNodes } from '../calls/admin-calls.js';
import type { ListedLease } from '../calls/lease-listing.js';
import type { ListedWaiter, NodeLock, ResourceExplanation } from '../calls/resource-explanation.js';
import { roughDuration } from '../duration.js';
import { escaped, quoted } from '../output/escape.js';
import { quorumLines } from '../output/quorum.js';
import { type Column, TextTable } from '../output/text-table.js';
import { unansweredLines } from '../output/unanswered.js';

interface Row extends ListedWaiter {
  readonly position: number;
}

const WAITERS: readonly Column<Row>[] = [
  { head: '', cell: ({ position }) => String(position), align: 'right' },
  { head: 'WAITING', cell: ({ clientName }) => quoted(clientName), align: 'left' },
  { head: 'FOR', cell: ({ waitedMs }) => roughDuration(waitedMs), align: 'right' },
  { head: 'GIVES UP IN', cell: ({ waitLeftMs }) => roughDuration(waitLeftMs), align: 'right' },
  { head: 'DETAIL', cell: waiterDetail, align: 'left' },
];

const MAX_NAMED = 10;

const NODES: readonly Column<{ readonly node: string; readonly answer: string; readonly detail: string }>[] = [
  { head: 'NODE', cell: ({ node }) => node, align: 'left' },
  { head: 'SAYS', cell: ({ answer }) => answer, align: 'left' },
  { head: 'DETAIL', cell: ({ detail }) => detail, align: 'left' },
];

/** Formats the output of `holdfast explain`: holders, expiry, waiters and store problems. */
export function explanationLines(
  name: string,
  explanation: ResourceExplanation,
  store: ListedNodes | undefined,
  wallMs: number,
): readonly string[] {
  const { lease, obstacles = [], otherNamespaces = [], waiters, waiterCount } = explanation;
  const rows = waiters.map((waiter, index) => ({ ...waiter, position: index + 1 }));
  const more = waiterCount - rows.length;
  return [
    ...holderLines(name, explanation, wallMs),
    // A store that grants nothing cannot record a revocation either, and the holder is not the cause.
    ...(store?.problem === undefined ? revokeLines(name, explanation) : []),
    ...obstacles.map((obstacle) => `not granted: ${escaped(obstacle)}`),
    ...otherNamespaces.map(
      (other) => `the same name is in use in namespace ${quoted(other)}, where it is a separate lock`,
    ),
    ...(lease !== undefined && lease.suspectedDeadlock.length > 0
      ? [deadlockLine(lease.suspectedDeadlock).trimEnd()]
      : []),
    ...(rows.length > 0 ? new TextTable(WAITERS).lines(rows) : []),
    ...(more > 0 ? [`and ${more} more`] : []),
    ...storeLines(explanation, store),
    ...unansweredLines(explanation.unansweredServers),
  ];
}

/** Summarises the other readers or permit holders, naming only the first few. */
function othersLines(first: ListedLease, others: readonly ListedLease[], count: number): readonly string[] {
  const { permit } = first;
  const taken =
    permit &&
    `permits taken: ${count} of ${Math.max(permit.of, ...others.map((other) => other.permit?.of ?? 0)) || '?'}`;
  // A weighted lease is listed once for each of its slots.
  const keyOf = (lease: ListedLease): string => `${lease.leaseId} ${lease.token} ${holderName(lease)}`;
  const seen = new Set([keyOf(first)]);
  // `add` returns the set, so the size grows only for a lease that was not seen before.
  const distinct = others.filter((other) => !permit || seen.size < seen.add(keyOf(other)).size);
  const names = distinct.slice(0, MAX_NAMED).map(holderName);
  // Subtract the first holder, the repeated entries and the holders that are named.
  const more = count - 1 - (others.length - distinct.length) - names.length;
  if (more > 0) names.push(`${more} more`);
  const also = names.length === 0 ? [] : [`other holders: ${names.join(', ')}`];
  const line = [taken ?? [], also].flat().join('; ');
  return line === '' ? [] : [line];
}

function holderName({ clientName }: ListedLease): string {
  return clientName === '' ? 'an unknown holder' : quoted(clientName);
}

function leaseLines(name: string, lease: ListedLease, wallMs: number): readonly string[] {
  const { identity, grantedAtWallMs, leaseId, token, value } = lease;
  const since = ` since ${new Date(grantedAtWallMs).toISOString()} (${roughDuration(wallMs - grantedAtWallMs)})`;
  const how = lease.mode === 'shared' ? ', as a read lock' : '';
  const whose = identity === '' ? '' : ` of ${quoted(identity)}`;
  return [
    `${escaped(name)} is held by ${holderName(lease)}${whose}${grantedAtWallMs === 0 ? '' : since}${how}`,
    `its lease is ${escaped(leaseId || 'unknown')}, its token ${token}${value === undefined ? '' : `, its value ${escaped(value)}`}`,
  ];
}

function holderLines(name: string, explanation: ResourceExplanation, wallMs: number): readonly string[] {
  const { alsoHeldBy = [], lease } = explanation;
  if (lease !== undefined) {
    return [
      ...leaseLines(name, lease, wallMs),
      holderStatus(explanation),
      ...othersLines(lease, alsoHeldBy, explanation.holderCount ?? alsoHeldBy.length + 1),
    ];
  }
  return [`${escaped(name)} ${withoutHolder(explanation)}`];
}

/** Suggests a command that names the lease, because the resource may change hands before the operator runs it. */
function revokeLines(name: string, { alsoHeldBy = [], lease, revoked }: ResourceExplanation): string[] {
  // In the other states, the holder has disconnected or released, so nobody extends the lease.
  if (lease === undefined || revoked || !['attached', 'unknown'].includes(lease.sessionState)) return [];
  const { leaseId, namespace, permit, token } = lease;
  // Two permits can have the same token.
  const which = permit !== undefined && leaseId !== '' ? shellWord(leaseId) : token;
  return [
    `to revoke it: ${commandText('revoke', name, namespace, `--lease ${which}`)}`,
    ...(alsoHeldBy.length > 0 ? [`to revoke all of them: ${commandText('revoke', name, namespace)}`] : []),
  ];
}

/** Describes a resource from the store's nodes when no server reports a holder. */
function withoutHolder({ nodeLocks, obstacles = [], storeProblem }: ResourceExplanation): string {
  const free = obstacles.length === 0 ? 'is free' : 'has no holder, but is not granted';
  const locks = nodeLocks.filter(({ state }) => state === 'held');
  // A leftover on a minority of the nodes is not a lease.
  if (nodeLocks.filter(({ state }) => state === 'free').length > nodeLocks.length / 2) return free;
  // Only a lock that Holdfast wrote has a fencing token.
  if (locks.some(({ token }) => token !== undefined))
    return 'is held by a client of another server: query it with --server';
  if (locks.length > 0) return 'is held by another program';
  const isUnanswered = nodeLocks.length > 0 && nodeLocks.every(({ state }) => state === 'unheard');
  return isUnanswered || storeProblem !== '' ? 'has an unknown state: the store did not answer' : free;
}

/** Describes the holder's status and when the resource will be free. */
function holderStatus(explanation: ResourceExplanation): string {
  const { lease, detachedMs, freeWithinMs, revoked, silentMs } = explanation;
  if (freeWithinMs === undefined) return 'the store reports no expiry for it; see holdfast forget';
  const free = `free in ${roughDuration(freeWithinMs)} at the latest`;
  if (detachedMs !== undefined) {
    const ended = `its connection ended ${roughDuration(detachedMs)} ago`;
    return revoked ? `${ended}, and an operator revoked it: ${free}` : `${ended}: ${free}, unless it reconnects`;
  }
  if (lease?.sessionState === 'kept') return `it was released, but its minimum hold time has not passed: ${free}`;
  if (lease?.sessionState === 'unclaimed')
    return `its client has not reconnected since the server started: ${free}, unless it reconnects`;
  if (revoked) return `an operator revoked it, so it cannot be extended: ${free}`;
  if (lease?.sessionState === 'unknown') return `no server reports its session: ${free}, unless it is extended`;
  if (lease?.sessionState === 'detached') return `its connection has ended: ${free}, unless it reconnects`;
  // Clients of the unary API send no heartbeats.
  const lastSeen = silentMs === undefined ? '' : `, and was last seen ${roughDuration(silentMs)} ago`;
  return `its client is active${lastSeen}; if it stops extending: ${free}`;
}

function waiterDetail({ mode, permits, permitsOf, passedOver, alsoWaitsFor }: ListedWaiter): string {
  const also = alsoWaitsFor.length === 0 ? '' : `waits for ${alsoWaitsFor.map(escaped).join(', ')} as well`;
  const skipped = passedOver ? 'has no connection: its turn passes until it is back' : '';
  const wants = permits === undefined ? '' : `wants ${permits} of ${permitsOf} permits`;
  return [mode === 'shared' ? 'would share it' : wants, skipped, also].filter(Boolean).join('; ');
}

function storeLines(explanation: ResourceExplanation, store: ListedNodes | undefined): readonly string[] {
  const { nodeLocks, obstacles = [], storeProblem } = explanation;
  // `obstacles` are the "not granted" lines, which may already name the store's problem.
  const isTold = storeProblem === '' || obstacles.some((obstacle) => obstacle.includes(storeProblem));
  const problem = isTold ? [] : [`the store could not say whether it is free: ${storeProblem}`];
  const rows = nodeLocks.map((lock) => {
    const { state = '', detail = '' } = store?.nodes.find(({ node }) => node === lock.node) ?? {};
    // An `admitted` node votes on grants. The state is empty if the nodes could not be listed.
    const isHealthy = state === 'admitted' || state === '';
    return { node: lock.node, answer: lockText(lock, explanation), detail: isHealthy ? detail : detail || state };
  });
  return [
    ...problem,
    ...(rows.length > 0 ? new TextTable(NODES).lines(rows) : []),
    ...(store ? quorumLines(store) : []),
  ];
}

function lockText({ state, token, endsInMs }: NodeLock, { alsoHeldBy = [], lease }: ResourceExplanation): string {
  if (state !== 'held') return state === 'free' ? 'free' : 'has not answered';
  const ends = endsInMs === undefined ? 'never ends by itself' : `ends in ${roughDuration(endsInMs)}`;
  if (token === undefined) return `held by another program, ${ends}`;
  if (token === lease?.token) return `held by this lease, ${ends}`;
  return alsoHeldBy.some((other) => other.token === token)
    ? `held by these leases, ${ends}`
    : `held with token ${token}, ${ends}`;
}
