import {
  type MembershipStamp,
  type NodeTag,
  recordKeyOf,
  tagEnd,
  tagOf,
  tagsOf,
  termOf,
} from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type { PollResult } from '../../../server/src/store/redlock/coordinator/nodes/control-command.js';
import type {
  ControlCommand,
  ControlOutcome,
  ControlReply,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import {
  configurationText,
  readRecord,
  recordText,
} from '../../../server/src/store/redlock/node/scripts/control-scripts.js';
import { copyStateOf, runCopyStep } from './model-copy.js';
import { BALLOT_PREFIX, BOOKKEEPING, nowUs, type ScriptContext, stampOf, status } from './script-context.js';

export const EXAMPLES = 3;
const REACHABILITY_TTL_MS = 5_000;

/** Runs one control command atomically. The reply has the node's status after the command. */
export function runControlCommand(ctx: ScriptContext, command: ControlCommand): ControlReply {
  if (command.kind === 'copy' && 'copier' in command.input && ctx.outOfMemory)
    return { kind: 'fault', fault: { kind: 'out_of_memory', message: 'is out of memory' } };
  const outcome = outcomeOf(ctx, command);
  return { kind: 'done', status: status(ctx), outcome };
}

function outcomeOf(ctx: ScriptContext, command: ControlCommand): ControlOutcome {
  switch (command.kind) {
    case 'pulse':
      return { kind: 'pulse' };
    case 'poll':
      return poll(ctx, command);
    case 'retag':
      bear(ctx, '', command.tag);
      for (const name of ['record', 'proposal', 'reachability', 'admission', 'mark'] as const)
        ctx.keys.delete(BOOKKEEPING[name]);
      return { kind: 'retag' };
    case 'prepare':
      return prepare(ctx, command);
    case 'accept':
      return { kind: 'accept', accepted: accept(ctx, command) };
    case 'install':
      install(ctx, command);
      return { kind: 'install' };
    case 'copy':
      return {
        kind: 'copy',
        ...(takesPart(ctx, command.stamp) ? runCopyStep(ctx, command.input) : { refusal: 'stamp' }),
      };
    case 'census':
      return { kind: 'census', found: census(ctx) };
    case 'reset':
      return { kind: 'reset', forgottenKeys: reset(ctx) };
  }
}

/** Returns the stored tag if it belongs to this process. */
function currentTag(ctx: ScriptContext): NodeTag | undefined {
  const tag = tagOf(stampOf(ctx));
  return tag?.endsWith(tagEnd(ctx.identity)) ? tag : undefined;
}

function bear({ clockUs, keys, settings }: ScriptContext, record: string, tag: NodeTag): void {
  keys.set(BOOKKEEPING.stamp, `${record} ${tag}`, settings.stampTtlMs);
  keys.set(BOOKKEEPING.memory, `${clockUs} ${record} ${tag}`);
}

/** Returns the stamp if it expired only because no server polled the node. */
function expiredStamp(ctx: ScriptContext): string | undefined {
  const [, vouchedUs, stamp] = /^(\d+) (.*)$/s.exec(ctx.keys.get(BOOKKEEPING.memory) ?? '') ?? [];
  if (stampOf(ctx) !== '' || stamp === undefined) return undefined;
  return ctx.clockUs >= Number(vouchedUs) + ctx.settings.stampTtlMs * 1_000 ? stamp : undefined;
}

const NOTHING_FOUND: PollResult = {
  kind: 'poll',
  record: undefined,
  longestLeaseMs: 0,
  greatestTtlMs: 0,
  hasV1Servers: false,
  seenByOthers: [],
  otherDatabase: undefined,
  keyTemplate: '',
  masksLeftMs: 0,
};

const promotionOf = (tag: NodeTag): string => tag.split('/')[1] ?? '';

function poll(ctx: ScriptContext, command: Extract<ControlCommand, { kind: 'poll' }>): PollResult {
  const { keys } = ctx;
  const lapsed = expiredStamp(ctx);
  if (lapsed !== undefined && command.skipIfExpired === true) return NOTHING_FOUND;
  if (lapsed !== undefined) keys.set(BOOKKEEPING.stamp, lapsed);
  const hasV1Servers = keys.has(BOOKKEEPING.admission);
  let there = currentTag(ctx);
  const promotion = promotionOf(command.tag);
  if (there !== undefined && promotion !== '' && promotionOf(there) !== promotion) there = undefined;
  const stored = there && readRecord(keys.get(BOOKKEEPING.record) ?? '');
  const isOwnGroup = command.sentinels !== undefined && (!stored || stored.terms.sentinels === command.sentinels);
  const tenure = isOwnGroup ? renewTenure(ctx, command, there) : undefined;
  if (there === undefined || (tenure !== undefined && tenure.tag !== there)) {
    there = command.tag;
    for (const name of ['record', 'proposal', 'reachability'] as const) keys.delete(BOOKKEEPING[name]);
    if (!hasV1Servers) keys.delete(BOOKKEEPING.greatestTtlMs);
  }
  const record = keys.get(BOOKKEEPING.record);
  bear(ctx, record === undefined ? '' : recordKeyOf(stampOf(ctx)), there);
  let greatestTtlMs = Number(keys.get(BOOKKEEPING.greatestTtlMs) ?? 0);
  if (record === undefined && command.maxTtlMs > greatestTtlMs) {
    greatestTtlMs = command.maxTtlMs;
    keys.set(BOOKKEEPING.greatestTtlMs, String(greatestTtlMs));
  }
  if (isOwnGroup || command.sentinels === undefined) {
    greatestTtlMs = Math.max(isOwnGroup ? 0 : greatestTtlMs, recordTtl(ctx, command.maxTtlMs, record !== undefined));
  }
  return {
    kind: 'poll',
    record: readRecord(record ?? ''),
    longestLeaseMs: Math.max(0, Math.ceil((latestExpiryUs(ctx) - nowUs(ctx)) / 1_000)),
    greatestTtlMs,
    hasV1Servers,
    seenByOthers: reachabilityOfOthers(ctx, command),
    otherDatabase: undefined,
    keyTemplate: tenure?.keyTemplate ?? '',
    masksLeftMs: Math.max(0, Math.ceil(((copyStateOf(ctx).masksUntilUs ?? 0) - ctx.clockUs) / 1_000)),
  };
}

interface StoredTenure {
  readonly tag: NodeTag;
  readonly atUs: number;
  readonly keyTemplate: string;
}

/** Records the confirmation of a group's primary, under a new tag if the term has changed or there was a break. */
function renewTenure(
  { clockUs, keys }: ScriptContext,
  command: Extract<ControlCommand, { kind: 'poll' }>,
  tag: NodeTag | undefined,
): StoredTenure {
  const { confirmedUs = 0, confirmedWithinMs = Infinity, keyTemplate = '' } = command;
  const stored: StoredTenure = JSON.parse(keys.get(BOOKKEEPING.tenure) ?? '{}');
  const renewedUs = Number.parseInt(keys.get(BOOKKEEPING.memory) ?? '0', 10);
  const last = stored.tag === tag ? stored : { atUs: renewedUs, keyTemplate: '' };
  const isKept =
    tag !== undefined && termOf(tag) === termOf(command.tag) && clockUs - last.atUs <= confirmedWithinMs * 1_000;
  const tenure = isKept
    ? { tag, atUs: Math.min(clockUs, Math.max(last.atUs, confirmedUs)), keyTemplate: last.keyTemplate || keyTemplate }
    : { tag: command.tag, atUs: clockUs, keyTemplate };
  keys.set(BOOKKEEPING.tenure, JSON.stringify(tenure));
  return tenure;
}

/** Records a server's maximum TTL, and returns the greatest one that the node has not forgotten. */
function recordTtl({ clockUs, keys, settings }: ScriptContext, maxTtlMs: number, mayForget: boolean): number {
  const polls: Record<string, number> = {
    ...JSON.parse(keys.get(BOOKKEEPING.serverTtls) ?? '{}'),
    [maxTtlMs]: clockUs,
  };
  const kept = Object.entries(polls).filter(
    ([ttlMs, polledUs]) => !mayForget || (clockUs - polledUs) / 1_000 <= 2 * Number(ttlMs) + settings.stampTtlMs,
  );
  keys.set(BOOKKEEPING.serverTtls, JSON.stringify(Object.fromEntries(kept)));
  return Math.max(...kept.map(([ttlMs]) => Number(ttlMs)));
}

/** Returns the latest expiry of any accepted lease. */
function latestExpiryUs({ keys }: ScriptContext): number {
  return Number(keys.get(BOOKKEEPING.latestExpiry) ?? 0);
}

function reachabilityOfOthers(
  ctx: ScriptContext,
  { sees, server }: Extract<ControlCommand, { kind: 'poll' }>,
): readonly string[] {
  const reachability = JSON.parse(ctx.keys.get(BOOKKEEPING.reachability) ?? '[]') as {
    id: string;
    who: string;
    atUs: number;
  }[];
  const others = reachability.filter(({ atUs, who }) => {
    const ageUs = ctx.clockUs - atUs;
    return who !== server && ageUs >= 0 && ageUs <= REACHABILITY_TTL_MS * 1_000;
  });
  const mine = sees.map((id) => ({ id, who: server, atUs: ctx.clockUs }));
  if (others.length + mine.length === 0) ctx.keys.delete(BOOKKEEPING.reachability);
  else ctx.keys.set(BOOKKEEPING.reachability, JSON.stringify([...others, ...mine]), REACHABILITY_TTL_MS);
  return others.map(({ id }) => id);
}

/** The Paxos acceptor state for the next record. */
interface AcceptorState {
  readonly promised: number;
  readonly number?: number;
  readonly record?: string;
}

function acceptorStateOf(ctx: ScriptContext): AcceptorState {
  return JSON.parse(ctx.keys.get(BOOKKEEPING.proposal) ?? '{"promised":0}') as AcceptorState;
}

function takesPart(ctx: ScriptContext, stamp: MembershipStamp): boolean {
  return stampOf(ctx) === stamp && currentTag(ctx) !== undefined;
}

function prepare(ctx: ScriptContext, command: Extract<ControlCommand, { kind: 'prepare' }>): ControlOutcome {
  if (!takesPart(ctx, command.stamp)) return { kind: 'prepare', promised: false, above: undefined };
  const proposal = acceptorStateOf(ctx);
  if (command.number <= proposal.promised) return { kind: 'prepare', promised: false, above: proposal.promised };
  ctx.keys.set(BOOKKEEPING.proposal, JSON.stringify({ ...proposal, promised: command.number }));
  const record = readRecord(proposal.record ?? '');
  const accepted =
    proposal.number === undefined || record === undefined ? undefined : { number: proposal.number, record };
  return { kind: 'prepare', promised: true, accepted };
}

function accept(ctx: ScriptContext, command: Extract<ControlCommand, { kind: 'accept' }>): boolean {
  const { stamp, number } = command;
  if (!takesPart(ctx, stamp) || number < acceptorStateOf(ctx).promised) return false;
  ctx.keys.set(BOOKKEEPING.proposal, JSON.stringify({ promised: number, number, record: recordText(command.record) }));
  return true;
}

function install(ctx: ScriptContext, { record, earlier }: Extract<ControlCommand, { kind: 'install' }>): void {
  const tag = currentTag(ctx);
  const there = readRecord(ctx.keys.get(BOOKKEEPING.record) ?? '');
  const isNewer =
    there === undefined ||
    record.foundedUs > there.foundedUs ||
    (record.foundedUs === there.foundedUs && record.generation > there.generation);
  if (tag === undefined || !tagsOf(record).includes(tag) || !isNewer) return;
  ctx.keys.set(BOOKKEEPING.record, recordText(record));
  bear(ctx, record.key, tag);
  ctx.keys.set(BOOKKEEPING.configuration, configurationText(earlier));
  ctx.keys.delete(BOOKKEEPING.proposal);
}

/** Returns evidence of an earlier cluster. Keys written by polls, and the caller's own configuration, do not count. */
function existingClusterData(ctx: ScriptContext): string | undefined {
  const configuration = ctx.keys.get(BOOKKEEPING.configuration);
  const isMine = configuration === undefined || configuration === configurationText(ctx.settings.configuration);
  if (!isMine) return BOOKKEEPING.configuration;
  return [BOOKKEEPING.record, BOOKKEEPING.admission, BOOKKEEPING.highestUs].find((key) => ctx.keys.has(key));
}

function census(ctx: ScriptContext): readonly string[] {
  const own = new Set<string>(Object.values(BOOKKEEPING));
  const trace = existingClusterData(ctx);
  const ofLocks = ctx.keys.keys().filter((key) => !own.has(key));
  return [...(trace === undefined ? [] : [trace]), ...ofLocks]
    .slice(0, EXAMPLES)
    .map((key) => key.replace('\u0000', ''));
}

function reset(ctx: ScriptContext): number {
  const { stamp, memory, record, proposal, latestExpiry, highestUs, admission, mark } = BOOKKEEPING;
  const bookkeeping: readonly string[] = [stamp, memory, record, proposal, latestExpiry, highestUs, admission, mark];
  const forgotten = ctx.keys.keys().filter((key) => key.startsWith(BALLOT_PREFIX) || bookkeeping.includes(key));
  for (const key of forgotten) ctx.keys.delete(key);
  return forgotten.length;
}
