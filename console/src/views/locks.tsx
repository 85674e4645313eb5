import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { call, toApiError } from '../api.js';
import { LivePanel, Unanswered } from '../components/live-panel.js';
import { Filters, Pager, usePages } from '../components/paging.js';
import { Badge, type Column, LockLink, Table, Text } from '../components/table.js';
import { age, count, duration, kindOf, sessionNote } from '../format.js';
import { sleep, useLive } from '../live.js';
import type { Route } from '../route.js';
import type { Lease, RequestOf, ResponseOf } from '../wire.js';

const PAGE_ROWS = 100;
const SEARCH_PAGE_SIZE = 500;
const SEARCH_RETRY_DELAYS_MS = [500, 2_000];
const FILTERS = { prefix: 'Name starts with', contains: 'Name, holder or value contains', namespace: 'Namespace' };

type Page = ResponseOf<'AdminService/ListLeases'>;

/** The columns that describe a lease's holder, as of the local time `asOfMs`. */
export function holderColumns(asOfMs: number): readonly Column<Lease>[] {
  return [
    {
      head: 'Holder',
      cell: (lease) => (
        <>
          <Text value={lease.clientName || 'unknown'} />{' '}
          {sessionNote(lease) && <Badge tone="warn">{sessionNote(lease)}</Badge>}{' '}
          {lease.revoked && <Badge tone="warn">revoked</Badge>}{' '}
          {lease.suspectedDeadlock && <Badge tone="bad">suspected deadlock</Badge>}
        </>
      ),
    },
    { head: 'Kind', cell: kindOf },
    { head: 'Value', cell: ({ value }) => <Text value={value} /> },
    { head: 'Age', isNumber: true, cell: ({ grantedAt }) => age(grantedAt, asOfMs) },
    { head: 'Time left', isNumber: true, cell: ({ remainingMs }) => duration(remainingMs) },
  ];
}

/** The console page that lists held locks. The server filters by prefix and namespace; text search runs here. */
export function LocksView({ route }: { readonly route: Route }): JSX.Element {
  const { contains = '', namespace = '', prefix: namePrefix = '' } = route.query;
  const filter = JSON.stringify([contains, namespace, namePrefix]);
  const pages = usePages(filter);
  const [searched, setSearched] = useState(0);
  const request = { namespace, namePrefix, pageToken: pages.token };
  const matches = ({ clientName, name, value }: Lease): boolean =>
    [name, clientName, value].some((field) => field?.toLowerCase().includes(contains.toLowerCase()));
  const live = useLive(filter + pages.token, (signal) =>
    contains
      ? search(request, matches, signal, setSearched)
      : call('AdminService/ListLeases', { ...request, pageSize: PAGE_ROWS }, signal),
  );
  const columns: readonly Column<Lease>[] = [
    { head: 'Name', cell: (lease) => <LockLink of={lease} /> },
    { head: 'Namespace', cell: (lease) => <Text value={lease.namespace} /> },
    ...holderColumns(live.loadedAtMs),
    { head: 'Waiting', isNumber: true, cell: ({ waiters }) => (waiters ? <Badge tone="warn">{waiters}</Badge> : 0) },
  ];
  const empty =
    contains || namespace || namePrefix ? (
      'No lock matches.'
    ) : (
      <>
        No locks are held that you may inspect. Take one with <code>holdfast run demo -- sleep 60</code>
      </>
    );
  return (
    <>
      <h1>Locks</h1>
      <Filters route={route} fields={FILTERS} />
      <LivePanel live={live} loading={contains ? `Searching… ${count(searched, 'lease')} read` : 'Loading…'}>
        {({ leases, unansweredServers }) => (
          <>
            <Unanswered servers={unansweredServers} />
            <Table label="Locks" columns={columns} rows={leases} keyOf={leaseKey} empty={empty} />
          </>
        )}
      </LivePanel>
      <Pager pages={pages} next={live.data?.nextPageToken} />
    </>
  );
}

function leaseKey({ mode, name, namespace, permit, token }: Lease): string {
  return JSON.stringify([namespace, name, permit?.slot, mode === 'LOCK_MODE_SHARED' && token]);
}

/** Reads one page of a search, with retries, because a search that fails starts again at its first page. */
async function readPage(request: RequestOf<'AdminService/ListLeases'>, signal: AbortSignal): Promise<Page> {
  for (let failures = 0; ; failures += 1) {
    try {
      return await call('AdminService/ListLeases', request, signal);
    } catch (error) {
      const delayMs = SEARCH_RETRY_DELAYS_MS[failures];
      if (delayMs === undefined || signal.aborted || toApiError(error).isDenied) throw error;
      await sleep(delayMs);
    }
  }
}

/** Reads pages until enough leases match. It pauses for as long as each page took, to leave the server time. */
export async function search(
  request: RequestOf<'AdminService/ListLeases'>,
  matches: (lease: Lease) => boolean,
  signal: AbortSignal,
  onProgress?: (searched: number) => void,
): Promise<Page> {
  const leases: Lease[] = [];
  const unanswered = new Set<string>();
  for (let [pageToken, searched] = [request.pageToken ?? '', 0]; ;) {
    onProgress?.(searched);
    const startedAtMs = Date.now();
    const page = await readPage({ ...request, pageToken, pageSize: SEARCH_PAGE_SIZE }, signal);
    leases.push(...(page.leases ?? []).filter(matches));
    for (const server of page.unansweredServers ?? []) unanswered.add(server);
    searched += page.leases?.length ?? 0;
    pageToken = page.nextPageToken ?? '';
    if (pageToken === '' || leases.length >= PAGE_ROWS) {
      return { leases, nextPageToken: pageToken, unansweredServers: [...unanswered] };
    }
    await sleep(Date.now() - startedAtMs);
  }
}
