/** A diagnostic finding, with its remedy for the operator. */
export interface Symptom {
  /** `error`: something is broken; `warning`: something may break soon; `note`: a possible improvement. */
  readonly severity: 'error' | 'warning' | 'note';
  /** The affected node, setting or file. */
  readonly subject: string;
  readonly finding: string;
  readonly remedy: string;
  /** Set if the server grants no leases because of the problem. */
  readonly preventsGrants?: true;
  /** Set if an examination found the subject unusable. After `connect`, open connections may still work. */
  readonly failedTo?: 'connect' | 'grant';
}

/** Findings of the stores whose cause can also show when the servers are compared. It is then reported only once. */
export const STORE_FINDINGS = {
  pooler: 'is behind a pooler, so no other server can be heard or checked',
  deniedChannel: 'denies the channel through which servers notify each other',
  longerTtl: 'another server has a longer --max-ttl or clock margin, which sets the pause after a failover',
} as const;
