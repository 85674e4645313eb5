package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.wire.Acquire;
import holdfast.client.internal.wire.Granted;
import holdfast.client.internal.wire.Released;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** One request for a lock, and then its lease. */
public final class Claim {
    enum Stage {
        /** Waits for a stream, or for a retry. */
        UNSENT,
        /** Its Acquire has no final answer. */
        OPEN,
        HELD,
        /** Cancelled or released, until a server confirms that or a TTL has passed outside an outage. */
        GIVEN_UP,
        FORGOTTEN
    }

    final Acquire terms;
    final Claimant claimant;
    final long startedAt;
    final long wait;
    /** Ends the caller's wait, and later the wait for the confirmation of a release. */
    final Timer endTimer;

    final Timer retryTimer;
    Stage stage = Stage.UNSENT;
    /** The id of the latest Acquire frame. */
    long id;

    Secrets secrets = new Secrets();

    /** Whether the server's wait ends before the caller's. */
    boolean isPartial;
    /** Whether the next Acquire asks for an answer at once. */
    boolean skipsWait;
    /** Whether the current stream has reported a place in the queue. */
    boolean isQueued;

    @Nullable
    Failure lastFailure;

    int failures;

    @Nullable
    Granted grant;

    @Nullable
    Deadline deadline;
    /** The moment from which a resume reports the hold time. */
    long heldSince;
    /** The lease's part of a heartbeat's hash. */
    long hash;
    /** Heartbeats with a greater id count the lease. This is 0 unless the current stream holds the lease. */
    long heldAfter;

    boolean isRevoked;
    boolean isLostAtServer;
    /** Whether the release tells the server that the holder had lost the lease. */
    boolean reportsLoss;

    long releaseId;

    @Nullable
    Consumer<Released.Outcome> onReleased;

    Claim(Acquire terms, long wait, Claimant claimant, Ports ports) {
        this.terms = terms;
        this.wait = wait;
        this.claimant = claimant;
        startedAt = ports.now().monotonic();
        endTimer = new Timer(ports);
        retryTimer = new Timer(ports);
    }

    /** Returns 0 while the server's default is unknown. */
    long ttl() {
        return (grant == null ? terms.getTtlMs() : grant.getTtlMs()) * MILLISECOND;
    }

    boolean isWaitOver(long now) {
        return now - startedAt >= wait;
    }

    void reportRelease(Released.Outcome outcome) {
        var listener = onReleased;
        onReleased = null;
        if (listener != null) {
            listener.accept(outcome);
        }
    }
}
