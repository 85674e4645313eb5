package holdfast.client;

import holdfast.client.internal.wire.Acquire;
import holdfast.client.internal.wire.LockMode;
import holdfast.client.internal.wire.Permit;
import holdfast.client.internal.wire.ResourceClaim;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/**
 * What to lock, and on which terms. A request is immutable: each method returns a changed copy.
 *
 * <pre>{@code
 * Request.permits("gpus", 8).weight(2).waitUpTo(Duration.ofMinutes(1))
 * }</pre>
 */
public final class Request {
    private static final long UNSET = -1;

    final Acquire terms;
    final boolean releasesAtClose;
    private final long waitNanos;

    private Request(Acquire.Builder terms, long waitNanos, boolean releasesAtClose) {
        this.terms = terms.build();
        this.waitNanos = waitNanos;
        this.releasesAtClose = releasesAtClose;
    }

    private Request with(Acquire.Builder changed) {
        return new Request(changed, waitNanos, releasesAtClose);
    }

    /** Asks for an exclusive lock on one name, or on all of several names at once. */
    public static Request exclusive(String... names) {
        return new Request(claim(names), UNSET, false);
    }

    /** Asks for a read lock, which excludes only the exclusive locks on its names. */
    public static Request shared(String... names) {
        return new Request(claim(names).setMode(LockMode.LOCK_MODE_SHARED), UNSET, false);
    }

    /** Asks for one of a semaphore's permits. All holders must give the same limit, unless it is {@link #resizable}. */
    public static Request permits(String name, int limit) {
        Arguments.require(limit > 0, "limit", "give at least 1");
        return new Request(claim(name).setPermit(Permit.newBuilder().setOf(limit)), UNSET, false);
    }

    private static Acquire.Builder claim(String... names) {
        var terms = Acquire.newBuilder();
        Arguments.names(names)
                .forEach(name -> terms.addResources(ResourceClaim.newBuilder().setName(Arguments.name("name", name))));
        return terms;
    }

    /** Takes this many permits together. Servers allow up to 15. */
    public Request weight(int weight) {
        var permit = permit("weight");
        int limit = Math.max(permit.getOf(), permit.getCapacity());
        Arguments.require(0 < weight && weight <= limit, "weight", "give between 1 and the semaphore's limit");
        if (weight == 1) {
            permit.clearWeight().clearCapacity().setOf(limit);
        } else {
            permit.clearOf().setWeight(weight).setCapacity(limit);
        }
        return with(terms.toBuilder().setPermit(permit));
    }

    /** Lets the semaphore's limit differ from that of other holders, as during a deploy that changes it. */
    public Request resizable() {
        return with(terms.toBuilder().setPermit(permit("resizable").setResizable(true)));
    }

    private Permit.Builder permit(String option) {
        Arguments.require(terms.hasPermit(), option, "it applies only to Request.permits");
        return terms.getPermit().toBuilder();
    }

    /** Sets how long the lock stays taken if this process crashes. The default is the server's. */
    public Request ttl(Duration ttl) {
        return with(terms.toBuilder().setTtlMs(Arguments.positiveMillis("ttl", ttl)));
    }

    /**
     * Sets how long to wait for the lock. While no server answers, a call can take five seconds longer. The time in
     * which the first call loads classes does not count.
     */
    public Request waitUpTo(Duration wait) {
        return new Request(terms.toBuilder(), Arguments.waitNanos("waitUpTo", wait), releasesAtClose);
    }

    /** Ends the lease this long after its grant, however often it is extended. */
    public Request maxHold(Duration hold) {
        return with(terms.toBuilder().setMaxHoldMs(Arguments.positiveMillis("maxHold", hold)));
    }

    /** Keeps the names taken this long after the grant, even if they are released earlier. */
    public Request holdLeast(Duration hold) {
        return with(terms.toBuilder().setHoldLeastMs(Arguments.positiveMillis("holdLeast", hold)));
    }

    /** Publishes up to 1,024 bytes of text with the lease, such as a leader's address. */
    public Request value(String value) {
        return with(terms.toBuilder().setValue(Arguments.text("value", value)));
    }

    /**
     * Releases the lock at {@link Lease#close} even inside a Spring transaction, and leaves entities from before the
     * lock unchecked. Use this only for a lock that protects nothing that the transaction writes.
     */
    public Request releaseAtClose() {
        return new Request(terms.toBuilder(), waitNanos, true);
    }

    /** Returns the names to lock, without repetitions. */
    public List<String> names() {
        return terms.getResourcesList().stream().map(ResourceClaim::getName).toList();
    }

    /** Returns whether this asks for neither a read lock nor permits. */
    public boolean isExclusive() {
        return !isShared() && !terms.hasPermit();
    }

    /** Returns whether this asks for a read lock. */
    public boolean isShared() {
        return terms.getMode() == LockMode.LOCK_MODE_SHARED;
    }

    /** Returns whether the next holder must see this one's writes. A rate limit or a pool protects no rows. */
    boolean lastsUntilCommit() {
        boolean excludesWriters = isShared() || terms.getPermit().getOf() == 1;
        return !releasesAtClose && (isExclusive() || (excludesWriters && !terms.hasHoldLeastMs()));
    }

    /** Returns whether a lease for this request gives all that another request for some of its names asks for. */
    boolean covers(Request wanted) {
        return names().containsAll(wanted.names())
                && terms.getPermit().getOf() == wanted.terms.getPermit().getOf()
                && !(isShared() && wanted.isExclusive())
                && !terms.hasHoldLeastMs()
                && !wanted.terms.hasHoldLeastMs();
    }

    long waitNanosOr(long fallback) {
        return waitNanos == UNSET ? fallback : waitNanos;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof Request that
                && terms.equals(that.terms)
                && waitNanos == that.waitNanos
                && releasesAtClose == that.releasesAtClose;
    }

    @Override
    public int hashCode() {
        return Objects.hash(names(), waitNanos);
    }

    @Override
    public String toString() {
        return String.join(", ", names());
    }
}
