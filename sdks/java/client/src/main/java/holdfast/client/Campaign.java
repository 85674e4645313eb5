package holdfast.client;

/**
 * A candidacy in a leader election. Its thread, which keeps the JVM alive, calls the leader for each term.
 *
 * <p>A term is released when the leader returns. The campaign rejoins a second later, until it or its client is
 * closed. It logs errors, and doubles that pause up to 30 seconds while errors other than a loss recur.
 */
public interface Campaign extends AutoCloseable {
    /** The work of a leader. */
    @FunctionalInterface
    interface Leader {
        /** Works until {@link Lease#awaitStop} returns true. */
        void lead(Lease term) throws Exception;
    }

    /** Leaves the election, asks a running leader to stop, and waits up to five seconds for its term to end. */
    @Override
    void close();
}
