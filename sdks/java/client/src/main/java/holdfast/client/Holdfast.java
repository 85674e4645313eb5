package holdfast.client;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * A client of Holdfast. It is thread-safe and connects on first use. Share one per process.
 *
 * <pre>{@code
 * try (Lease lease = client.acquire("orders/42")) {
 *     pay(lease.token());
 * }
 * }</pre>
 *
 * <p>Calls that reach a server can throw {@link UnavailableException}, {@link RefusedException},
 * {@link ClientClosedException} and {@link WaitInterruptedException}.
 */
public interface Holdfast extends AutoCloseable {
    /** Returns a builder that reads no environment variables unless it is told to. */
    static HoldfastBuilder builder() {
        return new HoldfastBuilder();
    }

    /** Returns a client that is configured by the {@link HoldfastBuilder#fromEnv environment}. */
    static Holdfast fromEnv() {
        return builder().fromEnv().build();
    }

    /** Takes an exclusive lock, as {@link #acquire(Request)} does. */
    default Lease acquire(String name) {
        return acquire(Request.exclusive(name));
    }

    /**
     * Takes a lock, and waits up to 30 seconds unless the request has another wait. Locks are not reentrant.
     *
     * @throws LockHeldException if the lock is still held when the wait ends
     */
    Lease acquire(Request request);

    /** Takes an exclusive lock if it is free. */
    default Optional<Lease> tryAcquire(String name) {
        return tryAcquire(Request.exclusive(name));
    }

    /**
     * Takes a lock if it is free, and waits only if the request has a wait.
     *
     * @return nothing if the lock is held. An outage throws instead.
     */
    Optional<Lease> tryAcquire(Request request);

    /** Joins the leader election for a name, as {@link #campaign(Request, Campaign.Leader)} does. */
    default Campaign campaign(String name, Campaign.Leader leader) {
        return campaign(Request.exclusive(name), leader);
    }

    /** Joins a leader election and returns at once. The request's wait is ignored. */
    Campaign campaign(Request request, Campaign.Leader leader);

    /**
     * Starts a job on a thread of its own, and returns at once. Each tick runs on one of the replicas that schedule the
     * job, and gets a record at the server. After an outage or a long run, only the latest tick runs.
     *
     * @throws IllegalArgumentException if this client has an open schedule with the job's name, or if the job's cron
     *     expression has a {@code ?} and another meaning in Quartz or AWS
     * @see Schedule#awaitStart
     */
    default Schedule schedule(ScheduledJob job) {
        throw new UnsupportedOperationException("schedule");
    }

    /** Returns up to 1,000 holders of a name, which may be outdated. This needs the permission {@code inspect}. */
    List<Holder> holders(String name);

    /**
     * Checks that a server answers, and accepts the TLS settings and the token. This takes no lock, needs no
     * permission, and does not check the server's store. A new client loads its classes before the timeout starts.
     *
     * @throws UnavailableException if no server has answered in time
     * @throws RefusedException if a setting is wrong
     */
    default void checkConnection(Duration timeout) {
        throw new UnsupportedOperationException("checkConnection");
    }

    /**
     * Ends the campaigns and schedules, asks every present and future holder to {@link Lease#awaitStop stop}, and returns at once.
     * Locks are still granted. Call this before you wait for your own threads, and {@link #shutdown} afterwards.
     */
    default void announceShutdown() {}

    /**
     * Closes the client once its leases are closed and its jobs have recorded their runs. This ends the waits of threads without a lease, and asks every holder to
     * {@link Lease#awaitStop stop}. Only a thread that acquired a lease which is still held gets further locks. Leases
     * that outlast the grace period end as in {@link #close}. An interrupt does not shorten the wait.
     *
     * @return false if a lease outlasted the grace period
     */
    boolean shutdown(Duration grace);

    /**
     * Ends all leases and waits at once, and waits up to five seconds for the releases. The lock of a job, of a leader or
     * of another live thread stays taken until its holder closes the lease, or else expires.
     */
    @Override
    void close();
}
