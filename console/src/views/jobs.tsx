import type { JSX } from 'preact';
import { LivePanel } from '../components/live-panel.js';
import { Filters, Pager, usePages } from '../components/paging.js';
import { Badge, type Column, Table, Text, type Tone } from '../components/table.js';
import { duration } from '../format.js';
import { useLive } from '../live.js';
import { link, type Route } from '../route.js';
import { loadRuns, type Run } from '../tick-records.js';

const INTERVAL_MS = 3_000;
const OUTCOMES: Readonly<Partial<Record<NonNullable<Run['state']>, readonly [string, Tone]>>> = {
  STATE_DONE: ['done', 'good'],
  STATE_FAILED: ['failed', 'bad'],
  STATE_IN_PROGRESS: ['running', 'plain'],
};

/** The console page that shows the latest tick of each scheduled job, or the recent ticks of one job. */
export function JobsView({ route }: { readonly route: Route }): JSX.Element {
  const name = route.query['name'] || undefined;
  const namespace = route.query['namespace'] || 'default';
  const filter = JSON.stringify([namespace, name]);
  const pages = usePages(filter);
  const load = (signal: AbortSignal): ReturnType<typeof loadRuns> => loadRuns(namespace, name, pages.token, signal);
  const live = useLive(filter + pages.token, load, INTERVAL_MS);
  const columns: readonly Column<Run>[] = [
    {
      head: 'Job',
      cell: (run) => (
        <a href={link('jobs', { ...route.query, name: run.name })}>
          <Text value={run.name} />
        </a>
      ),
    },
    { head: 'Tick', cell: ({ atMs }) => new Date(atMs).toLocaleString() },
    { head: 'Delay', isNumber: true, cell: ({ atMs, begunAt = '' }) => duration(Date.parse(begunAt) - atMs) },
    {
      head: 'Took',
      isNumber: true,
      cell: ({ begunAt = '', finishedAt }) => finishedAt && duration(Date.parse(finishedAt) - Date.parse(begunAt)),
    },
    { head: 'Run by', cell: ({ clientName }) => <Text value={clientName} /> },
    {
      head: 'Outcome',
      cell: ({ failure, state }) => {
        const [text, tone] = (state && OUTCOMES[state]) ?? ['unknown', 'bad'];
        return (
          <>
            <Badge tone={tone}>{text}</Badge> <Text value={failure?.message} />
          </>
        );
      },
    },
  ];
  return (
    <>
      <h1>Jobs</h1>
      <p class="muted">
        The latest tick of each job, or the recent ticks of one. Only jobs that catch up leave records.
      </p>
      <Filters route={route} fields={{ name: 'Job', namespace: 'Namespace' }} />
      <LivePanel live={live}>
        {({ runs }) => (
          <Table
            label="Ticks"
            columns={columns}
            rows={runs}
            keyOf={({ key = '' }) => key}
            empty={`No recorded tick that you may inspect in the namespace ${namespace}.`}
          />
        )}
      </LivePanel>
      <Pager pages={pages} next={live.data?.next} />
    </>
  );
}
