import { freePort } from '../../support/free-port.js';
import type { BARE_STORES } from '../floor/bare-stores.js';
import { FLOOR_MAIN } from '../project-files.js';
import { postgres, redisNodes } from './stores.js';
import type { System } from './testbed.js';

type Store = keyof typeof BARE_STORES;

const LOCATIONS: Readonly<Record<Store, System>> = {
  none: async () => '',
  embedded: (testbed) => testbed.newDirectory(),
  postgres,
  redis: redisNodes,
};

/** The server of `floor/main.ts` on a store of its own. */
export function floorOn(store: Store): System {
  return async (testbed) => {
    const location = await LOCATIONS[store](testbed);
    const address = `127.0.0.1:${await freePort()}`;
    await testbed.startServer(process.execPath, [FLOOR_MAIN, address, store, location], /^ready$/);
    return testbed.link(address);
  };
}
