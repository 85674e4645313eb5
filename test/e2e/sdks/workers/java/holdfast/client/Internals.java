package holdfast.client;

import java.util.Locale;
import java.util.function.BiConsumer;

/** Gives the workers what the client keeps to itself. */
public final class Internals {
    private Internals() {}

    /** Handles one tick as a schedule does, on a thread of its own. Returns what cancels that. */
    public static Runnable startTick(Holdfast client, ScheduledJob job, long at, BiConsumer<String, Throwable> onEnd) {
        var session = (SessionClient) client;
        var stop = new StopSignal();
        Runnable work = () -> {
            session.jobs.ports.sleep(at - System.currentTimeMillis(), stop);
            var span = new TickTimes.Span(at, Long.MAX_VALUE);
            var result = new OwedTick(session.jobs, job, span, stop, stop, () -> {}).await();
            onEnd.accept(result.outcome().name().toLowerCase(Locale.ROOT), result.error());
        };
        session.lifetime.startWorker("tick", work, stop::fire);
        return stop::fire;
    }

    /** Returns how long a lease stays held without an extension, and 0 once it has ended. */
    public static long remainingNanos(Lease lease) {
        return ((SessionLease) lease).remaining();
    }

    /** Unlike {@link Lease#isRevoked}, this does not change the outcome of the run that asks. */
    public static boolean isRevoked(Lease lease) {
        return ((SessionLease) lease).isRevoked;
    }

    /** Unlike {@link Lease#awaitStop}, this does not change the outcome of the run that asks. */
    public static boolean isDraining(Holdfast client) {
        return ((SessionClient) client).lifetime.draining.isDone();
    }
}
