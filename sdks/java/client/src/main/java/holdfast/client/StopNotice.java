package holdfast.client;

import org.jspecify.annotations.Nullable;

/**
 * Notes that a lease has told the run of a job to stop. A run that then returns may have done only half of its work.
 * A run hears from its own lease, from those that its thread acquires, and from any other that its thread asks.
 */
final class StopNotice {
    /** Bound while the work of a run is called. */
    static final ScopedValue<StopNotice> OF_RUN = ScopedValue.newInstance();

    volatile boolean wasGiven;

    /** Returns the notice of the run on this thread, if there is one. */
    static @Nullable StopNotice current() {
        return OF_RUN.isBound() ? OF_RUN.get() : null;
    }

    static void give(@Nullable StopNotice notice) {
        if (notice != null) {
            notice.wasGiven = true;
        }
    }
}
