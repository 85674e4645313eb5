import type { EndedLease, ResourceHistory } from '../../transport/resource-explanation.js';
import { roughDuration } from '../duration.js';
import { escaped, quoted } from '../output/escape.js';
import { type Column, TextTable } from '../output/text-table.js';

const KINDS: Readonly<Record<EndedLease['kind'], string>> = { exclusive: '', shared: 'read lock', permit: 'permit' };

const LEASES: readonly Column<EndedLease>[] = [
  { head: 'LAST HOLDERS', cell: holder, align: 'left' },
  { head: 'GRANTED', cell: ({ grantedAtWallMs }) => new Date(grantedAtWallMs).toISOString(), align: 'left' },
  { head: 'FOR', cell: ({ heldMs }) => roughDuration(heldMs), align: 'right' },
  { head: 'TOKEN', cell: ({ token }) => String(token), align: 'right' },
  { head: 'END', cell: ({ end }) => escaped(end), align: 'left' },
];

/** Formats the last holders for `holdfast explain`, and says what the history covers. */
export function historyLines(history: ResourceHistory | undefined): readonly string[] {
  if (history === undefined) return [];
  const { leases, sinceWallMs, unansweredServers } = history;
  const since = new Date(sinceWallMs).toISOString();
  const missing = unansweredServers.map((server) => (server === '*' ? 'other servers' : escaped(server)));
  const gap = missing.length === 0 ? '' : `; no history from ${missing.join(', ')}`;
  if (leases.length === 0) return [`no lease has ended at the running servers since ${since}${gap}`];
  return [...new TextTable(LEASES).lines(leases), `the history of the running servers reaches back to ${since}${gap}`];
}

function holder({ clientName, identity, kind }: EndedLease): string {
  const name = clientName === '' ? 'unknown' : quoted(clientName);
  return [name, identity && `of ${quoted(identity)}`, KINDS[kind] && `(${KINDS[kind]})`].filter(Boolean).join(' ');
}
