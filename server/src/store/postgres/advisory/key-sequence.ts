import type { Symptom } from '../../../core/diagnostics/symptom.js';
import type { Connection } from '../connection/connection.js';
import { BEGIN } from '../schema/migrate.js';

/**
 * Registers a name and rolls that back, because the server's role may not read the sequence itself. Returns a row
 * unless the name gets a number above all others. The snapshot precedes that number, so it has no concurrent name.
 */
const FIND_LAG = `${BEGIN}
  with added as (
    insert into holdfast.lock_keys (namespace, name) values ('', gen_random_uuid()) on conflict do nothing returning id
  )
  select last from (select coalesce(max(id), 0) from holdfast.lock_keys) k(last)
  where not exists (select from added where id > last);
  rollback`;
const ADVANCE = `select setval(pg_get_serial_sequence('holdfast.lock_keys', 'id'), max(id)) from holdfast.lock_keys`;

export type SequenceLag = Pick<Symptom, 'finding' | 'remedy'>;

/** Reports if the sequence that numbers lock names is behind its table. Logical replication copies only the table. */
export async function checkKeySequence(connection: Connection): Promise<SequenceLag | undefined> {
  if ((await connection.ask({ text: FIND_LAG, values: [] })).length === 0) return undefined;
  return {
    finding: 'sequence behind: holdfast.lock_keys refuses new names, as after a move by logical replication',
    remedy: `run this as the owner of the schema: ${ADVANCE}`,
  };
}
