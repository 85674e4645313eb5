import type { JSX } from 'preact';
import { call } from '../api.js';
import { LivePanel } from '../components/live-panel.js';
import { Badge, type Column, JobLink, Table, Text, type Tone } from '../components/table.js';
import { isStale, type Live, useLive, useNow } from '../live.js';
import type { ServiceStatus } from '../service-status.js';
import type { Finding } from '../wire.js';

/** A diagnosis opens new connections to the store from every replica, and reads every job. */
const INTERVAL_MS = 30_000;

const SEVERITIES: Readonly<Record<string, readonly [Tone, string]>> = {
  SEVERITY_ERROR: ['bad', 'error'],
  SEVERITY_WARNING: ['warn', 'warning'],
  SEVERITY_NOTE: ['plain', 'note'],
};

const COLUMNS: readonly Column<Finding>[] = [
  {
    head: 'Severity',
    cell: ({ severity = '' }) => {
      const [tone, label] = SEVERITIES[severity] ?? ['warn', 'unknown'];
      return <Badge tone={tone}>{label}</Badge>;
    },
  },
  {
    head: 'Subject',
    cell: ({ namespace, subject, servers }) =>
      namespace ? (
        <>
          job <JobLink name={subject?.slice('job '.length)} namespace={namespace} />
        </>
      ) : (
        <Text value={servers ? `${subject} at ${servers.join(', ')}` : subject} />
      ),
  },
  { head: 'Finding', cell: ({ finding }) => <Text value={finding} /> },
  { head: 'Remedy', cell: ({ remedy }) => <Text value={remedy} /> },
];

interface FindingsProps {
  /** The servers and nodes, which are polled more often. Absent for a caller that may inspect only some names. */
  readonly status?: Live<ServiceStatus>;
  /** Omits the notes, except that there is no second server. */
  readonly onlyFailing?: boolean;
}

/** The findings of `holdfast doctor`. They are stale when `status` is, and from a change of it until the next check. */
export function Findings({ onlyFailing = false, status }: FindingsProps): JSX.Element {
  const { servers = [], store, unansweredServers } = status?.data ?? {};
  const cause = JSON.stringify([
    servers.map(({ serverId, state }) => [serverId, state]),
    store?.nodes?.map(({ full, state }) => [full, state]),
    unansweredServers,
    !status?.error,
  ]);
  const request = status === undefined ? { allowPartial: true } : {};
  const live = useLive('', (signal) => call('AdminService/Diagnose', request, signal), INTERVAL_MS, cause);
  const nowMs = useNow();
  const shown = status !== undefined && isStale(status, nowMs) ? { ...live, staleAtMs: 0 } : live;
  const isShown = ({ cause, severity }: Finding): boolean =>
    !onlyFailing || severity !== 'SEVERITY_NOTE' || cause === 'single_server';
  return (
    <>
      <h2>{onlyFailing ? 'Failing checks' : 'Doctor'}</h2>
      <LivePanel live={shown} loading="Checking…">
        {({ symptoms = [] }) => (
          <Table
            label="Findings"
            columns={COLUMNS}
            rows={joinSubjects(symptoms).filter(isShown)}
            keyOf={(_, index) => String(index)}
            empty={isStale(shown, nowMs) ? 'Unknown. The last check found nothing.' : 'No problems found.'}
          />
        )}
      </LivePanel>
    </>
  );
}

/** Makes one row of findings that differ only in their subject, such as a node. */
function joinSubjects(findings: readonly Finding[]): readonly Finding[] {
  const rows = new Map<string, Finding>();
  for (const finding of findings) {
    const key = JSON.stringify({ ...finding, subject: '' });
    const earlier = rows.get(key);
    rows.set(key, earlier === undefined ? finding : { ...finding, subject: `${earlier.subject}, ${finding.subject}` });
  }
  return [...rows.values()];
}
