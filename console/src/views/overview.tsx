import type { JSX } from 'preact';
import { call } from '../api.js';
import { LivePanel, Unanswered } from '../components/live-panel.js';
import { Badge, type Column, LockLink, Table, Text, type Tone } from '../components/table.js';
import { duration } from '../format.js';
import { isStale, type Live, useLive, useNow } from '../live.js';
import { link, type Route } from '../route.js';
import { loadStatus, type ServiceStatus } from '../service-status.js';
import type { Lease, ResponseOf } from '../wire.js';
import { Findings } from './findings.js';
import { holderColumns, LocksView } from './locks.js';
import { WaitTable } from './waits.js';

const INTERVAL_MS = 3_000;
/** Counting more leases in the store would cost too much, so beyond this number the total is only a lower bound. */
const MAX_STORED = 100;
const OLDEST_ROWS = 10;

/** The first leases in the store, or `undefined` while it cannot be read. */
type Stored = ResponseOf<'AdminService/ListLeases'> | undefined;
type Loss = NonNullable<ResponseOf<'AdminService/GetOverview'>['recentLosses']>[number];

const LOSS_COLUMNS: readonly Column<Loss>[] = [
  {
    head: 'Name',
    cell: ({ leases = 1, ...loss }) => (
      <>
        <LockLink of={loss} /> {leases > 1 && <span class="muted">and {leases - 1} more</span>}
      </>
    ),
  },
  { head: 'Namespace', cell: ({ namespace }) => <Text value={namespace} /> },
  { head: 'Holder', cell: ({ clientName }) => <Text value={clientName} /> },
  { head: 'Cause', cell: ({ reason }) => <Badge tone={reason === 'revoked' ? 'plain' : 'warn'}>{reason}</Badge> },
  { head: 'TTL', isNumber: true, cell: ({ ttlMs }) => duration(ttlMs) },
  { head: 'Silent for', isNumber: true, cell: ({ silentMs }) => duration(silentMs) },
  { head: 'Lost', isNumber: true, cell: ({ agoMs }) => `${duration(agoMs)} ago` },
];

/** The console's start page: totals, failing checks, the most contended and oldest locks, and recently lost leases. */
export function OverviewView({ route }: { readonly route: Route }): JSX.Element {
  const status = useLive('', loadStatus, INTERVAL_MS);
  if (status.error?.code === 'permission_denied') {
    return (
      <>
        <p class="notice plain">The overview needs the permission to inspect every name. These are your locks.</p>
        <LocksView route={route} />
        <Findings onlyFailing />
      </>
    );
  }
  return (
    <>
      <h1>Overview</h1>
      {status.data ? <Panels status={status} /> : <LivePanel live={status}>{() => null}</LivePanel>}
    </>
  );
}

/** Each part has its own call, so that those that need no store outlast its outage. */
function Panels({ status }: { readonly status: Live<ServiceStatus> }): JSX.Element {
  // Servers know only the leases of their own clients, and not those whose server has died.
  const listing = useLive(
    '',
    (signal) => call('AdminService/ListLeases', { pageSize: MAX_STORED }, signal),
    INTERVAL_MS,
  );
  const stored = isStale(listing, useNow()) ? undefined : listing.data;
  return (
    <>
      <LivePanel live={status}>{(data) => <Totals {...data} stored={stored} />}</LivePanel>
      <Findings status={status} onlyFailing />
      <NotableLocks stored={stored} />
    </>
  );
}

function NotableLocks({ stored }: { readonly stored: Stored }): JSX.Element {
  const live = useLive('', (signal) => call('AdminService/GetOverview', {}, signal), INTERVAL_MS);
  const oldestColumns: readonly Column<Lease>[] = [
    { head: 'Name', cell: (lease) => <LockLink of={lease} /> },
    { head: 'Namespace', cell: ({ namespace }) => <Text value={namespace} /> },
    ...holderColumns(live.loadedAtMs),
  ];
  return (
    <LivePanel live={live}>
      {({ mostContended, oldest = [], recentLosses, unansweredServers }) => (
        <>
          <h2>Most contended</h2>
          <Unanswered servers={unansweredServers} />
          <WaitTable label="Most contended" resources={mostContended} unanswered={unansweredServers} />
          <h2>Held longest</h2>
          <Table
            label="Held longest"
            columns={oldestColumns}
            rows={withUnreported(oldest, stored)}
            keyOf={resourceOf}
            empty={stored ? 'No client holds a lock.' : 'Unknown: the store has not answered.'}
          />
          <h2>Recent losses</h2>
          <Table
            label="Recent losses"
            columns={LOSS_COLUMNS}
            rows={recentLosses}
            keyOf={(_, index) => String(index)}
            empty={'The servers that replied know of no lease that was lost in the last ten minutes.'}
          />
        </>
      )}
    </LivePanel>
  );
}

function resourceOf({ name, namespace, permit }: Lease): string {
  return JSON.stringify([namespace, name, permit === undefined]);
}

/** Adds the stored leases that no server has reported. One without a time of its grant comes last. */
function withUnreported(oldest: readonly Lease[], stored: Stored): readonly Lease[] {
  const byResource = new Map([...(stored?.leases ?? []), ...oldest].map((lease) => [resourceOf(lease), lease]));
  const grantedAtMs = ({ grantedAt }: Lease): number => (grantedAt ? Date.parse(grantedAt) : Number.MAX_VALUE);
  return [...byResource.values()].sort((one, other) => grantedAtMs(one) - grantedAtMs(other)).slice(0, OLDEST_ROWS);
}

function Totals(props: ServiceStatus & { readonly stored: Stored }): JSX.Element {
  const { servers = [], stored, unansweredServers, unaryClients = 0 } = props;
  const sum = (field: 'leases' | 'waiters' | 'sessions'): number =>
    servers.reduce((total, server) => total + (server[field] ?? 0), 0);
  const shown = (count: number, isPartial = unansweredServers !== undefined): string =>
    isPartial && count === 0 ? 'unknown' : `${isPartial ? '≥ ' : ''}${count.toLocaleString('en')}`;
  const listed = stored?.leases?.length ?? 0;
  const leases = stored?.nextPageToken ? shown(Math.max(listed, sum('leases')), true) : shown(listed, false);
  const serving = servers.filter(({ state }) => state === 'STATE_SERVING').length;
  const tone = serving === 0 ? 'bad' : serving < servers.length ? 'warn' : undefined;
  const totals: readonly (readonly [label: string, value: string, view: string, tone?: Tone | undefined])[] = [
    ['Leases', stored ? leases : 'unknown', 'locks'],
    ['Waiters', shown(sum('waiters')), 'waits'],
    ['Active clients', shown(sum('sessions') + unaryClients), 'health'],
    ['Replicas serving', `${serving} of ${servers.length}`, 'health', tone],
  ];
  return (
    <section class="totals" aria-label="Totals">
      {totals.map(([label, value, view, tone]) => (
        <a key={label} href={link(view)}>
          <strong class={tone}>{value}</strong> {label}
        </a>
      ))}
    </section>
  );
}
