package holdfast.client;

import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.Log;
import holdfast.client.internal.transport.EventLoop;
import java.lang.System.Logger.Level;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Runs the terms of a campaign, one after the other, on a thread of its own. */
final class Election implements Campaign {
    private static final long FIRST_PAUSE = SECOND;
    private static final long MAX_PAUSE = 30 * SECOND;

    private final String name;
    private final Supplier<Acquisition> join;
    private final Leader leader;
    private final Thread thread;
    private final Lifetime lifetime;
    private final Latch<Boolean> stopping = new Latch<>();
    private final Latch<Boolean> ended = new Latch<>();
    private volatile @Nullable Acquisition candidacy;
    private long backoff = FIRST_PAUSE;

    Election(String name, Supplier<Acquisition> join, Leader leader, Lifetime lifetime) {
        this.name = name;
        this.join = join;
        this.leader = leader;
        this.lifetime = lifetime;
        thread = new Thread(this::run, "holdfast-campaign-" + name);
        thread.setDaemon(false);
    }

    void start() {
        thread.start();
    }

    @Override
    public void close() {
        stop();
        if (!Thread.currentThread().equals(thread)) {
            ended.awaitUninterruptibly(SessionLease.RELEASE_WAIT);
        }
    }

    private void stop() {
        stopping.complete(true);
        endCandidacyIfStopping();
    }

    private void endCandidacyIfStopping() {
        Acquisition current = candidacy;
        if (current != null && stopping.isDone()) {
            current.loop.execute(current::askToStop);
        }
    }

    private void run() {
        Runnable stop = this::stop;
        lifetime.backgroundStops.add(stop);
        while (!stopping.isDone() && !lifetime.stopping.isDone()) {
            try {
                stopping.awaitUninterruptibly(serveTerm());
            } catch (OutOfMemoryError whileLoggingOrPausing) {
                EventLoop.pauseAfterError();
            }
            // A flag that the leader has left set would fail every later wait.
            Thread.interrupted();
        }
        lifetime.backgroundStops.remove(stop);
        ended.complete(true);
    }

    /** Waits for a term and serves it. Returns the pause before the next one. */
    private long serveTerm() {
        try {
            Acquisition next = join.get();
            next.hasFunction = true;
            candidacy = next;
            endCandidacyIfStopping();
            try (Lease term = next.await()) {
                if (!stopping.isDone()) {
                    lead(term);
                }
            }
            backoff = FIRST_PAUSE;
            return FIRST_PAUSE;
        } catch (Exception | Error failure) {
            return pauseAfter(failure);
        }
    }

    private void lead(Lease term) throws Exception {
        long start = System.nanoTime();
        try {
            leader.lead(term);
        } finally {
            if (System.nanoTime() - start >= MAX_PAUSE) {
                backoff = FIRST_PAUSE;
            }
        }
    }

    private long pauseAfter(Throwable failure) {
        if (failure instanceof ClientClosedException && (stopping.isDone() || lifetime.stopping.isDone())) {
            return 0;
        }
        LeaseLostException loss = LeaseLostException.causeOf(failure);
        if (loss != null) {
            Log.sink.write(Level.WARNING, "term of " + name + " ended: " + loss.getMessage(), null);
            return FIRST_PAUSE;
        }
        long pause = backoff;
        backoff = Math.min(2 * backoff, MAX_PAUSE);
        Log.sink.write(Level.ERROR, "campaign for " + name + " failed; pausing " + pause / SECOND + " s", failure);
        return pause;
    }
}
