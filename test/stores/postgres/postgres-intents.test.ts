import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openIntentsOn } from '#support/postgres/postgres-stores.js';
import type { PostgresIntents } from '../../../server/src/store/postgres/intents/postgres-intents.js';
import { describeIntentStore, type IntentsUnderTest, KEEP_MS } from '../contract/intent-store-contract.js';

describe('intents in a real PostgreSQL', () => {
  let database: TestDatabase;
  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  const start = (): PostgresIntents => openIntentsOn(database, { keepMs: KEEP_MS });

  describeIntentStore('postgres', async (): Promise<IntentsUnderTest> => {
    let store = start();
    const restart = async (): Promise<void> => {
      await store.close();
      store = start();
    };
    const expired = `select from holdfast.intents where finished_at < now() - ${KEEP_MS} * interval '1 ms'`;
    return {
      get store() {
        return store;
      },
      passTime: async (ms) => {
        await database.client.query(`update holdfast.intents set finished_at = finished_at - ${ms} * interval '1 ms'`);
      },
      restart,
      swept: async () => {
        // The sweep runs shortly after the first request.
        await restart();
        await store.find({ namespace: 'default', key: 'any' });
        await eventually(PATIENCE_MS, 'a sweep', async () =>
          (await database.client.query(expired)).rowCount === 0 ? true : undefined,
        );
      },
      cleanUp: async () => {
        await store.close();
        await database.client.query('delete from holdfast.intents');
      },
    };
  });
});
