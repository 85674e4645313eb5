import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, call } from '../api.js';
import { Dialog } from '../components/dialog.js';
import { LivePanel } from '../components/live-panel.js';
import { Outcome } from '../components/outcome.js';
import { Filters, Pager, usePages } from '../components/paging.js';
import { Badge, type Column, JobLink, Table, Text } from '../components/table.js';
import { age, time, visible } from '../format.js';
import { firstRows, useLive } from '../live.js';
import { link, type Route } from '../route.js';
import { settle, type Verdict } from '../settle.js';
import { type Run, runOf } from '../tick-records.js';
import type { Intent, ResponseOf } from '../wire.js';

const INTERVAL_MS = 3_000;
const FILTERS = { prefix: 'Key starts with', namespace: 'Namespace' };

const KEY_COLUMN: Column<Intent> = { head: 'Key', cell: ({ key }) => <Text value={key} /> };
/** A record does not have the zone of its job. */
const TICK_COLUMNS: readonly Column<Run>[] = [
  { head: 'Job', cell: ({ jobName, namespace }) => <JobLink name={jobName} namespace={namespace} /> },
  { head: 'Tick', cell: ({ atMs }) => time(atMs, 'UTC') },
];

/**
 * The console page that lists intents (records of idempotency keys). If an attempt ended without recording
 * an outcome, the operator can settle its intent: state whether the work was done.
 */
export function IdempotencyView({ route }: { readonly route: Route }): JSX.Element {
  const { namespace = '', prefix: keyPrefix = '' } = route.query;
  const unfinished = route.query['show'] !== 'all';
  const filter = JSON.stringify([namespace, keyPrefix, unfinished]);
  const pages = usePages(filter);
  const load = (signal: AbortSignal): Promise<ResponseOf<'IdempotencyService/List'>> =>
    firstRows(
      pages.token,
      (pageToken) => call('IdempotencyService/List', { namespace, keyPrefix, unfinished, pageToken }, signal),
      ({ intents }) => intents,
    );
  const live = useLive(filter + pages.token, load, INTERVAL_MS);
  const [chosen, choose] = useState<Intent | undefined>(undefined);
  const [outcome, setOutcome] = useState('');
  const columns: readonly Column<Intent>[] = [
    { head: 'Namespace', cell: (intent) => <Text value={intent.namespace} /> },
    { head: 'Attempted by', cell: ({ clientName }) => <Text value={clientName} /> },
    { head: 'Age', isNumber: true, cell: ({ begunAt }) => age(begunAt, live.loadedAtMs) },
    {
      head: 'Outcome',
      cell: (intent) =>
        intent.state === 'STATE_UNKNOWN' && intent.maySettle !== false ? (
          <>
            <Badge tone="bad">unknown</Badge>{' '}
            <button type="button" aria-label={`Settle ${describe(intent)}`} onClick={() => choose(intent)}>
              Settle…
            </button>
          </>
        ) : (
          <Outcome intent={intent} running="in progress" />
        ),
    },
  ];
  const submit = async (intent: Intent, form: FormData): Promise<void> => {
    const verdict = readVerdict(intent, form);
    await settle(intent, verdict).finally(live.refresh);
    setOutcome(`Settled ${describe(intent)} as ${verdict.done ? 'done' : 'not done'}.`);
  };
  return (
    <>
      <h1>Idempotency</h1>
      <p class="muted">
        {unfinished ? 'Operations that began and recorded no outcome.' : 'All recorded operations.'} Retries of an
        unknown one fail until it is settled. Records in an application's own database are not shown.
      </p>
      <p>
        <a href={link('idempotency', { ...route.query, show: unfinished ? 'all' : '' })}>
          {unfinished ? 'Show finished records' : 'Hide finished records'}
        </a>
      </p>
      <Filters route={route} fields={FILTERS} />
      <div role="status">{outcome && live.data && <p class="notice good">{visible(outcome)}</p>}</div>
      <LivePanel live={live}>
        {({ intents = [] }) => {
          const [keys, ticks] = [
            intents.filter((intent) => !runOf(intent)),
            intents.flatMap((intent) => runOf(intent) ?? []),
          ];
          const keyOf = (intent: Intent): string => JSON.stringify([intent.namespace, intent.key]);
          return (
            <>
              {(keys.length > 0 || ticks.length === 0) && (
                <Table
                  label={unfinished ? 'Unfinished records' : 'Records'}
                  columns={[KEY_COLUMN, ...columns]}
                  rows={keys}
                  keyOf={keyOf}
                  empty={`No ${unfinished ? 'unfinished ' : ''}record that you may inspect.`}
                />
              )}
              {ticks.length > 0 && (
                <>
                  <h2>Ticks of jobs</h2>
                  <Table label="Ticks" columns={[...TICK_COLUMNS, ...columns]} rows={ticks} keyOf={keyOf} empty="" />
                </>
              )}
            </>
          );
        }}
      </LivePanel>
      <Pager pages={pages} next={live.data?.nextPageToken} />
      {chosen && live.data && (
        <SettleDialog intent={chosen} onSubmit={(form) => submit(chosen, form)} onClose={() => choose(undefined)} />
      )}
    </>
  );
}

interface SettleDialogProps {
  readonly intent: Intent;
  readonly onSubmit: (form: FormData) => Promise<void>;
  readonly onClose: () => void;
}

function SettleDialog({ intent, ...handlers }: SettleDialogProps): JSX.Element {
  return (
    <Dialog title="Settle this operation" action="Settle" isDangerous {...handlers}>
      <p>
        First check, in the system that does the work, whether{' '}
        <strong>
          <Text value={describe(intent)} />
        </strong>{' '}
        took effect.
      </p>
      <label>
        <input type="radio" name="verdict" value="done" required /> It was done. Retries get the result below.
      </label>
      <label class="field">
        Result as JSON, or empty if the work returns nothing
        <textarea name="result" rows={3} spellcheck={false} />
      </label>
      <label>
        <input type="radio" name="verdict" value="notDone" /> It was not done.{' '}
        {runOf(intent) ? 'The tick may run again.' : 'The next retry runs the work again.'}
      </label>
    </Dialog>
  );
}

/** Names a record completely, because the same key in another namespace is another operation. */
function describe(intent: Intent): string {
  const run = runOf(intent);
  const what = run ? `the tick of ${run.jobName} at ${time(run.atMs, 'UTC')}` : intent.key;
  return `${what} in namespace ${intent.namespace}`;
}

function readVerdict(intent: Intent, form: FormData): Verdict {
  const json = String(form.get('result')).trim();
  if (form.get('verdict') === 'notDone') {
    if (json !== '') throw new ApiError('invalid_argument', 'Work that was not done has no result. Clear it first.');
    return { notDone: {} };
  }
  // `holdfast jobs` tells a settled tick from a finished run by its result.
  if (json === '') return { done: runOf(intent) === undefined ? {} : { json: 'null' } };
  try {
    JSON.parse(json);
  } catch {
    throw new ApiError('invalid_argument', 'The result is not JSON. Put text in double quotes.');
  }
  return { done: { json } };
}
