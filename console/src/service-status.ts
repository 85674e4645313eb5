import { call } from './api.js';
import type { ResponseOf } from './wire.js';

export type StoreNodes = ResponseOf<'AdminService/ListNodes'>;
export type ServiceStatus = ResponseOf<'AdminService/ListServers'> & { readonly store: StoreNodes };

/** Loads the state of the servers and of their store's nodes. */
export async function loadStatus(signal: AbortSignal): Promise<ServiceStatus> {
  const servers = await call('AdminService/ListServers', {}, signal);
  if (servers.embeddedStore) return { ...servers, store: {} };
  return { ...servers, store: await call('AdminService/ListNodes', {}, signal) };
}
