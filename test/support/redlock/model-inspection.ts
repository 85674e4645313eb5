import type {
  ReadEntry,
  ReadVote,
  ScanEntry,
  ScanVote,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { sharesKeys } from '../../../server/src/store/redlock/coordinator/settings.js';
import { metadataKey, nowUs, type ScriptContext, WRONG_TYPE } from './script-context.js';

const LEASE_VALUE = /^[0-9a-f]+:\d+$/i;

/** Models `read.lua`, without its limit on the size of a reply. */
export function read(ctx: ScriptContext, { key, slots }: ReadEntry): Extract<ReadVote, { kind: 'ok' }> {
  if (slots !== undefined) {
    const taken = ctx.keys.keys().flatMap((each) => {
      const slot = Number.parseInt(each.slice(key.length), 10);
      const isSlot = slot < slots.count && each === key + slot + slots.suffix && ctx.keys.get(each) !== WRONG_TYPE;
      return isSlot ? read(ctx, { key: each }).leases.map((lease) => ({ ...lease, slot })) : [];
    });
    return { kind: 'ok', leases: taken.sort((one, other) => one.slot - other.slot) };
  }
  const current = ctx.keys.get(key);
  if (current === undefined) return { kind: 'ok', leases: [] };
  const metadataOf = (value: string): string => ctx.keys.get(metadataKey(key, value)) ?? '';
  if (current.startsWith('~') && !sharesKeys(ctx.settings)) {
    const readers = [...current.matchAll(/(\S+) (\d+)\n/g)].map(([, value = '', expiry]) => {
      const expiresInMs = Math.ceil((Number(expiry) - nowUs(ctx)) / 1_000);
      return { value: `~${value}`, expiresInMs, metadata: metadataOf(value) };
    });
    return { kind: 'ok', leases: readers.filter(({ expiresInMs }) => expiresInMs > 0) };
  }
  const expiresInMs = ctx.keys.expiresInMs(key);
  if (!LEASE_VALUE.test(current)) return { kind: 'ok', leases: [{ value: '', expiresInMs, metadata: '' }] };
  return { kind: 'ok', leases: [{ value: current, expiresInMs, metadata: metadataOf(current) }] };
}

/** Models `scan.lua`, in a single step. */
export function scan(ctx: ScriptContext, { key: prefix }: ScanEntry): ScanVote {
  const isLock = (key: string): boolean =>
    !key.includes('\u0000') && (!sharesKeys(ctx.settings) || LEASE_VALUE.test(ctx.keys.get(key) ?? ''));
  return { kind: 'ok', cursor: '0', keys: ctx.keys.keys().filter((key) => key.startsWith(prefix) && isLock(key)) };
}
