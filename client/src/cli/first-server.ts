import { UnavailableError } from '../errors.js';
import { checkAccess } from '../settings/access-options.js';
import type { Destination } from '../transport/admin-client.js';
import type { ServerOptions } from './args/global-flags.js';
import { NoServerError } from './errors.js';

/** Tries the servers in order until one is available. */
export async function firstServer<T>(
  { servers, access }: Pick<ServerOptions, 'servers' | 'access'>,
  ask: (server: Destination) => Promise<T>,
): Promise<T> {
  const checked = checkAccess(servers, access);
  let failure: UnavailableError | undefined;
  for (const target of servers) {
    try {
      return await ask({ target, access: checked });
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      failure ??= error;
    }
  }
  throw new NoServerError(servers, failure ?? new UnavailableError('no server configured'));
}
