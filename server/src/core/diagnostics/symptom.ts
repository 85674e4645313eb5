/**
 * What a finding is about, where a program needs to know. Servers exchange these values, so they must not change.
 * Findings with the same subject, cause and remedy are one problem, although each server measures its own numbers.
 */
export type Cause =
  | 'channel_denied'
  | 'clock_offset'
  | 'job_early'
  | 'job_failed'
  | 'job_hung'
  | 'job_overdue'
  | 'longer_ttl'
  | 'memory_low'
  | 'not_permitted'
  | 'past_outage'
  | 'pooler'
  | 'quarantine'
  | 'single_server'
  | 'slow'
  | 'tokens_ahead'
  | 'unchecked'
  | 'unknown_outcome';

/** A diagnostic finding, with its remedy for the operator. */
export interface Symptom {
  /** `error`: something is broken; `warning`: something may break soon; `note`: a possible improvement. */
  readonly severity: 'error' | 'warning' | 'note';
  /** The affected node, setting or file. */
  readonly subject: string;
  /** The namespace of the subject `job NAME`. */
  readonly namespace?: string;
  readonly cause?: Cause;
  readonly finding: string;
  readonly remedy: string;
  /** Set if the server grants no leases because of the problem. */
  readonly preventsGrants?: true;
  /** Set if an examination found the subject unusable. After `connect`, open connections may still work. */
  readonly failedTo?: 'connect' | 'grant';
}

/** Ends a remedy that names another place for the leases. Servers in two places give each lock two holders. */
export const ONLY_IF_SEPARATE = 'only for a separate service, which shares no locks with this one';
