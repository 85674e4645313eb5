import type { Symptom } from '../../../core/diagnostics/symptom.js';
import type { Connection } from '../connection/connection.js';

/** An SQL condition: a migration has skipped `holdfast.locks`. Only the current view cuts client names at a tab. */
export const IS_VIEW_OUTDATED = `strpos(pg_get_viewdef(to_regclass('holdfast.locks')), chr(9)) = 0`;

export const OUTDATED_VIEW: Pick<Symptom, 'finding' | 'remedy'> = {
  finding: 'view not updated: a migration skips holdfast.locks while it is in use, as by pg_dump',
  remedy: 'after the migration and the dump, run "select holdfast.update_view()" as the owner of the schema',
};

export async function isViewOutdated(connection: Connection): Promise<boolean> {
  return (await connection.ask({ text: `select ${IS_VIEW_OUTDATED}`, values: [] }))[0]?.[0] === 't';
}
