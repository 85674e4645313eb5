import { connect } from '@holdfast/client';
import { postgresRecords } from '@holdfast/client/postgres';
import pg from 'pg';
import type { Driver } from './driver.js';
import { BY_HAND_CONNECTIONS, workText } from './table-by-hand-driver.js';

/** `once` with its completion in the transaction that does the work. The address of the server and that of the database, with a `#` between. */
export function onceDriver(target: string): Driver {
  const [address = '', database] = target.split('#');
  return {
    once: async () => {
      const pool = new pg.Pool({ connectionString: database, max: BY_HAND_CONNECTIONS });
      const client = await connect(address);
      const records = postgresRecords(pool);
      return {
        once: async (key, worker) => {
          await client.once(key, { records, fingerprint: { worker } }, (attempt) =>
            attempt.transaction(pool, async (tx) => {
              await tx.query(workText(worker));
              return { worker };
            }),
          );
        },
        close: async () => {
          await client.close();
          await pool.end();
        },
      };
    },
  };
}
