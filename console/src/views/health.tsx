import type { JSX } from 'preact';
import { LivePanel } from '../components/live-panel.js';
import { Badge, type Column, Table, Text, type Tone } from '../components/table.js';
import { duration } from '../format.js';
import { useLive } from '../live.js';
import { loadStatus, type StoreNodes } from '../service-status.js';
import type { Server, StoreNode } from '../wire.js';
import { Findings } from './findings.js';

type State = NonNullable<Server['state'] | StoreNode['state']>;

const STATES: Readonly<Partial<Record<State, readonly [Tone, string]>>> = {
  STATE_SERVING: ['good', 'serving'],
  STATE_DRAINING: ['warn', 'draining'],
  STATE_STORE_UNAVAILABLE: ['bad', 'store unavailable'],
  STATE_NO_REPLY: ['bad', 'no reply'],
  STATE_CONNECTING: ['warn', 'connecting'],
  STATE_ADMITTED: ['good', 'voting'],
  STATE_QUARANTINED: ['warn', 'quarantined'],
  STATE_UNAVAILABLE: ['bad', 'unavailable'],
};

function badge(state: State | undefined, labels = STATES): JSX.Element {
  const [tone, label] = (state && labels[state]) ?? ['plain', 'unknown'];
  return <Badge tone={tone}>{label}</Badge>;
}

const SERVER_COLUMNS: readonly Column<Server>[] = [
  { head: 'Replica', cell: ({ name }) => <Text value={name} /> },
  { head: 'State', cell: ({ state, detail }) => [badge(state), ' ', <Text key="detail" value={detail} />] },
  { head: 'Version', cell: ({ version }) => <Text value={version} /> },
  { head: 'Uptime', isNumber: true, cell: ({ uptimeMs }) => uptimeMs && duration(uptimeMs) },
  { head: 'Sessions', isNumber: true, cell: (server) => countAt(server, server.sessions) },
  {
    head: 'Leases',
    isNumber: true,
    cell: (server) => (server.state === 'STATE_STORE_UNAVAILABLE' ? 'unknown' : countAt(server, server.leases)),
  },
  { head: 'Waiters', isNumber: true, cell: (server) => countAt(server, server.waiters) },
];

/** JSON omits a zero, so a missing count is unknown only if the replica has not replied. */
function countAt({ state }: Server, count = 0): string {
  return state === 'STATE_NO_REPLY' ? 'unknown' : count.toLocaleString('en');
}

/** PostgreSQL, like a single Redis node, does not vote. */
const SINGLE_NODE_STATES: typeof STATES = {
  ...STATES,
  STATE_ADMITTED: ['good', 'available'],
  STATE_QUARANTINED: ['warn', 'paused'],
};

function nodeColumns(isQuorum: boolean): readonly Column<StoreNode>[] {
  return [
    { head: 'Node', cell: ({ nodeId }) => <Text value={nodeId} /> },
    {
      head: 'State',
      cell: ({ state, detail, full }) => [
        full && state === 'STATE_ADMITTED' ? (
          <Badge key="full" tone="bad">
            full
          </Badge>
        ) : (
          badge(state, isQuorum ? STATES : SINGLE_NODE_STATES)
        ),
        ' ',
        <Text key="detail" value={detail} />,
      ],
    },
    { head: 'Address', cell: ({ address }) => <Text value={address} /> },
    { head: 'Version', cell: ({ version }) => <Text value={version} /> },
    {
      head: isQuorum ? 'Votes in' : 'Grants in',
      isNumber: true,
      cell: ({ quarantineLeftMs: ms }) => (ms === undefined ? '' : duration(ms)),
    },
    {
      head: 'Round trip',
      isNumber: true,
      cell: ({ roundTripMs: ms }) => (ms === undefined ? '' : `${ms.toFixed(1)} ms`),
    },
  ];
}

/** The console page with the state of each server replica and store node, and the findings of `holdfast doctor`. */
export function HealthView(): JSX.Element {
  const status = useLive('', loadStatus);
  return (
    <>
      <h1>Health</h1>
      <LivePanel live={status}>
        {({ servers, store, unansweredServers }) => (
          <>
            <h2>Replicas</h2>
            {unansweredServers?.includes('*') && (
              <p class="notice warn">This replica receives no messages from others, so it cannot tell which exist.</p>
            )}
            <Table
              label="Replicas"
              columns={SERVER_COLUMNS}
              rows={servers}
              keyOf={({ serverId = '' }) => serverId}
              empty=""
            />
            <Store store={store} />
          </>
        )}
      </LivePanel>
      {status.data && <Findings status={status} />}
    </>
  );
}

function Store({ store }: { readonly store: StoreNodes }): JSX.Element {
  const isQuorum = (store.nodes?.length ?? 0) > 1;
  const label = isQuorum ? 'Store nodes' : 'Store';
  return (
    <>
      <h2>{label}</h2>
      {store.problem && (
        <p class="notice bad">
          Nothing is granted: <Text value={store.problem} />
        </p>
      )}
      {isQuorum && <Quorum store={store} />}
      <Table
        label={label}
        columns={nodeColumns(isQuorum)}
        rows={store.nodes}
        keyOf={({ nodeId = '' }) => nodeId}
        empty="This server uses the embedded store."
      />
    </>
  );
}

function Quorum({ store: { nodes = [], quorum = 0 } }: { readonly store: StoreNodes }): JSX.Element {
  const voting = nodes.filter(({ full, state }) => state === 'STATE_ADMITTED' && !full).length;
  return (
    <p>
      {voting >= quorum ? <Badge tone="good">quorum</Badge> : <Badge tone="bad">no quorum</Badge>} Voting nodes:{' '}
      {voting} of {nodes.length}, as the answering replica sees them. A grant needs {quorum}.
    </p>
  );
}
