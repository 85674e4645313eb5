package holdfast.client;

import java.time.Duration;
import java.util.List;

/**
 * A held lock, which the client extends until it is closed or lost. A lease belongs to no thread.
 *
 * <p>A loss never interrupts your work. Protect writes with the {@link Guard} or the {@link #token}, and let long work
 * call {@link #check} or {@link #awaitStop}.
 */
public interface Lease extends AutoCloseable {
    /** Returns the id by which listings, logs and revocations name the lease. */
    String id();

    /** Returns the namespace of the lease's names. */
    String namespace();

    /** Returns what was asked for. */
    Request request();

    /** Returns how long the lock stays taken after its last extension. */
    Duration ttl();

    /** Returns the zero-based indexes of the lease's permits, and none for a lock. */
    List<Integer> slots();

    /**
     * Returns the fencing token, which rises with every grant of a name or a slot.
     *
     * @throws LeaseLostException if the lease has ended
     */
    long token();

    /**
     * Returns the text to send to a service that writes for this lease. It is no secret.
     *
     * @throws LeaseLostException if the lease has ended
     * @see Sequencer
     */
    String sequencer();

    /** Returns whether the lease is valid now. This reads the clock, so it is right even after a pause. */
    boolean isHeld();

    /** Throws a {@link LeaseLostException} unless the lease {@link #isHeld is held}. */
    void check();

    /**
     * Returns whether an operator has revoked the lease, which is then no longer extended. If this returns true in the
     * run of a {@link ScheduledJob job}, the outcome of that tick is unknown.
     */
    boolean isRevoked();

    /**
     * Waits until the work should stop: the lease has ended or is revoked, or its client, campaign or schedule is closing.
     * If this returns true in the run of a {@link ScheduledJob job}, the outcome of that tick is unknown.
     *
     * @return false if the timeout passed first
     * @throws WaitInterruptedException if the thread is interrupted
     */
    boolean awaitStop(Duration timeout);

    /**
     * Calls a listener once when the work {@link #awaitStop should stop}, unless the lease is closed first. It
     * runs on a small pool of the client and should not block. If the work should stop already, it runs in this call.
     */
    void onStop(Runnable listener);

    /**
     * Releases the lock, and waits up to five seconds for the confirmation, also on an interrupted thread. A release
     * that is not confirmed continues in the background. Further calls do nothing.
     *
     * <p>In Spring Boot, an exclusive lock, a read lock or a semaphore's only permit from a {@link Holdfast} bean that
     * is closed inside a writing transaction stays held until that transaction ends, unless its request has {@link
     * Request#releaseAtClose}, or is a permit's with {@link Request#holdLeast}. The thread gets the lease again if it
     * asks for its names, and its loss prevents the commit.
     *
     * @throws LeaseLostException if the lease was lost, so that the work may have run without its lock
     */
    @Override
    void close();
}
