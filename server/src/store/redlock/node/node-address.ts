import type { ConnectionOptions } from 'node:tls';
import { type HostPort, hostPortText } from '../coordinator/nodes/node-state.js';

export interface NodeLogin {
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/** A node's address and credentials. */
export interface NodeAddress extends NodeLogin {
  readonly endpoint: {
    readonly host: string;
    readonly port: number;
    readonly encrypted: boolean;
    /** The name for SNI and certificate verification. Defaults to the host. */
    readonly serverName?: string;
  };
  readonly database: number;
  /** The address without credentials, safe to log. */
  readonly shown: string;
  /** Returns the current credentials if they come from a file. Called for every new connection. */
  readonly rereadLogin?: () => NodeLogin;
}

/** PEM certificates for `rediss://`. Without `ca`, Node's trusted authorities apply. */
export interface NodeTls extends Pick<ConnectionOptions, 'ca' | 'cert' | 'key'> {
  /** Returns the current contents of the files. Called for every new connection. */
  readonly reread?: () => NodeTls;
}

/** A primary with replicas, which Sentinels fail over. */
export interface GroupOptions {
  /** The name under which the Sentinels monitor it. */
  readonly name: string;
  /** All servers must list the same ids. Addresses may differ between servers. */
  readonly sentinels: readonly { readonly id: string; readonly address: NodeAddress }[];
  /** Applies to the Sentinels' `rediss://` addresses. */
  readonly tls: NodeTls;
}

/** Returns the address of one Redis of a group. */
export function addressAt(address: NodeAddress, { host, port }: HostPort): NodeAddress {
  return { ...address, endpoint: { ...address.endpoint, host, port }, shown: hostPortText({ host, port }) };
}
