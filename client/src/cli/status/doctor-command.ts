import { withoutStrayCharacters } from '../../arguments/stray-characters.js';
import { HoldfastError, UnavailableError } from '../../errors.js';
import { TICK_KEY_PREFIX } from '../../jobs/tick-key.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { AdminClient, type Destination } from '../../transport/admin-client.js';
import { diagnose, type Symptom } from '../../transport/diagnosis.js';
import { listIntentsAfter } from '../../transport/intent-listing.js';
import { listSessions } from '../../transport/session-listing.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { firstServer } from '../first-server.js';
import { PAGE_SIZE, type Run, readRuns } from '../jobs/job-runs.js';
import { escaped } from '../output/escape.js';
import { shellWord } from '../output/shell-word.js';
import { findSeparateServices } from './service-survey.js';

const WORST_FIRST: readonly Symptom['severity'][] = ['error', 'warning', 'note'];
const MARGIN = ' '.repeat(9);

/**
 * Runs `holdfast doctor`: prints the problems that the servers and this command find, as text or a JSON array. Then
 * rejects if a server cannot grant leases, or if the servers seem to use different stores.
 */
export async function doctorCommand(options: ServerOptions, { json, output }: Io): Promise<void> {
  const clock = new SystemClock();
  const reported = await firstServer(options, async (server) => {
    const found = await diagnose(server, clock.wallMs() + options.connectTimeoutMs);
    // Without its store, a server cannot tell which runs still hold their locks.
    return found.some(({ preventsGrants }) => preventsGrants) ? found : [...(await findFailedJobs(server)), ...found];
  });
  // `split` reports servers that seem to use different stores, and `similar` namespaces that look like typing errors.
  const [split, similar] = await Promise.all([findSeparateServices(options), findSimilarNamespaces(options)]);
  const symptoms = [...(split === undefined ? [] : [split]), ...similar, ...reported].sort(
    (one, other) => WORST_FIRST.indexOf(one.severity) - WORST_FIRST.indexOf(other.severity),
  );
  output.write(json ? `${JSON.stringify(symptoms, null, 2)}\n` : `${symptomLines(symptoms).join('\n')}\n`);
  if (symptoms.some(({ preventsGrants }) => preventsGrants))
    throw new UnavailableError('store unavailable: a server cannot grant leases');
  if (split !== undefined)
    throw new HoldfastError('REFUSED', 'not one service: the servers do not list each other', false);
}

export function symptomLines(symptoms: readonly Symptom[]): readonly string[] {
  if (symptoms.length === 0) return ['nothing is wrong with the servers, their store and their settings'];
  // Findings that differ only in their subject, such as a node, are printed once.
  const merged = new Map<string, { readonly symptom: Symptom; readonly subjects: readonly string[] }>();
  for (const symptom of symptoms) {
    const key = JSON.stringify({ ...symptom, subject: '' });
    merged.set(key, { symptom, subjects: [...(merged.get(key)?.subjects ?? []), symptom.subject] });
  }
  return [...merged.values()].map(({ symptom: { severity, finding, remedy, servers }, subjects }) => {
    const where = servers === undefined ? '' : ` (on ${servers.map(escaped).join(', ')})`;
    const what = `${subjects.map(escaped).join(', ')}: ${escaped(finding)}${where}`;
    return `${severity.padEnd(MARGIN.length)}${what}\n${MARGIN}→ ${escaped(remedy)}`;
  });
}

const JOB_SEARCH_MS = 5_000;
const MAX_JOBS = 20;
const TICK_QUERY = { keyPrefix: TICK_KEY_PREFIX, pageSize: PAGE_SIZE };

/** Finds, for `holdfast doctor`, the jobs of all namespaces whose latest tick failed or has an unknown outcome. */
async function findFailedJobs(server: Destination): Promise<readonly Symptom[]> {
  const deadline = new SystemClock().wallMs() + JOB_SEARCH_MS;
  const admin = await AdminClient.open(server);
  const found: Symptom[] = [];
  try {
    for await (const run of readRuns((after) => listIntentsAfter(admin, TICK_QUERY, after, deadline), 'latest')) {
      if (run.state !== 'failed' && run.state !== 'unknown') continue;
      if (found.length === MAX_JOBS) return [...found, jobsIncomplete(`more than ${MAX_JOBS} need attention`)];
      found.push(jobSymptom(run));
    }
  } catch (error) {
    if (!(error instanceof HoldfastError)) throw error;
    // A server that keeps no records has no jobs that catch up.
    if (error.reason !== 'INTENTS_NOT_KEPT') found.push(jobsIncomplete(error.message));
  } finally {
    admin.close();
  }
  return found;
}

function jobSymptom({ at, name, namespace, state }: Run): Symptom {
  return {
    severity: 'warning',
    subject: `job ${name}`,
    finding: `its latest tick, ${at.toISOString()}, ${state === 'failed' ? 'failed' : 'has an unknown outcome'}`,
    remedy: `see holdfast jobs ${shellWord(name)} --namespace ${shellWord(namespace)}; check the work before a rerun`,
  };
}

function jobsIncomplete(why: string): Symptom {
  return { severity: 'note', subject: 'jobs', finding: `not all were checked: ${why}`, remedy: 'see holdfast jobs' };
}

/**
 * Finds, for `holdfast doctor`, namespaces in use that differ only by surrounding blanks or quotes, as environment
 * files leave them. Their clients probably mean the same namespace, but share no locks.
 */
async function findSimilarNamespaces(options: ServerOptions): Promise<readonly Symptom[]> {
  const deadline = (): number => new SystemClock().wallMs() + options.connectTimeoutMs;
  const sessions = await firstServer(options, (server) => listSessions(server, deadline)).catch((error: unknown) => {
    // A caller that may not list sessions still gets the other findings.
    if (error instanceof HoldfastError) return [];
    throw error;
  });
  const spellings = new Map<string, Set<string>>();
  for (const { namespace } of [...sessions, options]) {
    if (namespace === undefined) continue;
    const meant = withoutStrayCharacters(namespace) || 'default';
    spellings.set(meant, (spellings.get(meant) ?? new Set<string>()).add(JSON.stringify(namespace || 'default')));
  }
  return [...spellings.values()]
    .filter((names) => names.size > 1)
    .map((names) => ({
      severity: 'warning',
      subject: 'namespaces',
      finding: `${[...names].sort().join(' and ')} differ only by blanks or quotes, and their clients share no locks`,
      remedy: 'stop the clients with the wrong HOLDFAST_NAMESPACE, then correct it; holdfast sessions lists them',
    }));
}
