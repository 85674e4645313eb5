import {
  type Hash,
  keyParts,
  type LeaseId,
  type ResourceKey,
  resourceKey,
  resourceOfShared,
  type SessionId,
  tokenOfShared,
} from '../../core/names.js';
import type {
  HolderQuery,
  HolderRecord,
  HoldersAnswer,
  LeaseInspection,
  UnknownHolders,
} from '../../core/ports/index.js';
import { storedSlot } from '../../core/ports/inspection.js';
import { readHolderText } from '../../core/storage/holder-text.js';
import { CallQueue } from './call-queue.js';
import { connectionError } from './connection/connection-error.js';
import { resourceColumns } from './operations/claimed-resources.js';
import { type Row, type SqlCall, statementOf } from './sql-call.js';

/** The hash of a row in `leases` that stands for the readers in `shares`. */
const READERS = `'00000000-0000-0000-0000-000000000000'`;

/** Joins the row `l` of `leases` with its holders `h`: the row itself, or its readers. */
const HOLDERS = `cross join lateral (
    select false as shared, l.token, l.hash, l.expires_at, l.client_name, l.lease_id, l.session_id, l.ttl_ms, l.granted_at
      where l.hash is distinct from ${READERS}
    union all
    select true, s.token, s.hash, s.expires_at, s.client_name, s.lease_id, s.session_id, s.ttl_ms, s.granted_at
      from holdfast.shares s
      where l.hash = ${READERS} and s.namespace = l.namespace and s.name = l.name and (s.expires_at > now()) is true
  ) h`;

const COLUMNS = `l.namespace, l.name, h.shared, h.token, replace(h.hash::text, '-', ''),
  extract(epoch from h.expires_at - now()) * 1000, h.client_name, h.lease_id, h.session_id, h.ttl_ms,
  extract(epoch from h.granted_at) * 1000`;

/**
 * Reads the holders of a batch of names. A name that ends in byte 1 is a semaphore, and selects the rows of all its
 * slots (permits): their names append digits, which sort between '0' and ':'.
 */
const READ = `select k.entry, ${COLUMNS}
  from unnest($1::text[], $2::text[]) with ordinality k(namespace, name, entry)
  cross join lateral (
    select * from holdfast.leases l
    where l.namespace = k.namespace and l.expires_at > now()
      and l.name >= k.name || case when right(k.name, 1) = chr(1) then '0' else '' end
      and l.name <= k.name || case when right(k.name, 1) = chr(1) then ':' else '' end
    order by l.name
  ) l ${HOLDERS}
  order by k.entry, l.name, h.token`;

/**
 * Planning `READ` costs several times as much as running it, and a server needs it whenever it extends a unary
 * (sessionless) lock that another server granted. The plan is therefore kept, and must use the indexes even if the
 * tables are empty when it is made.
 */
const READ_STATEMENT = statementOf('holders', () => READ);
const KEEP_PLAN: SqlCall = {
  text: `select set_config('plan_cache_mode', 'force_generic_plan', true), set_config('enable_seqscan', 'off', true),
    set_config('jit', 'off', true)`,
  values: [],
};

/**
 * Lists up to $6 holders after namespace $3, name $4 and reader token $5. `strpos` skips the internal locks that record
 * who owns a semaphore's permit, whose names contain byte 1 and a space.
 */
const LIST = `select ${COLUMNS} from holdfast.leases l ${HOLDERS}
  where l.expires_at > now() and ($1 = '' or l.namespace = $1) and l.name like $2 and strpos(l.name, chr(1) || ' ') = 0
    and (l.namespace, l.name) >= ($3, $4)
    and ((l.namespace, l.name) <> ($3, $4) or (h.shared and h.token > $5::numeric))
  order by l.namespace, l.name, h.token limit $6`;

const KEYS_PER_CALL = 256;

/** Reads holders from the lease tables without taking locks. Concurrent reads share a statement. */
export class PostgresInspection implements LeaseInspection {
  /** The reads that extensions and releases wait for. */
  readonly urgentReads: CallQueue<ResourceKey>;
  readonly reads: CallQueue<ResourceKey>;

  constructor(
    private readonly ask: (call: SqlCall) => Promise<readonly Row[]>,
    pump: () => void,
  ) {
    const call = (keys: readonly ResourceKey[]): SqlCall => ({
      ...READ_STATEMENT,
      before: KEEP_PLAN,
      values: resourceColumns(keys),
    });
    this.urgentReads = new CallQueue({ call, maxBatch: KEYS_PER_CALL, isSerial: true, pump });
    this.reads = new CallQueue({ call, maxBatch: KEYS_PER_CALL, isSerial: true, pump });
  }

  async holders(resources: readonly ResourceKey[], isUrgent = false): Promise<readonly HoldersAnswer[]> {
    try {
      const found = await (isUrgent ? this.urgentReads : this.reads).askAll(resources);
      return found.map((rows) => ({ kind: 'known', holders: rows.map(([, ...row]) => toRecord(row)) }));
    } catch (error) {
      return resources.map(() => unknownHolders(error));
    }
  }

  async list({ namespace, namePrefix, after = resourceKey('', ''), limit }: HolderQuery): Promise<HoldersAnswer> {
    try {
      // The previous page may have ended at a reader, whose key combines the resource with the reader's token.
      const shared = resourceOfShared(after);
      const from = keyParts(shared ?? after);
      const token = shared === undefined ? 0n : tokenOfShared(after);
      const pattern = `${namePrefix.replace(/[\\%_]/g, '\\$&')}%`;
      const values = [namespace, pattern, from.namespace, from.name, String(token), String(limit)];
      return { kind: 'known', holders: (await this.ask({ text: LIST, values })).map(toRecord) };
    } catch (error) {
      return unknownHolders(error);
    }
  }
}

function unknownHolders(error: unknown): UnknownHolders {
  return { kind: 'unknown', message: connectionError(error).message };
}

function toRecord(row: Row): HolderRecord {
  const [namespace, name, shared, token, hash, remainingMs, holder, leaseId, sessionId, ttlMs, grantedAt] = row;
  const resource = resourceKey(namespace ?? '', name ?? '');
  return {
    resource,
    mode: shared === 't' ? 'shared' : 'exclusive',
    slot: storedSlot(resource),
    token: BigInt(token ?? 0),
    hashes: hash == null ? [] : [hash as Hash],
    remainingMs: Number(remainingMs),
    details:
      holder == null
        ? undefined
        : {
            ...readHolderText(holder),
            leaseId: (leaseId ?? undefined) as LeaseId | undefined,
            sessionId: (sessionId ?? undefined) as SessionId | undefined,
            ttlMs: Number(ttlMs),
            grantedAtWallMs: Number(grantedAt),
          },
  };
}
