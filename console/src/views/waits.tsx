import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { call } from '../api.js';
import { LivePanel, noneAt, Unanswered } from '../components/live-panel.js';
import { Badge, type Column, LockLink, Table, Text } from '../components/table.js';
import { duration } from '../format.js';
import { useLive } from '../live.js';
import { type Drawing, drawGraph, NODE_HEIGHT, waitGraph } from '../wait-graph.js';
import type { Contended } from '../wire.js';

const INTERVAL_MS = 2_000;

const COLUMNS: readonly Column<Contended>[] = [
  {
    head: 'Name',
    cell: (resource) => (
      <>
        <LockLink of={resource} />{' '}
        {resource.waiters?.some((waiter) => waiter.suspectedDeadlock) && <Badge tone="bad">suspected deadlock</Badge>}
      </>
    ),
  },
  { head: 'Namespace', cell: ({ namespace }) => <Text value={namespace} /> },
  { head: 'Held by', cell: ({ holders, holderCount }) => <Clients some={holders} total={holderCount} /> },
  { head: 'Waiting', cell: ({ waiters, waiterCount }) => <Clients some={waiters} total={waiterCount} /> },
  { head: 'Waiters', isNumber: true, cell: ({ waiterCount }) => waiterCount },
  {
    head: 'Longest wait',
    isNumber: true,
    cell: ({ waiters = [] }) => duration(Math.max(...waiters.map(({ waitedMs = 0 }) => Number(waitedMs)))),
  },
];

/** The console page that shows who waits for whom, as a graph and a table, and marks suspected deadlocks. */
export function WaitsView(): JSX.Element {
  const live = useLive('', (signal) => call('AdminService/ListWaits', {}, signal), INTERVAL_MS);
  return (
    <>
      <h1>Waits</h1>
      <LivePanel live={live}>
        {({ resources, truncated, unansweredServers }) => (
          <>
            <Unanswered servers={unansweredServers} />
            {resources && <WaitGraph resources={resources} />}
            <WaitTable label="Waits" resources={resources} unanswered={unansweredServers} />
            {truncated && (
              <p class="muted">More locks have waiters. These have suspected deadlocks or the longest waits.</p>
            )}
          </>
        )}
      </LivePanel>
    </>
  );
}

interface WaitTableProps {
  readonly label: string;
  readonly resources: readonly Contended[] | undefined;
  readonly unanswered: readonly string[] | undefined;
}

export function WaitTable({ label, resources, unanswered }: WaitTableProps): JSX.Element {
  return (
    <Table
      label={label}
      columns={COLUMNS}
      rows={resources}
      keyOf={({ namespace, name, semaphore }) => JSON.stringify([namespace, name, semaphore])}
      empty={noneAt(unanswered, 'No client is waiting for a lock')}
    />
  );
}

interface ClientsProps {
  readonly some: readonly { readonly clientName?: string }[] | undefined;
  readonly total: number | undefined;
}

function Clients({ some = [], total = 0 }: ClientsProps): JSX.Element {
  const names = [...new Set(some.map(({ clientName }) => clientName || 'unknown'))].join(', ');
  return <Text value={total > some.length ? `${names} and ${total - some.length} more` : names || 'nobody'} />;
}

function WaitGraph({ resources }: { readonly resources: readonly Contended[] }): JSX.Element {
  const graph = waitGraph(resources);
  const { edges, height, nodes, width } = useMemo(() => drawGraph(graph), [JSON.stringify(graph)]);
  return (
    <figure class="graph">
      <div class="scroll">
        <svg width={width} height={height} aria-label="Graph of the waits in the table below">
          <title>Who waits for whom</title>
          {['plain', 'deadlocked'].map((id) => (
            <marker
              key={id}
              id={id}
              class={id}
              viewBox="0 0 8 8"
              refX="8"
              refY="4"
              markerWidth="8"
              markerHeight="8"
              markerUnits="userSpaceOnUse"
              orient="auto"
            >
              <path d="M0 0L8 4L0 8z" />
            </marker>
          ))}
          {edges.map(({ from, isDeadlocked, kind, path, to }) => {
            const tone = isDeadlocked ? 'deadlocked' : 'plain';
            return <path key={`${from} ${to}`} d={path} class={`edge ${kind} ${tone}`} marker-end={`url(#${tone})`} />;
          })}
          {nodes.map((node) => (
            <GraphNode key={node.id} node={node} />
          ))}
        </svg>
      </div>
      <figcaption class="muted">
        A dashed arrow leads from a client to the lock it waits for, and a solid one from a lock to its holder. Thick
        red arrows form a suspected deadlock.
      </figcaption>
    </figure>
  );
}

function GraphNode({ node }: { readonly node: Drawing['nodes'][number] }): JSX.Element {
  const { href, isDeadlocked, label, text, width, x, y } = node;
  const shape = (
    <g
      class={`node ${href ? 'lock' : 'client'} ${isDeadlocked ? 'deadlocked' : ''}`}
      transform={`translate(${x} ${y})`}
    >
      <title>{label}</title>
      <rect x={-width / 2} y={-NODE_HEIGHT / 2} width={width} height={NODE_HEIGHT} rx={href ? 4 : NODE_HEIGHT / 2} />
      <text>{text}</text>
    </g>
  );
  return href ? <a href={href}>{shape}</a> : shape;
}
