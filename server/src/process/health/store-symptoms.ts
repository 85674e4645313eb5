import type { ServerConfig } from '../../config/server-config.js';
import { canGrant, grantProblem } from '../../core/diagnostics/grant-problem.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { NodeReport, StoreNodes } from '../../core/ports/index.js';

type StoreConfig = ServerConfig['store'];

const RUNBOOK = 'docs/operations/runbook.md';
const SEE_OUTAGES = `see HoldfastStoreAway in ${RUNBOOK}`;
/** A clock offset above this share of `--redis-window` triggers a warning. */
const CLOCK_WARNING_SHARE = 0.2;

/**
 * Examines the store over new connections, and joins the result with what the running server knows about its nodes.
 * A node without a vote gets one finding. If too few nodes vote, one finding about the outage replaces theirs.
 */
export async function storeSymptoms(
  store: StoreConfig,
  nodes: StoreNodes,
  examine: () => Promise<readonly Symptom[]>,
): Promise<readonly Symptom[]> {
  // The examination makes a commit and many round trips, so it would not finish in time.
  const isTooSlow = nodes.report().some(({ commitStall, slowCommitMs }) => (commitStall ?? slowCommitMs) !== undefined);
  const examined = isTooSlow ? nodes.report().flatMap(slownessSymptoms) : await examine();

  const reports = nodes.report();
  const others = new Set(examined);
  const missingVotes: Symptom[] = [];
  for (const report of reports) {
    const failure = examined.find(({ failedTo, subject }) => subject === report.id && failedTo !== undefined);
    if (failure !== undefined) others.delete(failure);
    if (failure?.failedTo === 'connect' && canGrant(report)) others.add(onlyOpenConnections(failure));
    else if (failure !== undefined || !canGrant(report)) missingVotes.push(failure ?? missingVote(report, store));
  }
  const rest = [...[...others].filter((each) => !isOutage(each)), ...clockSymptoms(reports, store)];

  const problem = grantProblem(nodes);
  if (reports.length - missingVotes.length < nodes.quorum) {
    const causes = missingVotes.map(({ finding, subject }) => `${subject} ${finding}`).join(', ');
    // The examination is newer than what the server knows, but lacks the reasons that concern no single node.
    const isExamined = missingVotes.some(({ failedTo }) => failedTo === 'grant') && store.kind === 'redlock';
    const shown = isExamined ? causes : (problem ?? causes);
    // A problem of this server alone, such as a conflicting setting, must not be merged with the others' quarantine.
    const cause = missingVotes.find((each) => each.cause !== undefined && shown.includes(each.finding))?.cause;
    return [{ ...outage(shown, joinRemedies(missingVotes)), ...(cause && { cause }) }, ...rest];
  }
  const unnoticed = examined.filter((each) => isOutage(each) && each.failedTo !== 'connect');
  return [...(problem === undefined ? unnoticed : [outage(problem, SEE_OUTAGES)]), ...missingVotes, ...rest];
}

function isOutage({ preventsGrants, subject }: Symptom): boolean {
  return subject === 'store' && preventsGrants === true;
}

function outage(problem: string, remedy: string): Symptom {
  return { severity: 'error', subject: 'store', finding: `grants nothing: ${problem}`, remedy, preventsGrants: true };
}

/** Gives each remedy once, and names its nodes unless all need the same. */
function joinRemedies(symptoms: readonly Symptom[]): string {
  const nodesOf = new Map<string, string[]>();
  for (const { remedy, subject } of symptoms) nodesOf.getOrInsert(remedy, []).push(subject);
  const parts = [...nodesOf].map(([remedy, ids]) => (nodesOf.size === 1 ? remedy : `${ids.join(', ')}: ${remedy}`));
  return parts.join('; ') || SEE_OUTAGES;
}

/** A node keeps serving the connections that it has, for example after its password has changed. */
export function onlyOpenConnections({ finding, remedy, severity, subject }: Symptom): Symptom {
  return {
    severity,
    subject,
    finding: `takes no new connections (${finding}); it works only until the server has to reconnect`,
    remedy: `do not restart the servers before they can connect again; ${remedy}`,
  };
}

/** Reports a node that has no vote, although the examination has not found it faulty. */
function missingVote(report: NodeReport, store: StoreConfig): Symptom {
  const { detail, id, quarantineLeftMs, state } = report;
  const severity = state === 'quarantined' || state === 'connecting' ? 'warning' : 'error';
  const symptom: Symptom = { severity, subject: id, finding: detail, remedy: remedyFor(report, store) };
  return quarantineLeftMs === undefined ? symptom : { ...symptom, cause: 'quarantine' };
}

function remedyFor({ commitStall, quarantineLeftMs, state }: NodeReport, store: StoreConfig): string {
  if (commitStall !== undefined) {
    return commitStall.waitsFor?.includes('standby')
      ? 'restore the standby, or let the failover tool choose another; the database itself is running'
      : 'the database is running: check its disk, its locks and its synchronous standbys';
  }
  const isQuorum = store.kind === 'redlock' && store.group === undefined;
  if (state !== 'quarantined') return isQuorum ? `see HoldfastNodeAway in ${RUNBOOK}` : SEE_OUTAGES;
  const manual = `see HoldfastNodeQuarantined in ${RUNBOOK}`;
  if (quarantineLeftMs === undefined) return manual;
  return `wait${isQuorum ? ', and restart no node meanwhile' : ''}; if the time is too long, ${manual}`;
}

function slownessSymptoms({ commitStall, id, slowCommitMs }: NodeReport): readonly Symptom[] {
  if (slowCommitMs === undefined || commitStall !== undefined) return [];
  const finding = `takes ${slowCommitMs} ms to answer, which is too slow for its other checks`;
  return [
    { severity: 'warning', subject: id, cause: 'slow', finding, remedy: 'check its load, the pooler and the network' },
  ];
}

function clockSymptoms(reports: readonly NodeReport[], store: StoreConfig): readonly Symptom[] {
  if (store.kind !== 'redlock') return [];
  return reports.flatMap(({ clockOffsetMs = 0, id }) => {
    if (Math.abs(clockOffsetMs) <= CLOCK_WARNING_SHARE * store.windowMs) return [];
    const finding = `its clock is ${Math.round(clockOffsetMs)} ms away from the others`;
    const remedy = 'synchronise it, then see "Clocks" in docs/operations/redis.md';
    return { severity: 'warning', subject: id, cause: 'clock_offset', finding, remedy };
  });
}
