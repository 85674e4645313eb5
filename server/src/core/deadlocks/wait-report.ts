import type { LeaseId, ResourceKey } from '../names.js';
import { arrayOf, isBoolean, isNumber, isString, objectOf, tupleOf } from '../peers/shapes.js';
import { jsonTopic, type Topic } from '../peers/topic.js';
import type { Edges } from './wait-graph.js';

/** A request that waits while its client holds the leases `under`. Identified by the id of its future lease. */
export interface ReportedWait {
  readonly id: LeaseId;
  readonly identity: string;
  readonly client: string;
  readonly under: readonly LeaseId[];
  /** Resources on which every holder blocks the request. */
  readonly blockedByAny: readonly ResourceKey[];
  /** Resources on which only an exclusive holder blocks the request. */
  readonly blockedByWriter: readonly ResourceKey[];
}

/** A lease with nested waiting requests, and one of its resources that has waiters. */
export interface ReportedHold {
  readonly id: LeaseId;
  readonly identity: string;
  readonly client: string;
  readonly resource: ResourceKey;
  readonly isExclusive: boolean;
}

/** One server's part of the wait-for graph. */
export interface GraphPart {
  readonly waits: readonly ReportedWait[];
  readonly holds: readonly ReportedHold[];
}

/** What a server broadcasts so that deadlocks across servers can be found. */
export interface WaitReport extends GraphPart {
  /** Whether the other servers should reply with their reports. */
  readonly asks: boolean;
  /** The latest reports that the sender had received, as each author's timestamp by its server id. */
  readonly after: ReadonlyMap<string, number>;
}

export interface TimedReport {
  readonly report: WaitReport;
  /** By the sender's clock. */
  readonly madeAtMs: number;
  /** The encoded size of a received report. */
  readonly bytes?: number;
}

/** A report as released servers send it. Its field names and the positions in its tuples cannot change. */
interface WireReport {
  readonly waits: readonly WireWait[];
  readonly holds: readonly WireHold[];
  readonly asks: boolean;
  readonly after: readonly (readonly [server: string, madeAtMs: number])[];
}
type WireWait = readonly [LeaseId, string, string, readonly LeaseId[], readonly ResourceKey[], readonly ResourceKey[]];
type WireHold = readonly [LeaseId, string, string, ResourceKey, boolean];

export function encodeWait({ id, identity, client, under, blockedByAny, blockedByWriter }: ReportedWait): WireWait {
  return [id, identity, client, under, blockedByAny, blockedByWriter];
}

function decodeWait([id, identity, client, under, blockedByAny, blockedByWriter]: WireWait): ReportedWait {
  return { id, identity, client, under, blockedByAny, blockedByWriter };
}

export function encodeHold({ id, identity, client, resource, isExclusive }: ReportedHold): WireHold {
  return [id, identity, client, resource, isExclusive];
}

function decodeHold([id, identity, client, resource, isExclusive]: WireHold): ReportedHold {
  return { id, identity, client, resource, isExclusive };
}

function encodeReport({ waits, holds, asks, after }: WaitReport): WireReport {
  return { waits: waits.map(encodeWait), holds: holds.map(encodeHold), asks, after: [...after] };
}

function decodeReport({ waits, holds, asks, after }: WireReport): WaitReport {
  return { waits: waits.map(decodeWait), holds: holds.map(decodeHold), asks, after: new Map(after) };
}

const areKeys = arrayOf<ResourceKey>(isString);
const isReport = objectOf<WireReport>({
  waits: arrayOf(tupleOf<WireWait>(isString, isString, isString, arrayOf<LeaseId>(isString), areKeys, areKeys)),
  holds: arrayOf(tupleOf<WireHold>(isString, isString, isString, isString, isBoolean)),
  asks: isBoolean,
  after: arrayOf(tupleOf<readonly [string, number]>(isString, isNumber)),
});

/** Released servers use these names, so they cannot change. */
const TOPIC_NAMES: Readonly<Record<Edges, string>> = { declared: 'declared waits', inferred: 'guessed waits' };

/** Returns the message type for reports. For compatibility, a report's time is sent as its message id. */
export function reportTopic(edges: Edges): Topic<TimedReport> {
  const topic = jsonTopic(TOPIC_NAMES[edges], isReport);
  return {
    encode: ({ report, madeAtMs }, server) => topic.encode(encodeReport(report), server, madeAtMs),
    decoder() {
      const decode = topic.decoder();
      return (text) => {
        const whole = decode(text);
        if (whole === undefined) return undefined;
        return { ...whole, message: { report: decodeReport(whole.message), madeAtMs: whole.id, bytes: whole.bytes } };
      };
    },
  };
}
