import type { JSX } from 'preact';
import { noneAt } from '../components/live-panel.js';
import { Badge, type Column, Table, Text } from '../components/table.js';
import { duration, kindOf, time, visible } from '../format.js';
import type { ResponseOf } from '../wire.js';

type History = NonNullable<ResponseOf<'AdminService/ExplainResource'>['history']>;
type EndedLease = NonNullable<History['leases']>[number];

const COLUMNS: readonly Column<EndedLease>[] = [
  { head: 'Client', cell: ({ clientName }) => <Text value={clientName || 'unknown'} /> },
  { head: 'Kind', cell: kindOf },
  { head: 'Granted', cell: ({ grantedAt }) => (grantedAt ? time(grantedAt) : 'unknown') },
  { head: 'Held for', isNumber: true, cell: ({ heldMs }) => duration(heldMs) },
  {
    head: 'End',
    cell: ({ end }) => <Badge tone={end === 'released' || end === 'closed' ? 'plain' : 'warn'}>{visible(end)}</Badge>,
  },
  { head: 'Identity', cell: ({ identity }) => <Text value={identity} /> },
  { head: 'Fencing token', isNumber: true, cell: ({ token }) => token },
];

/** Shows the leases of a lock that ended last, and what the servers' history covers. */
export function LastHolders({ history }: { readonly history: History }): JSX.Element {
  const { leases, since, unansweredServers = [] } = history;
  const missing = unansweredServers.map((server) => (server === '*' ? 'other servers' : visible(server)));
  return (
    <>
      <h2>Last holders</h2>
      <Table
        label="Last holders"
        columns={COLUMNS}
        rows={leases}
        keyOf={({ permit, token }) => `${permit?.slot} ${token}`}
        empty={noneAt(unansweredServers, 'No lease has ended')}
      />
      <p class="muted">
        The history of the running servers reaches back to {since ? time(since) : 'an unknown time'}.
        {missing.length > 0 && ` No history from ${missing.join(', ')}.`}
      </p>
    </>
  );
}
