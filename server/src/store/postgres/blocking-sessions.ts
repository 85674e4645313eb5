import { baseKey, keyParts, type ResourceKey } from '../../core/names.js';
import type { StoreBlocker } from '../../core/ports/nodes.js';
import { knownKeyExpression, type LockKeyKind } from './advisory/lock-key.js';
import type { Row, SqlCall } from './sql-call.js';

const MAX_SESSIONS = 5;

/** A database session that holds a lock. A prepared transaction has no `pid`. */
interface Session {
  readonly pid: string | undefined;
  /** Its role, application, state and age, as far as they are visible. */
  readonly facts: string;
  readonly isAdvisory: boolean;
  /** Whether it holds more than the weak table locks that come with locking rows. */
  readonly isStrong: boolean;
}

/**
 * Lists the sessions that hold the name's advisory lock, or a lock on the lease tables. A table lock is ignored if its
 * transaction is young enough to be one of the store's own calls. PostgreSQL hides the state and the start of another
 * role's transaction. The query reads no lease table, since one may be locked.
 */
function findSessions(lockKeys: LockKeyKind | undefined): string {
  return `select k.pid, a.usename, a.application_name, a.state,
      extract(epoch from clock_timestamp() - a.xact_start)::int,
      bool_or(k.locktype = 'advisory'), bool_or(k.mode not in ('RowShareLock', 'RowExclusiveLock'))
    from (values ($1::text, $2::text)) n(namespace, name)
      cross join pg_locks k left join pg_stat_activity a on a.pid = k.pid
    where k.granted and k.database = (select oid from pg_database where datname = current_database()) and (
      k.locktype = 'advisory' and k.objsubid = 1
        and (k.classid::bigint << 32) | k.objid::bigint = ${lockKeys ? knownKeyExpression(lockKeys) : 'null'}
      or k.locktype = 'relation' and k.relation in (to_regclass('holdfast.leases'), to_regclass('holdfast.shares'))
        and k.mode not in ('AccessShareLock', 'ShareUpdateExclusiveLock')
        and coalesce(a.xact_start < clock_timestamp() - interval '1 s', true))
    group by k.pid, a.usename, a.application_name, a.state, a.xact_start order by a.xact_start limit 100`;
}

/** A row names the transaction that has locked it in `xmax`. The range covers the slots of a semaphore. */
const FIND_ROW_LOCKERS = `select k.pid from holdfast.leases l
  join pg_locks k on k.locktype = 'transactionid' and k.transactionid = l.xmax and k.granted
  where l.namespace = $1 and l.name >= $2 and l.name < $2 || chr(2)`;

/** Describes the SQL sessions that keep a name from being granted. */
export async function blockingSessions(
  ask: (call: SqlCall) => Promise<readonly Row[]>,
  resource: ResourceKey,
  lockKeys: LockKeyKind | undefined,
): Promise<readonly StoreBlocker[]> {
  const { namespace, name } = keyParts(baseKey(resource));
  const values = [namespace, name];
  const sessions = (await ask({ text: findSessions(lockKeys), values })).map(sessionOf);
  const blockers = (found: readonly Session[], holds: (session: Session) => string, isCertain = true): StoreBlocker[] =>
    found.slice(0, MAX_SESSIONS).map((session) => ({ description: describe(session, holds(session)), isCertain }));
  // A strong lock explains the blockage by itself. Otherwise, find out which session has locked this name's row.
  const strong = sessions.filter(({ isStrong }) => isStrong);
  if (strong.length > 0 || sessions.length === 0) {
    return blockers(strong, ({ isAdvisory }) =>
      isAdvisory ? 'holds its advisory lock' : 'has locked the table of leases',
    );
  }
  const lockers = new Set((await ask({ text: FIND_ROW_LOCKERS, values })).map(([pid]) => pid ?? undefined));
  const certain = sessions.filter(({ pid }) => lockers.has(pid));
  if (certain.length > 0) return blockers(certain, () => 'has locked its row');
  // `xmax` does not name a transaction that inserted the row, or several that share a lock on it.
  return blockers(sessions, () => 'has locked lease rows, perhaps this one', false);
}

function sessionOf([pid, role, application, state, seconds, advisory, strong]: Row): Session {
  const facts = [
    `role ${JSON.stringify(role)}`,
    application && `application ${JSON.stringify(application)}`,
    state,
    seconds && `open for ${seconds} s`,
  ].filter(Boolean);
  return { pid: pid ?? undefined, facts: facts.join(', '), isAdvisory: advisory === 't', isStrong: strong === 't' };
}

function describe({ pid, facts }: Session, holds: string): string {
  if (pid === undefined) return `a prepared transaction ${holds}; see pg_prepared_xacts`;
  const remedy = `finish its work, or run: select pg_terminate_backend(${pid})`;
  return `PostgreSQL session ${pid} (${facts}) ${holds}; ${remedy}`;
}
