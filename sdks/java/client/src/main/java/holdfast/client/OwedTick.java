package holdfast.client;

import holdfast.client.internal.wire.Intent;
import java.time.Instant;
import java.util.HashSet;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/**
 * The wait for one tick that is due, and its run. The tick is owed until it has a finished record, its window has
 * passed or the next is due. Until then it waits for the job's lock, so that it can step in for a replica that fails.
 */
final class OwedTick {
    static final String NO_OUTCOME = "was begun, but recorded no outcome";

    private static final long PAUSE_MS = 500;
    private static final long MAX_BACKOFF_MS = 30_000;
    /** A tick that has waited for less than this, and met no obstacle, simply came too late. */
    private static final long MIN_OUTAGE_MS = 1_000;
    /** A refused token is retried for this long. After as long without a refusal, the next one is a new fault. */
    private static final long REFUSAL_MS = 30_000;

    enum Outcome {
        /** The work has ended by itself. */
        RAN,
        /** The work was called, but lost its lease or may have stopped early. It gets no outcome. */
        INTERRUPTED,
        /** Another replica has finished the tick, or is running it. */
        CLAIMED,
        /** An earlier run kept the job's lock for as long as the tick was owed. */
        OVERLAP,
        LATE,
        /** An error has kept the work from being called. */
        NOT_RUN,
        /** A close has ended the wait, and the tick stays owed. */
        STOPPED
    }

    record Result(Outcome outcome, @Nullable Throwable error) {}

    final Jobs jobs;
    final ScheduledJob job;
    final Jobs.State state;
    /** Ends the wait for the tick. */
    final StopSignal stop;
    /** Asks its run to stop. */
    final StopSignal runStop;
    /** Called before the work. */
    final Runnable onRun;

    final long at;
    final String key;
    /** The lease ids of the attempts that were withdrawn. A tick can be owed for longer than a withdrawal lasts. */
    final Set<String> withdrawn = new HashSet<>();

    private final JobPorts ports;
    private final long endMs;
    /** The latest failure that was waited out. */
    private @Nullable HoldfastException obstacle;

    private boolean isBehindOwnRun;
    private long firstRefusalMs;
    private long lastRefusalMs = -2 * REFUSAL_MS;

    OwedTick(Jobs jobs, ScheduledJob job, TickTimes.Span tick, StopSignal stop, StopSignal runStop, Runnable onRun) {
        this.jobs = jobs;
        this.job = job;
        this.stop = stop;
        this.runStop = runStop;
        this.onRun = onRun;
        at = tick.at();
        ports = jobs.ports;
        state = jobs.stateOf(job);
        key = Records.keyOf(job.name(), at);
        endMs = Math.min(at + job.windowMs, tick.next());
    }

    /** Returns for how long this client may still start the tick, unless it gets a record. */
    long leftMs() {
        return stop.hasFired() || at <= job.startMs ? 0 : Math.max(0, endMs - ports.wallMs());
    }

    boolean mayRetry() {
        return job.retriesUnknown && state.overrunAt != at;
    }

    Result await() {
        if (leftMs() == 0) {
            return new Result(stop.hasFired() ? Outcome.STOPPED : Outcome.LATE, null);
        }
        try {
            return runWhileOwed();
        } catch (ClientClosedException closed) {
            return new Result(Outcome.STOPPED, null);
        } catch (HoldfastException failure) {
            return new Result(Outcome.NOT_RUN, failure);
        }
    }

    private Result runWhileOwed() {
        long began = ports.monotonicMs();
        long backoff = PAUSE_MS;
        while (!stop.hasFired()) {
            boolean isOver = leftMs() == 0;
            Result result = tryOrWaitOut(isOver);
            if (result == null) {
                if (isOver && !stop.hasFired()) {
                    return new Result(giveUp(ports.monotonicMs() - began), null);
                }
            } else if (result.outcome() == Outcome.INTERRUPTED && mayRetry() && leftMs() > 0) {
                jobs.warn("run interrupted, and to be repeated: " + job.name() + ": " + result.error());
                pause(backoff);
                backoff = Math.min(2 * backoff, MAX_BACKOFF_MS);
            } else {
                return result;
            }
        }
        return new Result(Outcome.STOPPED, null);
    }

    private @Nullable Result tryOrWaitOut(boolean isOver) {
        try {
            return tryOnce(isOver);
        } catch (LockHeldException held) {
            obstacle = null;
        } catch (HoldfastException failure) {
            if (!mayPass(failure)) {
                throw failure;
            }
            obstacle = failure;
            pause(PAUSE_MS);
        }
        return null;
    }

    private boolean mayPass(HoldfastException failure) {
        if (!Records.isRefusedToken(failure)) {
            return failure instanceof UnavailableException || failure.reason().equals("LEASE_LOST");
        }
        long now = ports.monotonicMs();
        if (now - lastRefusalMs > REFUSAL_MS) {
            firstRefusalMs = now;
        }
        lastRefusalMs = now;
        return now - firstRefusalMs < REFUSAL_MS;
    }

    /** Returns null if the tick was not decided. Once it is no longer owed, this only reads the record. */
    private @Nullable Result tryOnce(boolean isOver) {
        // An earlier read is not repeated here, because each failure must become the obstacle.
        Intent known = jobs.records.read(job, at, isOver ? Records.FAILOVER_MS : 0, stop);
        if (Records.isFinished(known) || (isOver && known.getState() == Intent.State.STATE_IN_PROGRESS)) {
            return new Result(Outcome.CLAIMED, null);
        }
        if (isOver && known.getState() == Intent.State.STATE_UNKNOWN) {
            throw unknown(NO_OUTCOME, null);
        }
        if (leftMs() == 0 || !takeTurn()) {
            return null;
        }
        try {
            return lockAndAttempt();
        } finally {
            state.isBusy.set(false);
        }
    }

    /** Waits for a run of the job's previous schedule. Without a lock, this lets another replica run the tick. */
    private boolean takeTurn() {
        while (!state.isBusy.compareAndSet(false, true)) {
            isBehindOwnRun = true;
            if (leftMs() == 0) {
                return false;
            }
            pause(PAUSE_MS);
        }
        isBehindOwnRun = false;
        return true;
    }

    private @Nullable Result lockAndAttempt() {
        SessionLease runLease = ports.acquire(job.runLock, leftMs(), stop);
        try {
            SessionLease keyLease = ports.acquire(job.keyLock(key), leftMs(), stop);
            try {
                return leftMs() == 0 ? null : new Attempt(this, runLease, keyLease).run();
            } finally {
                keyLease.startRelease();
            }
        } finally {
            // A loss is not reported here, because the record decides.
            runLease.release();
        }
    }

    /** A wait also runs out while a store grants nothing, so only the refusal of a request without one shows an overlap. */
    private Outcome giveUp(long waitedMs) {
        if (obstacle != null) {
            throw Records.isRefusedToken(obstacle) ? obstacle : missed(obstacle);
        }
        if (isBehindOwnRun) {
            return Outcome.OVERLAP;
        }
        try {
            ports.acquire(job.runLock, 0, stop).startRelease();
        } catch (LockHeldException held) {
            return Outcome.OVERLAP;
        } catch (UnavailableException outage) {
            throw missed(outage);
        }
        if (waitedMs < MIN_OUTAGE_MS) {
            return Outcome.LATE;
        }
        throw new UnavailableException("tick missed: its locks were not granted in time", "", null);
    }

    private static UnavailableException missed(HoldfastException cause) {
        return new UnavailableException("tick missed: " + cause.getMessage(), cause.reason(), cause);
    }

    private void pause(long ms) {
        ports.sleep(Math.min(ms, leftMs()), stop);
    }

    OutcomeUnknownException unknown(String what, @Nullable Throwable cause) {
        String message =
                "outcome unknown: the tick of %s at %s %s; check whether its work was done, and settle the key %s"
                        .formatted(job.name(), Instant.ofEpochMilli(at), what, key);
        return new OutcomeUnknownException(message, cause);
    }
}
