import { tokenOf } from '../../../server/src/store/redlock/coordinator/copy/masks.js';
import { tagOf } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type {
  CopiedLease,
  CopyResult,
  CopyStep,
  TargetLock,
} from '../../../server/src/store/redlock/coordinator/nodes/copy-steps.js';
import { RETIRED_PREFIX, raiseExpiryBound, SPARE } from './model-operations.js';
import { isMask, isShared, maskOf, sharersIn, storeReaders } from './model-readers.js';
import {
  BALLOT_PREFIX,
  BOOKKEEPING,
  ballotOf,
  metadataKey,
  nowUs,
  type ScriptContext,
  setBallot,
  stampOf,
} from './script-context.js';

const TURN_US = 2_000_000;
const OWN_VALUES_MS = 4_000;
const LEASE_VALUE = /^[0-9a-f]{32}:\d+$/;

type Result = Omit<CopyResult, 'kind'>;
type Step<S> = Extract<CopyStep, { step: S }>;

/** What a node knows about the copies to its current tag. */
interface CopyState {
  readonly quarantine?: string;
  readonly copier?: string;
  readonly renewedUs?: number;
  readonly floorUs?: number;
  readonly masksUntilUs?: number;
  readonly expiryUs?: number;
}

export function copyStateOf(ctx: ScriptContext): CopyState {
  return JSON.parse(ctx.keys.get(BOOKKEEPING.copy) ?? '{}')[tagOf(stampOf(ctx)) ?? ''] ?? {};
}

/** Models `copy.lua` after its check of the stamp, with one page of keys and without its limits on sizes. */
export function runCopyStep(ctx: ScriptContext, input: CopyStep): Result {
  if ('copier' in input && input.step !== 'begin' && currentCopier(ctx) !== input.copier) return { refusal: 'turn' };
  switch (input.step) {
    case 'begin':
      return begin(ctx, input);
    case 'note':
      renewTurn(ctx, {});
      noteOwn(
        ctx,
        input.keys.flatMap((key) => leasesOf(ctx, key)),
      );
      return read(ctx, input);
    case 'survey':
      return ctx.hasNeighbour ? { refusal: 'neighbour' } : { cursor: '0' };
    case 'scan':
      return scan(ctx, input);
    case 'read':
      return read(ctx, input);
    case 'write':
      return write(ctx, input);
  }
}

function renewTurn(ctx: ScriptContext, changes: CopyState): void {
  const state = { ...copyStateOf(ctx), ...changes, renewedUs: ctx.clockUs };
  ctx.keys.set(BOOKKEEPING.copy, JSON.stringify({ [tagOf(stampOf(ctx)) ?? '']: state }));
}

function currentCopier(ctx: ScriptContext): string | undefined {
  const { copier, renewedUs = 0 } = copyStateOf(ctx);
  return Math.abs(ctx.clockUs - renewedUs) < TURN_US ? copier : undefined;
}

function ownValues({ keys }: ScriptContext): readonly string[] {
  return keys.get(BOOKKEEPING.ownValues)?.split(' ') ?? [];
}

function noteOwn(ctx: ScriptContext, leases: readonly CopiedLease[]): void {
  const values = [...ownValues(ctx), ...leases.map(({ value }) => value)];
  if (values.length > 0) ctx.keys.set(BOOKKEEPING.ownValues, values.join(' '), OWN_VALUES_MS);
}

function begin(ctx: ScriptContext, { copier, maxTtlMs, quarantine }: Step<'begin'>): Result {
  if ((copyStateOf(ctx).quarantine ?? quarantine) !== quarantine) return { refusal: 'claimed' };
  if ((currentCopier(ctx) ?? copier).split(' ')[0] !== copier.split(' ')[0]) return { refusal: 'turn' };
  const ttls = JSON.parse(ctx.keys.get(BOOKKEEPING.serverTtls) ?? '{}');
  ctx.keys.set(BOOKKEEPING.serverTtls, JSON.stringify({ ...ttls, [maxTtlMs]: ctx.clockUs }));
  renewTurn(ctx, { copier, quarantine });
  return {};
}

function scan(ctx: ScriptContext, { oldestUs }: Step<'scan'>): Result {
  const all = ctx.keys.keys();
  const withBallot = all.flatMap((key) => (key.startsWith(BALLOT_PREFIX) ? key.slice(BALLOT_PREFIX.length) : []));
  const recent = withBallot.filter((key) => (ballotOf(ctx, key) ?? 0) > oldestUs);
  const keys = [...all.filter((key) => !key.includes('\0')), ...recent];
  const retired = all
    .filter((key) => key.startsWith(RETIRED_PREFIX))
    .map((key) => ({ key, leftMs: Math.max(1, ctx.keys.expiresInMs(key)) }));
  return { cursor: '0', ...(keys.length > 0 && { keys }), ...(retired.length > 0 && { retired }) };
}

function read(ctx: ScriptContext, { keys }: Step<'read' | 'note'>): Result {
  const { floorUs = Infinity, quarantine = '' } = copyStateOf(ctx);
  const isOwn = ctx.keys.get(BOOKKEEPING.record)?.split(' ')[0] === quarantine.split(' ')[0];
  const isValid = isOwn && nowUs(ctx) < floorUs + (ctx.settings.ballotMs * 1_000) / 2;
  const floor = String(Math.min(isValid ? floorUs : Infinity, nowUs(ctx) - ctx.settings.windowMs * 1_000));
  const locks = keys.map((key) => {
    const leases = leasesOf(ctx, key);
    return { ballot: (ballotOf(ctx, key) || 0).toFixed(), floor, ...(leases.length > 0 && { leases }) };
  });
  return { locks };
}

function leasesOf(ctx: ScriptContext, key: string): readonly CopiedLease[] {
  const [text = '', keyMs, now] = [ctx.keys.get(key), ctx.keys.expiresInMs(key), nowUs(ctx)];
  const boundUs = Number(ctx.keys.get(BOOKKEEPING.latestExpiry) ?? 0);
  const exclusive = { value: text, endsUs: keyMs === -1 ? Infinity : now + keyMs * 1_000 };
  return (isShared(text) ? sharersIn(text, now) : [exclusive])
    .filter(({ value }) => LEASE_VALUE.test(value))
    .map(({ endsUs, value }) => ({
      value,
      leftMs: Math.max(1, Math.ceil((Math.min(endsUs, boundUs) - now) / 1_000)),
      isShared: isShared(text),
      metadata: ctx.keys.get(metadataKey(key, value)),
    }));
}

function write(ctx: ScriptContext, { floorUs, isRecheck, locks = [], retired = [] }: Step<'write'>): Result {
  for (const { ballot, key } of locks) {
    if (ballot > nowUs(ctx) + ctx.settings.windowMs * 1_000) return { refusal: 'ballot' };
    if (leasesOf(ctx, key).some(({ value }) => !ownValues(ctx).includes(value))) return { refusal: 'neighbour' };
  }
  for (const { key, leftMs } of retired) if (!ctx.keys.has(key)) ctx.keys.set(key, '1', leftMs);
  const leases = locks.flatMap((lock) => writeLock(ctx, isRecheck ? withoutDepartedReaders(ctx, lock) : lock));
  if (floorUs === undefined) noteOwn(ctx, leases);
  else ctx.keys.delete(BOOKKEEPING.ownValues);
  const maskEnds = leases.flatMap(({ leftMs, value }) => (isMask(value) ? ctx.clockUs + leftMs * 1_000 : []));
  const masksUntilUs = Math.max(copyStateOf(ctx).masksUntilUs ?? 0, ...maskEnds);
  renewTurn(ctx, { masksUntilUs, ...(floorUs !== undefined && { floorUs }) });
  updateExpiryBound(ctx, Math.max(0, ...leases.map(({ leftMs }) => leftMs)), floorUs !== undefined);
  return {};
}

function updateExpiryBound(ctx: ScriptContext, longestMs: number, isComplete: boolean): void {
  if (longestMs > 0) raiseExpiryBound(ctx, longestMs);
  const expiryUs = Math.max(copyStateOf(ctx).expiryUs ?? 0, nowUs(ctx) + Math.floor(longestMs * 1_000 * SPARE));
  renewTurn(ctx, { expiryUs });
  if (isComplete && expiryUs < Number(ctx.keys.get(BOOKKEEPING.latestExpiry)))
    ctx.keys.set(BOOKKEEPING.latestExpiry, String(expiryUs));
}

function withoutDepartedReaders(ctx: ScriptContext, lock: TargetLock): TargetLock {
  const stored = leasesOf(ctx, lock.key);
  const remains = (lease: CopiedLease): boolean =>
    !lease.isShared || stored.some((each) => !each.isShared || tokenOf(each) === tokenOf(lease));
  return { ...lock, leases: lock.leases.filter(remains) };
}

/** Returns what was written, which is a mask if a release has overtaken the copy. */
function writeLock(ctx: ScriptContext, { ballot, key, leases: given }: TargetLock): readonly CopiedLease[] {
  const leases = given.map((lease) => {
    const isReleased = !lease.isShared && lease.value.endsWith(`:${(ballotOf(ctx, key) ?? 0) - 1}`);
    return isReleased ? { ...lease, value: maskOf(lease.value), metadata: undefined } : lease;
  });
  if (ballot > (ballotOf(ctx, key) || 0)) setBallot(ctx, key, ballot);
  for (const { leftMs, metadata, value } of leases)
    if (metadata) ctx.keys.set(metadataKey(key, value), metadata, leftMs);
  const [first] = leases;
  const readers = leases.map(({ leftMs, value }) => ({ value, endsUs: nowUs(ctx) + leftMs * 1_000 }));
  if (first?.isShared) storeReaders(ctx, key, readers);
  else if (first !== undefined) ctx.keys.set(key, first.value, first.leftMs);
  else if (isShared(ctx.keys.get(key)) || leasesOf(ctx, key).length > 0) ctx.keys.delete(key);
  return leases;
}
