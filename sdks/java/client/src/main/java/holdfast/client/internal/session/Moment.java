package holdfast.client.internal.session;

/** A reading of the monotonic clock, which is never negative, and of the wall clock. */
public record Moment(long monotonic, long wall) {
    public static final long MILLISECOND = 1_000_000;
    public static final long SECOND = 1_000 * MILLISECOND;
    /** More than a century, with room to add other times. */
    public static final long NEVER = Long.MAX_VALUE / 2;

    /** Returns the greater advance: only the wall clock counts a suspend, but that clock can step back. */
    public long since(Moment earlier) {
        return Math.max(monotonic - earlier.monotonic, wall - earlier.wall);
    }

    /** Rounds up, and returns 0 for a negative time. */
    public static long toMillis(long nanos) {
        return (Math.max(nanos, 0) + MILLISECOND - 1) / MILLISECOND;
    }
}
