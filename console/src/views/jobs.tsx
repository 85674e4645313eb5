import { rerunText } from '@holdfast/protocol/internal';
import type { JSX } from 'preact';
import { serverNowMs } from '../api.js';
import { LivePanel } from '../components/live-panel.js';
import { Outcome } from '../components/outcome.js';
import { Filters, Pager, usePages } from '../components/paging.js';
import { Badge, type Column, JobLink, Table, Text } from '../components/table.js';
import { duration, time, visible } from '../format.js';
import { useLive } from '../live.js';
import type { Route } from '../route.js';
import { type JobRow, loadJobs, loadTicks } from '../tick-records.js';
import type { Job } from '../wire.js';

const INTERVAL_MS = 3_000;
const UNITS = [
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1_000, 's'],
] as const;
const FILTERS = { prefix: 'Name starts with', namespace: 'Namespace' };
/** The part of an error that is shown before it is opened. */
const ERROR_CHARACTERS = 60;

const NAME_COLUMNS: readonly Column<JobRow>[] = [
  { head: 'Job', cell: ({ job }) => <JobLink name={job.name} namespace={job.namespace} /> },
  { head: 'State', cell: ({ job }) => <State job={job} /> },
  { head: 'Namespace', cell: ({ job }) => <Text value={job.namespace} /> },
];

const SCHEDULE_COLUMNS: readonly Column<JobRow>[] = [
  {
    head: 'Schedule',
    cell: ({ job: { cron, everyMs, timeZone } }) => {
      if (everyMs) return `every ${interval(Number(everyMs))}`;
      if (!cron) return <span class="muted">not declared</span>;
      return [
        <span key="cron" class="cron">
          {visible(cron)}
        </span>,
        ' ',
        <Text key="zone" value={timeZone} />,
      ];
    },
  },
  { head: 'Next tick', cell: ({ job }) => job.nextTickMs && <NextTick atMs={Number(job.nextTickMs)} job={job} /> },
];

const OUTCOME: Column<JobRow> = { head: 'Outcome', cell: (row) => <TickOutcome {...row} /> };
const TICK: Column<JobRow> = { head: 'Tick', cell: ({ atMs, job }) => atMs && <Time atMs={atMs} job={job} /> };
const JOB_COLUMNS = [...NAME_COLUMNS, { ...TICK, head: 'Latest tick' }, OUTCOME, ...SCHEDULE_COLUMNS];

const TICK_COLUMNS: readonly Column<JobRow>[] = [
  TICK,
  {
    ...OUTCOME,
    cell: (row) => (
      <>
        <TickOutcome {...row} />
        <Rerun {...row} />
      </>
    ),
  },
  {
    head: 'Delay',
    isNumber: true,
    cell: ({ run }) => {
      const delayMs = run && Date.parse(run.begunAt ?? '') - run.atMs;
      return delayMs !== undefined && (delayMs < 0 ? `${duration(-delayMs)} early` : duration(delayMs));
    },
  },
  {
    head: 'Took',
    isNumber: true,
    cell: ({ run }) => run?.finishedAt && duration(Date.parse(run.finishedAt) - Date.parse(run.begunAt ?? '')),
  },
  { head: 'Run by', cell: ({ run }) => <Text value={run?.clientName} /> },
];

/** Only a job that is known to have run on time is green. */
function State({ job: { latestRun, needsAttention, state } }: { readonly job: Job }): JSX.Element {
  const label = state?.replace('STATE_', '').toLowerCase() ?? 'unknown';
  if (needsAttention) return <Badge tone="bad">{label}</Badge>;
  // The state of a server that does not send `needsAttention` says nothing about failures.
  if (needsAttention === undefined) return <Badge tone="plain">{state === 'STATE_OK' ? 'on schedule' : label}</Badge>;
  if (state !== 'STATE_OK') return <Badge tone="plain">{label}</Badge>;
  return latestRun ? <Badge tone="good">ok</Badge> : <Badge tone="plain">no run yet</Badge>;
}

function Time({ atMs, job }: { readonly atMs: number; readonly job: Job }): JSX.Element {
  // A line may break only after the date.
  const [date, ...rest] = time(atMs, job.timeZone).split(/(?<=,) /);
  return (
    <time dateTime={new Date(atMs).toISOString()} title={new Date(atMs).toISOString()}>
      {date} <span class="unbroken">{rest.join(' ')}</span>
    </time>
  );
}

function NextTick({ atMs, job }: { readonly atMs: number; readonly job: Job }): JSX.Element {
  return (
    <>
      {atMs < serverNowMs() && 'was due '}
      <Time atMs={atMs} job={job} />
    </>
  );
}

/** Opens to the command that reruns a tick which has failed, was missed or has an unknown outcome. */
function Rerun({ atMs = 0, job: { name = '', namespace = '' }, run }: JobRow): JSX.Element | null {
  const isUnknown = run?.state === 'STATE_UNKNOWN';
  if (run !== undefined && run.state !== 'STATE_FAILED' && !isUnknown) return null;
  return (
    <details>
      <summary>Rerun command</summary>
      {isUnknown && 'First check what the run has done.'}
      <pre>{rerunText(name, namespace, atMs, isUnknown)}</pre>
    </details>
  );
}

function TickOutcome({ atMs, job, run }: JobRow): JSX.Element {
  const failure = job.state === 'STATE_RETIRED' ? 'plain' : 'bad';
  if (atMs === undefined) return <span class="muted">It has not run yet, or its records have expired.</span>;
  if (run === undefined) return <Badge tone={failure}>missed</Badge>;
  return (
    <>
      <Outcome intent={run} running="running" failure={failure} /> <ErrorText message={run.failure?.message ?? ''} />
    </>
  );
}

/** Shows the start of an error, which opens to its lines. */
function ErrorText({ message }: { readonly message: string }): JSX.Element {
  const lines = message.trim().split(/\r?\n/);
  const start = [...(lines[0] ?? '')].slice(0, ERROR_CHARACTERS).join('');
  if (start === message.trim()) return <Text value={start} />;
  return (
    <details>
      <summary>
        <Text value={`${start}…`} />
      </summary>
      <pre>{lines.map((line) => visible(line.replaceAll('\t', '  '))).join('\n')}</pre>
    </details>
  );
}

/** Formats an interval exactly, where `duration` would round it. */
function interval(ms: number): string {
  const [size, unit] = UNITS.find(([each]) => ms % each === 0) ?? [1, 'ms'];
  return `${ms / size} ${unit}`;
}

/** The console page that shows the state and the latest tick of each scheduled job, or the recent ticks of one job. */
export function JobsView({ route }: { readonly route: Route }): JSX.Element {
  const { name, namespace } = route.query;
  return name ? <OneJob name={name} namespace={namespace || 'default'} /> : <AllJobs route={route} />;
}

function AllJobs({ route }: { readonly route: Route }): JSX.Element {
  const { namespace = '', prefix = '' } = route.query;
  const filter = JSON.stringify([namespace, prefix]);
  const pages = usePages(filter);
  const live = useLive(filter + pages.token, (signal) => loadJobs(namespace, prefix, pages.token, signal), INTERVAL_MS);
  return (
    <>
      <h1>Jobs</h1>
      <p class="muted">The state and the latest tick of each job. Only jobs that catch up leave records.</p>
      <Filters route={route} fields={FILTERS} />
      <LivePanel live={live}>
        {({ rows }) => (
          <Table
            label="Jobs"
            columns={JOB_COLUMNS}
            rows={rows}
            keyOf={({ job }) => JSON.stringify([job.namespace, job.name])}
            empty={namespace || prefix ? 'No job matches.' : 'No job that you may inspect.'}
          />
        )}
      </LivePanel>
      <Pager pages={pages} next={live.data?.next} />
    </>
  );
}

function OneJob({ name, namespace }: Readonly<Record<'name' | 'namespace', string>>): JSX.Element {
  const filter = JSON.stringify([namespace, name]);
  const pages = usePages(filter);
  const live = useLive(filter + pages.token, (signal) => loadTicks(namespace, name, pages.token, signal), INTERVAL_MS);
  return (
    <>
      <h1>
        Job <Text value={name} />
      </h1>
      <LivePanel live={live}>
        {({ job, rows }) => (
          <>
            <Table
              label="Schedule"
              columns={[...NAME_COLUMNS, ...SCHEDULE_COLUMNS]}
              rows={job && [{ job, atMs: undefined, run: undefined }]}
              keyOf={() => ''}
              empty={`No job with this name in namespace ${visible(namespace)} that you may inspect.`}
            />
            {job && <Ticks job={job} rows={rows} />}
          </>
        )}
      </LivePanel>
      <Pager pages={pages} next={live.data?.next} />
    </>
  );
}

function Ticks({ job, rows }: { readonly job: Job; readonly rows: readonly JobRow[] }): JSX.Element {
  const { hasMoreMissed, missedSinceMs } = job;
  return (
    <>
      <h2>Recent ticks</h2>
      <Table
        label="Ticks"
        columns={TICK_COLUMNS}
        rows={rows}
        keyOf={({ atMs }) => String(atMs)}
        empty="It has not run yet, or its records have expired."
      />
      <p class="muted">
        {missedSinceMs === undefined
          ? 'Whether ticks were missed is unknown.'
          : `Missed ticks are shown back to ${time(Number(missedSinceMs), job.timeZone)}.`}
        {hasMoreMissed && ' Earlier ones may have been missed too.'}
      </p>
    </>
  );
}
