import { keyParts, slotKeys } from '../../../core/names.js';
import type { SlotQuery, SlotsAnswer } from '../../../core/ports/index.js';
import { connectionError } from '../connection/connection-error.js';
import type { Row, SqlCall } from '../sql-call.js';
import type { ResourceTurn, ResourceTurns } from './resource-turns.js';

/** Slot names append digits to the semaphore's name, and digits sort between '0' and ':'. */
const TAKEN = `select string_agg(substr(name, length($2) + 1), ',') from holdfast.leases
  where namespace = $1 and name between $2 || '0' and $2 || ':' and expires_at > now()`;

/** Records in `holdfast.wants` that this server waits for every slot, so that other servers announce releases. */
const REGISTER_WAITER = `insert into holdfast.wants (namespace, name, server, until)
  select $1::text, s.name, $4::text, now() + interval '1 s' from (
    select ($2::text || slot) collate "C" as name from generate_series(0, $3::integer - 1) slot
    except select name from holdfast.wants
      where namespace = $1 and name between $2 || '0' and $2 || ':' and server = $4
        and until > now() + interval '0.5 s'
  ) s order by 2
  on conflict (namespace, name, server) do update set until = excluded.until`;

/**
 * Finds the free slots (numbered permits) of a semaphore with `of` slots. If there are none and the caller waits, also
 * registers this server as a waiter. Never rejects.
 */
export async function findFreeSlots(
  { of, semaphore, waits }: SlotQuery,
  serverId: string,
  turns: ResourceTurns,
  { ask, askUrgently }: Record<'ask' | 'askUrgently', (call: SqlCall) => Promise<readonly Row[]>>,
): Promise<SlotsAnswer> {
  const { name, namespace } = keyParts(semaphore);
  let turn: ResourceTurn | undefined;
  try {
    const [row] = await ask({ text: TAKEN, values: [namespace, name] });
    const taken = new Set(row?.[0]?.split(','));
    const slots = Array.from({ length: of }, (_, slot) => slot).filter((slot) => !taken.has(String(slot)));
    if (slots.length === 0 && waits) {
      // Wait for this server's other calls on the slots. They lock `wants` rows in another order, and could deadlock.
      await new Promise<void>((begin) => {
        turn = turns.enter(slotKeys(semaphore, of), begin);
      });
      // Urgent, because this server's extensions of these slots are queued behind this call.
      await askUrgently({ text: REGISTER_WAITER, values: [namespace, name, String(of), serverId] });
    }
    return { kind: 'free', slots };
  } catch (error) {
    return { kind: 'unavailable', message: connectionError(error).message };
  } finally {
    if (turn !== undefined) turns.leave(turn);
  }
}
