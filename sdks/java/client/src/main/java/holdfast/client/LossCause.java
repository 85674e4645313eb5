package holdfast.client;

/** Why a lease has ended. */
public enum LossCause {
    /** No extension was confirmed in time, or the maximum hold has passed. */
    DEADLINE,
    /** The server no longer has the lease. */
    EXPIRED,
    /** An operator has revoked the lease. */
    REVOKED,
    /** A guard has seen a greater token. */
    DISPLACED,
    /** The lease was used after it had been closed. */
    RELEASED,
    /** The client was closed while it held the lease. */
    CLOSED
}
