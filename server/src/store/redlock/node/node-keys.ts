/** Lock names cannot contain NUL, so internal keys never collide with locks. */
const NUL = '\u0000';
const SHOWN_CHARACTERS = 100;

/** The cluster-wide keys on each node. The key names are persisted. */
export interface NodeKeys {
  /** The node's stamp: the id of the cluster record that the node stores, and the random id of the node's data. */
  readonly membership: string;
  /** A copy of the stamp with its last renewal time. It has no TTL, so it survives a clock jump. */
  readonly membershipBackup: string;
  /** The cluster record: the agreed list of voting nodes, and the settings that servers must share. */
  readonly record: string;
  /** The Paxos acceptor state for the next record. */
  readonly proposal: string;
  /** The latest expiry of any lease that the node has accepted. */
  readonly latestExpiry: string;
  /** Which servers reach which members. */
  readonly reachability: string;
  /** Release 0.1.0 wrote this and the next two keys: a node's right to vote, its wait for it, and the settings. */
  readonly v1Admission: string;
  readonly v1Quarantine: string;
  readonly v1Configuration: string;
  /** The time of the latest grant. */
  readonly lastGrant: string;
  /** The greatest maximum TTL of the servers that polled the node before it had a cluster record. */
  readonly maxTtl: string;
  /** When a server last polled with each maximum TTL. Unlike `maxTtl`, it outlives a new tag. */
  readonly serverTtls: string;
  /** For a group: the tag, the time of its last confirmation, and the key template that is in use during its pause. */
  readonly tenure: string;
  /** The latest copy of the locks to this node: whose turn it is, its lowest complete ballot, and when its masks end. */
  readonly copy: string;
  /** The lock values that the running copy may replace, because they belong to no other cluster. */
  readonly ownValues: string;
  /** Exists while any lock has a waiter. */
  readonly anyWaiters: string;
  /** The pub/sub channel for notifications. */
  readonly hints: string;
}

export function nodeKeys(clusterId: string): NodeKeys {
  const key = (name: string): string => `holdfast${NUL}${clusterId}${NUL}${name}`;
  return {
    membership: key('seat'),
    membershipBackup: key('memory'),
    record: key('members'),
    proposal: key('next'),
    latestExpiry: key('until'),
    reachability: key('sights'),
    v1Admission: key('adm'),
    v1Quarantine: key('mark'),
    v1Configuration: key('cfg'),
    lastGrant: key('now'),
    maxTtl: key('ttl'),
    serverTtls: key('ttls'),
    tenure: key('tenure'),
    copy: key('copy'),
    ownValues: key('own'),
    anyWaiters: key('want'),
    hints: key('hints'),
  };
}

/** Makes any key safe to display: replaces control characters and truncates it. */
export function shownKey(key: string): string {
  const text = key.replaceAll(/\p{Cc}/gu, ' ');
  return text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)}…` : text;
}

/** Returns a Redis glob that matches every lock key, given a template such as `holdfast:{ns}:lock:{name}`. */
export function lockPattern(keyTemplate: string): string {
  return keyTemplate.replace(/[\\*?[\]^]/g, '\\$&').replace(/\{(ns|name)\}/g, '*');
}
