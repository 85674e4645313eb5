import { systemClock } from '../../server/src/process/system-clock.js';
import type { EmbeddedStore } from '../../server/src/store/embedded/embedded-store.js';
import {
  type OpenEmbeddedStoreOptions,
  openEmbeddedStore,
} from '../../server/src/store/embedded/open-embedded-store.js';
import { StoreRefusedError } from '../../server/src/store/embedded/store-refused-error.js';

/** Opens the embedded store in a real directory, in this process. */
export function openDirectory(
  directory: string,
  options: Partial<OpenEmbeddedStoreOptions> = {},
): Promise<EmbeddedStore> {
  return openEmbeddedStore({
    directory,
    clock: systemClock,
    clockRateDrift: 0.01,
    clockMarginMs: 5,
    maxTtlMs: 60_000,
    onFailure: (error) => {
      throw error;
    },
    ...options,
  });
}

/** Returns the error message from opening a directory, or `undefined` if it opens. */
export async function refusalOf(directory: string): Promise<string | undefined> {
  try {
    await (await openDirectory(directory)).close();
    return undefined;
  } catch (error) {
    if (!(error instanceof StoreRefusedError) || error.message.includes('\n')) throw error;
    return error.message;
  }
}
