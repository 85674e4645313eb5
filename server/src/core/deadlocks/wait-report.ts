import type { LeaseId, ResourceKey } from '../names.js';
import { parsedMessage } from '../server-messages.js';

/** A request that waits under leases. It goes by the id that its lease would have. */
export type ReportedWait = readonly [
  id: LeaseId,
  identity: string,
  client: string,
  under: readonly LeaseId[],
  /** Every holder of these is in its way. */
  alone: readonly ResourceKey[],
  /** Only an exclusive holder of these is. */
  besideReaders: readonly ResourceKey[],
];

/** A lease under which somebody waits, with one of its resources for which somebody waits. */
export type ReportedHold = readonly [
  id: LeaseId,
  identity: string,
  client: string,
  resource: ResourceKey,
  isExclusive: boolean,
];

/** One server's part of the wait-for graph, as it was at one moment. */
export interface WaitReport {
  readonly waits: readonly ReportedWait[];
  readonly holds: readonly ReportedHold[];
  /** The other servers are to answer with theirs. */
  readonly asks: boolean;
  /** The latest reports that its server had heard before, each by the clock of the server that made it. */
  readonly after: readonly (readonly [server: string, madeAtMs: number])[];
}

/** In ASCII, so that it can be cut anywhere. */
export function reportText(report: WaitReport): string {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(report).replace(/[\u0080-\uffff]/g, escaped);
}

/** `undefined` for what this server does not understand. */
export function readReport(text: string): WaitReport | undefined {
  const report = parsedMessage(text) as WaitReport | null | undefined;
  const isReport = report && areWaits(report.waits) && areHolds(report.holds) && areMoments(report.after);
  return isReport ? report : undefined;
}

type Check = (value: unknown) => boolean;

const isText: Check = (value) => typeof value === 'string';
const areTexts: Check = (value) => Array.isArray(value) && value.every(isText);
const areWaits = rowsOf(isText, isText, isText, areTexts, areTexts, areTexts);
const areHolds = rowsOf(isText, isText, isText, isText, (value) => typeof value === 'boolean');
const areMoments = rowsOf(isText, Number.isFinite);

function rowsOf(...columns: readonly Check[]): Check {
  const isRow: Check = (row) => Array.isArray(row) && columns.every((check, index) => check(row[index]));
  return (rows) => Array.isArray(rows) && rows.every(isRow);
}
