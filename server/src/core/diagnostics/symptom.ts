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
