const URGENT_START = /^((GET|HEAD) \/(healthz|readyz)|POST \/holdfast\.v1\.LockService\/(Extend|Move|BatchLocks))/;
const START_BYTES = 64;

/** Tells whether the first bytes of an HTTP connection begin a health probe or a call that extends leases. */
export function beginsUrgentRequest(bytes: Buffer): boolean {
  return URGENT_START.test(bytes.toString('latin1', 0, START_BYTES));
}
