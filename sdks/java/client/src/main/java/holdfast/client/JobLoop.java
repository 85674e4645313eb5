package holdfast.client;

import holdfast.client.OwedTick.Outcome;
import holdfast.client.OwedTick.Result;
import holdfast.client.TickTimes.Span;
import holdfast.client.internal.ScheduleControl;
import holdfast.client.internal.transport.EventLoop;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Handles the ticks of one job, one after the other. Each pass handles a tick, gets an answer or sleeps. */
final class JobLoop implements Schedule, ScheduleControl, Runnable {
    /** Short sleeps follow the wall clock, which can be set meanwhile. */
    private static final long SLEEP_MS = 1_000;
    /** A restart, or one old server among new ones, passes within this time and is not reported. */
    private static final long FAILURE_GRACE_MS = 3_000;

    private static final long MINUTE_MS = 60_000;
    /** The reasons of a mistake in the job or in the client's settings. */
    private static final Set<String> INVALID = Set.of("", "FIELD_INVALID", "INTENTS_NOT_KEPT");

    /** Ends the loop and its waits. */
    final StopSignal stop = new StopSignal();
    /** Asks a run to stop. This fires with {@link #stop} or after it. */
    private final StopSignal runStop = new StopSignal();

    private final Jobs jobs;
    private final JobPorts ports;
    private final ScheduledJob job;
    private final TickTimes times;
    private final SkippedTicks skipped;
    /** Completes when a server has first judged the job, or at a stop. */
    private final Latch<Boolean> judged = new Latch<>();

    private volatile @Nullable Thread thread;
    private volatile boolean hasStarted;
    private volatile @Nullable HoldfastException refusal;
    private long handled = -1;
    private boolean isBehind;
    /** When to ask again for a list that is stale, but still has ticks. */
    private long retryAtMs;
    /** While questions to the server fail, this is when to report that. Otherwise it is 0. */
    private long reportAtMs;

    JobLoop(Jobs jobs, ScheduledJob job, TickTimes times) {
        this.jobs = jobs;
        this.job = job;
        this.times = times;
        ports = jobs.ports;
        skipped = new SkippedTicks(jobs, job, times, stop);
    }

    @Override
    public boolean awaitStart(Duration timeout) {
        judged.await(Arguments.waitNanos("timeout", timeout));
        HoldfastException known = refusal;
        if (known == null || hasStarted) {
            return hasStarted;
        }
        close();
        throw new RefusedException("job cannot run: " + job.name() + ": " + known.getMessage(), known.reason());
    }

    @Override
    public void close() {
        endTicks();
        runStop.fire();
    }

    @Override
    public void endTicks() {
        stop.fire();
        judged.complete(true);
    }

    @Override
    public boolean isAlive() {
        Thread own = thread;
        return own != null && own.isAlive();
    }

    @Override
    public boolean waitsForOwnClient() {
        Thread own = thread;
        return own != null && ports.waitsForOwnClient(own);
    }

    @Override
    public void run() {
        thread = Thread.currentThread();
        while (!stop.hasFired()) {
            try {
                pass();
            } catch (RuntimeException | Error unexpected) {
                // The next pass looks at the same tick again, and its record decides.
                report(unexpected, null);
                pauseAfterError();
            }
        }
        skipped.warn(true);
    }

    private void pauseAfterError() {
        try {
            ports.sleep(SLEEP_MS, stop);
        } catch (OutOfMemoryError again) {
            EventLoop.pauseAfterError();
        }
    }

    private void pass() {
        long now = ports.wallMs();
        Span tick = times.around(now);
        if (tick != null && tick.at() < handled && !isBehind) {
            isBehind = true;
            jobs.warn("tick skipped: the clock was set back, so " + job.name() + " has no tick here until after "
                    + Instant.ofEpochMilli(handled));
        }
        if (hasStarted && tick != null && tick.at() > handled) {
            handle(tick);
            return;
        }
        boolean mustAsk = !hasStarted || tick == null || (times.isStale(now) && ports.monotonicMs() >= retryAtMs);
        if (!mustAsk || !tryToPrepare()) {
            ports.sleep(hasStarted && tick != null ? Math.min(SLEEP_MS, tick.next() - ports.wallMs()) : SLEEP_MS, stop);
        }
    }

    private boolean tryToPrepare() {
        long began = ports.monotonicMs();
        try {
            times.refresh(ports.wallMs(), stop);
            if (!hasStarted) {
                start();
            }
            reportAtMs = 0;
            return true;
        } catch (ClientClosedException stopped) {
            return false;
        } catch (HoldfastException failure) {
            retryAtMs = ports.monotonicMs() + SLEEP_MS;
            reportAtMs = reportAtMs == 0 ? began + FAILURE_GRACE_MS : reportAtMs;
            if (!hasStarted && isInvalid(failure)) {
                // Nobody may be waiting for the start, so the job is reported until it is closed or the server is
                // fixed.
                report(failure, null);
                refusal = failure;
                judged.complete(true);
                ports.sleep(MINUTE_MS, stop);
            } else if (ports.monotonicMs() >= reportAtMs) {
                reportAtMs = ports.monotonicMs() + MINUTE_MS;
                report(failure, null);
            }
            return false;
        }
    }

    private static boolean isInvalid(HoldfastException failure) {
        return failure instanceof RefusedException && INVALID.contains(failure.reason());
    }

    private void start() {
        try {
            check();
        } catch (RefusedException denial) {
            if (isInvalid(denial)) {
                throw denial;
            }
            // Permissions can be reloaded before the tick is due.
            report(explainDenial(denial), null);
        }
        if (!times.warning().isEmpty()) {
            jobs.warn("ambiguous schedule: " + job.name() + ": " + times.warning());
        }
        if (job.startMs > ports.wallMs()) {
            jobs.warn("job not running yet: " + job.name() + " runs no tick up to its startingAfter of "
                    + Instant.ofEpochMilli(job.startMs));
        }
        hasStarted = true;
        judged.complete(true);
        jobs.keepDeclared(job, stop);
    }

    /** Finds what will make the job fail when its tick is due, which may be hours away. */
    private void check() {
        jobs.records.read(job, 0, 0, stop);
        touch(job.keyLock(Records.keyOf(job.name(), 0)));
        // Until the start, replicas in other languages may run ticks without a record, and would skip one if the job's
        // lock were taken at its time.
        long now = ports.wallMs();
        Span tick = times.around(now);
        if (tick != null && (tick.at() > job.startMs || Math.min(now - tick.at(), tick.next() - now) > MINUTE_MS)) {
            touch(job.runLock);
        }
    }

    private void touch(Request lock) {
        try {
            ports.acquire(lock, 0, stop).startRelease();
        } catch (LockHeldException held) {
            // The request was valid and permitted.
        }
    }

    private void handle(Span tick) {
        skipped.onTaken(tick);
        Result result = new OwedTick(jobs, job, tick, stop, runStop, () -> skipped.onHandled(tick)).await();
        handled = tick.at();
        isBehind = false;
        if (result.outcome() == Outcome.LATE) {
            skipped.onLate(tick);
        } else {
            skipped.onHandled(tick);
        }
        Throwable error = result.error();
        if (result.outcome() == Outcome.OVERLAP) {
            jobs.warn("tick skipped: the previous run of " + job.name() + " is still going");
        } else if (error != null) {
            report(result.outcome() == Outcome.NOT_RUN ? explainDenial(error) : error, Instant.ofEpochMilli(tick.at()));
        }
    }

    private Throwable explainDenial(Throwable error) {
        if (!(error instanceof RefusedException denial) || !denial.reason().equals("NOT_PERMITTED")) {
            return error;
        }
        String resource = escape(jobs.records.namespace).replace("/", "%2F") + "/" + escape(job.name());
        String remedy = "\nThe job needs this line in the server's permissions file:\n<identity> schedule ";
        return new RefusedException(denial.getMessage() + remedy + resource, denial.reason());
    }

    private static String escape(String name) {
        return name.replace("%", "%25").replace(" ", "%20").replace("#", "%23").replace("*", "%2A");
    }

    /** Throws nothing, whatever the handler and the logger do. */
    private void report(Throwable error, @Nullable Instant tick) {
        try {
            if (!isHandled(error, tick)) {
                String what =
                        tick == null ? "job cannot run: " + job.name() : "tick failed: " + job.name() + " at " + tick;
                ports.log(Level.ERROR, what + ": " + error.getMessage(), error);
            }
        } catch (RuntimeException | Error whileLogging) {
            // There is nowhere left to report it.
        }
    }

    private boolean isHandled(Throwable error, @Nullable Instant tick) {
        try {
            if (job.errorHandler != null) {
                job.errorHandler.onError(error, tick);
                return true;
            }
        } catch (Throwable failure) {
            ports.log(Level.ERROR, "error handler failed: " + job.name(), failure);
        }
        return false;
    }

    @Override
    public String toString() {
        return "schedule of " + job.name();
    }
}
