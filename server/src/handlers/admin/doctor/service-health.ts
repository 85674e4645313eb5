import {
  DiagnoseRequest,
  DiagnoseResponse,
  ListServersRequest,
  type ListServersResponse,
  ServerInfo,
  ServerInfo_State,
  Symptom_Severity,
  type Symptom as WireSymptom,
} from '@holdfast/protocol';
import type { Cause, Symptom } from '../../../core/diagnostics/symptom.js';
import { arrayOf, isString } from '../../../core/peers/shapes.js';
import type { Clock } from '../../../core/ports/index.js';
import type { ServerCoreApi } from '../../../core/session-api.js';
import type { Authorizer } from '../../authorizer.js';
import { uint64 } from '../../wire-integers.js';
import { jsonCodec } from '../json-codec.js';
import { type LossListings, repeatedLosses } from '../listings/loss-listing.js';
import type { SessionListings } from '../listings/session-listing.js';
import { type Gather, OLDEST_REPLICA, type ReplicaIdentity, type Replicas } from '../replicas.js';
import { longHeldSymptoms, maxHoldSymptoms } from './hold-symptoms.js';
import { namesClockJump, PastOutages } from './past-outages.js';
import { limitSymptoms, overloadSymptoms, rejectionSymptoms } from './refusal-symptoms.js';
import { RepeatedProblems } from './repeated-problems.js';
import { SettingsComparison } from './settings-comparison.js';
import { similarNamespaces } from './similar-namespaces.js';
import type { TimedOutWaits } from './timed-out-waits.js';

/** A diagnosis opens new connections to the store, so it takes longer than other queries. */
const DIAGNOSIS_TIMEOUT_MS = 7_000;

/** The numbers that each server measures for itself. Some findings with a countdown have no cause to be merged by. */
const MEASUREMENT = /(?<=(?:for another|takes|its clock is|uses) )-?\d+/g;

const NAMES = jsonCodec(arrayOf(isString), []);

const SEVERITIES: Readonly<Record<Symptom['severity'], Symptom_Severity>> = {
  error: Symptom_Severity.SEVERITY_ERROR,
  warning: Symptom_Severity.SEVERITY_WARNING,
  note: Symptom_Severity.SEVERITY_NOTE,
};

const SINGLE_SERVER: Symptom = {
  severity: 'note',
  subject: 'service',
  cause: 'single_server',
  finding: 'only one server is running, so no lease can be granted or extended while it is down',
  remedy: 'run a second server on this store; see holdfast servers',
};

/** Checks this server, its store and its settings. */
export type Diagnose = () => Promise<readonly Symptom[]>;

export interface HealthParts {
  readonly core: Pick<
    ServerCoreApi,
    'admission' | 'listSessions' | 'peers' | 'recent' | 'settings' | 'sizes' | 'unaryClients'
  >;
  /** Returns why this server grants nothing, or `undefined` if it does. */
  readonly outage: () => string | undefined;
  readonly replicas: Replicas;
  readonly authorizer: Pick<Authorizer, 'quotas'>;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly diagnose: Diagnose;
  /** Checks the jobs and idempotency keys that an identity may inspect. All replicas share those, so one does this. */
  readonly diagnoseRecords: (identity: string) => Promise<readonly Symptom[]>;
  /** Returns the current settings that all replicas should share, by flag. */
  readonly serviceSettings: () => Readonly<Record<string, string>>;
  readonly isDraining: () => boolean;
}

/**
 * Answers `ListServers` and `Diagnose` (`holdfast servers` and `holdfast doctor`) by asking every server that shares
 * the store (replica) for its status or its findings (symptoms).
 */
export class ServiceHealth {
  readonly #startedAtMs: number;
  readonly #statuses: Gather<ListServersRequest, ServerInfo>;
  readonly #diagnoses: Gather<DiagnoseRequest, DiagnoseResponse>;
  /** Asks for the clients that take locks by single calls (unary locks), and so have no session. */
  readonly #unaryClients: Gather<ListServersRequest, readonly string[]>;
  readonly #settings: SettingsComparison;
  readonly #repeats: RepeatedProblems;
  readonly #storeOutages: PastOutages;
  readonly #recordsOutages: PastOutages;

  constructor(
    private readonly parts: HealthParts,
    private readonly losses: LossListings,
    private readonly timeouts: TimedOutWaits,
    sessions: SessionListings,
  ) {
    const { clock, core, diagnose, replicas } = parts;
    this.#startedAtMs = clock.nowMs();
    this.#settings = new SettingsComparison(parts.serviceSettings, replicas);
    this.#repeats = new RepeatedProblems(core, replicas);
    this.#storeOutages = new PastOutages('store', core.recent.storeOutages, replicas);
    this.#recordsOutages = new PastOutages('records', core.recent.recordsOutages, replicas);
    // `query` registers this server's reply and returns the function that asks all replicas.
    this.#statuses = replicas.query('status', ListServersRequest, ServerInfo, () => this.#status());
    this.#unaryClients = replicas.query('unary-clients', ListServersRequest, NAMES, () => core.unaryClients());
    this.#diagnoses = replicas.query('diagnose', DiagnoseRequest, DiagnoseResponse, async () => ({
      symptoms: [
        ...overloadSymptoms(core),
        ...limitSymptoms(core, parts.authorizer.quotas),
        ...rejectionSymptoms(core),
        ...longHeldSymptoms(core),
        ...maxHoldSymptoms(core),
        ...(await Promise.all([similarNamespaces(core, sessions), diagnose()])).flat(),
      ].map((symptom) => toWire(symptom, [replicas.self.name])),
    }));
  }

  async listServers(): Promise<ListServersResponse> {
    const { clock, core, replicas } = this.parts;
    const [{ replies, unanswered }, unary] = await Promise.all([this.#statuses({}), this.#unaryClients({})]);
    const silent = replicas
      .others()
      .filter(({ id }) => !replies.some(({ serverId }) => serverId === id))
      .map(({ id, name, version, lastSeenAtMs }) => {
        const detail = `last heard ${Math.round((clock.nowMs() - lastSeenAtMs) / 1_000)} s ago`;
        return ServerInfo.create({ serverId: id, name, version, state: ServerInfo_State.STATE_NO_REPLY, detail });
      });
    const servers = [...replies, ...silent].sort((one, other) => (one.name < other.name ? -1 : 1));
    const unaryClients = new Set(unary.replies.flat()).size;
    return { servers, unansweredServers: unanswered, unaryClients, embeddedStore: !core.peers.isShared };
  }

  async diagnose(identity: string): Promise<DiagnoseResponse> {
    const [ofServers, ofRecords] = await Promise.all([this.#diagnoseServers(), this.parts.diagnoseRecords(identity)]);
    const symptoms = [...ofRecords.map((each) => toWire(each, [])), ...ofServers];
    const rank = ({ preventsGrants, severity }: WireSymptom): number => (preventsGrants ? 0 : severity);
    return { symptoms: symptoms.sort((one, other) => rank(one) - rank(other)), checksRecords: true };
  }

  /** Answers a caller that may inspect only some names. `denial` says which permission it lacks. */
  async diagnoseRecords(identity: string, denial: string): Promise<DiagnoseResponse> {
    const finding = 'only the jobs and idempotency keys that you may inspect were checked';
    const rest: Symptom = { severity: 'warning', subject: 'servers', cause: 'not_permitted', finding, remedy: denial };
    const symptoms = [...(await this.parts.diagnoseRecords(identity)), rest];
    return { symptoms: symptoms.map((each) => toWire(each, [])), checksRecords: true };
  }

  /** Reports each symptom once, naming the affected replicas unless it affects all that replied. */
  async #diagnoseServers(): Promise<readonly WireSymptom[]> {
    // The quick queries find dead replicas, so that the slow one does not wait for them.
    const [, ofStore, ofRecords] = await Promise.all([
      this.#statuses({}),
      this.#storeOutages.list(),
      this.#recordsOutages.list(),
    ]);
    const [{ replies, unanswered }, losses, timeouts, differences, repeats] = await Promise.all([
      this.#diagnoses({}, DIAGNOSIS_TIMEOUT_MS),
      this.losses.list(),
      this.timeouts.symptoms(this.parts.outage() !== undefined, ofStore),
      this.#settings.symptoms(),
      this.#repeats.symptoms(),
    ]);
    // A cause that also shows when the servers are compared is reported only once.
    const ttlsDiffer = differences.some(({ subject }) => subject === '--max-ttl');
    const reported = merge(replies).filter((each) => !(ttlsDiffer && hasCause(each, 'longer_ttl')));
    const isSilenceExplained = reported.some((each) => hasCause(each, 'pooler') || hasCause(each, 'channel_denied'));
    const outages = [...this.#storeOutages.describe(ofStore), ...this.#recordsOutages.describe(ofRecords)];
    const isAlone = this.parts.core.peers.isShared && replies.length === 1 && unanswered.length === 0;
    // Within a severity, what clients suffer now comes first, and what all servers say about their setup comes last.
    return [
      ...outages.map((each) => toWire(each, [...each.servers])),
      ...[...timeouts, ...repeatedLosses(losses), ...repeats].map((each) => toWire(each, [])),
      ...this.parts.replicas.tooOld().map(oldServer),
      ...unanswered.filter((server) => !(isSilenceExplained && server === '*')).map(noReply),
      ...reported.sort((one, other) => other.servers.length - one.servers.length),
      ...differences.map((each) => toWire(each, [])),
      ...(isAlone ? [toWire(SINGLE_SERVER, [])] : []),
    ];
  }

  #status(): ServerInfo {
    const { clock, core, isDraining, outage, replicas } = this.parts;
    const { sessionsAttached, leases } = core.sizes();
    const waiters = core.listSessions('', Infinity).sessions.reduce((sum, session) => sum + session.waiters, 0);
    const problem = outage();
    const state = problem === undefined ? ServerInfo_State.STATE_SERVING : ServerInfo_State.STATE_STORE_UNAVAILABLE;
    return {
      ...replicas.self,
      serverId: core.settings.serverId,
      state: isDraining() ? ServerInfo_State.STATE_DRAINING : state,
      detail: problem ?? '',
      uptimeMs: uint64(clock.nowMs() - this.#startedAtMs),
      sessions: sessionsAttached,
      leases,
      waiters,
    };
  }
}

/** Makes one finding of the servers' reports of a problem. It names those servers, unless all have reported it. */
function merge(replies: readonly DiagnoseResponse[]): readonly WireSymptom[] {
  const problems: [WireSymptom, ...WireSymptom[]][] = [];
  for (const report of replies.flatMap(({ symptoms }) => symptoms)) {
    const known = problems.find((reports) => reports.some((each) => isSameProblem(each, report)));
    if (known === undefined) problems.push([report]);
    else known.push(report);
  }
  return problems.map((reports) => {
    const servers = reports.flatMap((each) => each.servers).sort();
    const witness = reports.find(({ finding }) => namesClockJump(finding));
    const shown = witness ?? reports.find(({ cause }) => cause !== undefined) ?? reports[0];
    return { ...shown, servers: servers.length === replies.length ? [] : servers };
  });
}

/** Findings without a cause need texts that are equal apart from measurements. */
function isSameProblem(one: WireSymptom, other: WireSymptom): boolean {
  if (one.severity !== other.severity || one.subject !== other.subject) return false;
  if (one.finding.replace(MEASUREMENT, '') === other.finding.replace(MEASUREMENT, '')) return true;
  return one.cause !== undefined && one.cause === other.cause && one.remedy === other.remedy;
}

function hasCause(symptom: WireSymptom, cause: Cause): boolean {
  return symptom.cause === cause;
}

function toWire(
  { cause, finding, namespace, preventsGrants, remedy, severity, subject }: Symptom,
  servers: string[],
): WireSymptom {
  return {
    severity: SEVERITIES[severity],
    subject,
    namespace,
    cause,
    finding,
    remedy,
    servers,
    preventsGrants: preventsGrants === true,
  };
}

function oldServer({ name, version }: ReplicaIdentity): WireSymptom {
  return {
    severity: Symptom_Severity.SEVERITY_WARNING,
    subject: `server ${name}`,
    finding: `server too old: it runs ${version}, and only ${OLDEST_REPLICA} and later may run beside this release`,
    remedy: 'stop or upgrade it; see docs/operations/upgrading.md',
    servers: [],
  };
}

/** Reports a replica that did not reply. `*` stands for unknown replicas, if this server receives no messages. */
function noReply(server: string): WireSymptom {
  return {
    severity: Symptom_Severity.SEVERITY_WARNING,
    subject: server === '*' ? 'other servers' : `server ${server}`,
    finding: 'no reply, so not checked',
    remedy: 'check that every server is running and receives messages through the store; see holdfast servers',
    servers: [],
  };
}
