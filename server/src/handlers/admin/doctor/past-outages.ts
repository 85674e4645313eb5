import { DiagnoseRequest } from '@holdfast/protocol';
import type { OutageHistory, PastOutage } from '../../../core/diagnostics/outage-history.js';
import { RECENT_MS } from '../../../core/diagnostics/recent-problems.js';
import type { Symptom } from '../../../core/diagnostics/symptom.js';
import { arrayOf, isNumber, isString, objectOf } from '../../../core/peers/shapes.js';
import { jsonCodec } from '../json-codec.js';
import type { Gather, Replicas } from '../replicas.js';

const MAX_SYMPTOMS = 3;
/** How much the lengths that two servers measure for one pause may differ. */
const LENGTH_TOLERANCE_MS = 5_000;
const SUBJECTS = {
  store: { effect: 'granted nothing', alert: 'HoldfastStoreAway' },
  records: { effect: 'calls with an idempotency key failed', alert: 'HoldfastRecordsUnavailable' },
} as const;

export interface ServiceOutage extends PastOutage {
  /** The servers that had the outage; empty for all that replied. */
  readonly servers: readonly string[];
}

const isOutage = objectOf<ServiceOutage>({
  problem: isString,
  lengthMs: isNumber,
  agoMs: isNumber,
  servers: arrayOf(isString),
});

/** Asks every server for its recent outages of the store or the records, because people arrive after their end. */
export class PastOutages {
  readonly #gather: Gather<DiagnoseRequest, readonly ServiceOutage[]>;

  constructor(
    private readonly subject: keyof typeof SUBJECTS,
    history: OutageHistory,
    replicas: Replicas,
  ) {
    const own = (): readonly ServiceOutage[] =>
      history.past().map((each) => ({ ...each, servers: [replicas.self.name] }));
    this.#gather = replicas.query(`${subject}-outages`, DiagnoseRequest, jsonCodec(arrayOf(isOutage), []), own);
  }

  /** Returns the longest outage first. Of outages that overlap at several servers, the longest stands for all. */
  async list(): Promise<readonly ServiceOutage[]> {
    const { replies } = await this.#gather({});
    const joined: { readonly longest: PastOutage; readonly servers: Set<string> }[] = [];
    for (const outage of replies.flat().sort((one, other) => rank(other) - rank(one))) {
      const known = joined.find(({ longest }) => overlap(longest, outage));
      if (known === undefined) joined.push({ longest: outage, servers: new Set(outage.servers) });
      else for (const server of outage.servers) known.servers.add(server);
    }
    return joined.map(({ longest, servers }) => ({
      ...longest,
      servers: servers.size === replies.length ? [] : [...servers].sort(),
    }));
  }

  describe(outages: readonly ServiceOutage[]): readonly (Symptom & Pick<ServiceOutage, 'servers'>)[] {
    const { alert, effect } = SUBJECTS[this.subject];
    const more =
      outages.length > MAX_SYMPTOMS ? ` (one of at least ${outages.length} in ${RECENT_MS / 60_000} min)` : '';
    return outages.slice(0, MAX_SYMPTOMS).map(({ agoMs, lengthMs, problem, servers }) => ({
      severity: 'warning',
      subject: this.subject,
      cause: 'past_outage',
      finding:
        `${effect} for ${Math.round(lengthMs / 1_000)} s, in an outage that ended ${Math.round(agoMs / 1_000)} s ago` +
        `${more}; the cause at its start: ${problem}`,
      remedy: `check the work that failed meanwhile; for the cause, see ${alert} in docs/operations/runbook.md`,
      servers,
    }));
  }
}

/** Whether a report of an outage names a clock jump, which only the servers that saw it can do. */
export function namesClockJump(problem: string): boolean {
  return problem.includes('clock jumped');
}

/** Ranks outages by length. Among reports of one pause, that of a server which saw the clock jump comes first. */
function rank({ lengthMs, problem }: PastOutage): number {
  return lengthMs + (namesClockJump(problem) ? LENGTH_TOLERANCE_MS : 0);
}

function overlap(one: PastOutage, other: PastOutage): boolean {
  return one.agoMs <= other.agoMs + other.lengthMs && other.agoMs <= one.agoMs + one.lengthMs;
}
