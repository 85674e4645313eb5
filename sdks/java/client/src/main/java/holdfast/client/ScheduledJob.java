package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.format.DateTimeParseException;
import java.util.Optional;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * A job for {@link Holdfast#schedule}. Each scheduled time, a <em>tick</em>, runs on one of the replicas that have it.
 *
 * <pre>{@code
 * ScheduledJob.cron("billing", "0 0 3 * * *", "Europe/Berlin")
 *         .startingAfter("2027-01-01T15:00+01:00")
 *         .within(Duration.ofHours(6))
 *         .runs((lease, tick) -> bill(tick, lease.token()))
 * }</pre>
 */
public final class ScheduledJob {
    private static final int MAX_NAME_BYTES = 256;
    private static final Duration MIN_INTERVAL = Duration.ofMillis(100);
    private static final Duration MAX_INTERVAL = Duration.ofDays(366);
    private static final Pattern WHOLE_HOURS = Pattern.compile("(?:GMT|UTC)?([+-])0?(\\d\\d??)(?::?00)?");

    /** The work of a job. */
    @FunctionalInterface
    public interface Work {
        /**
         * Does the work of one tick under the lock with the job's name, and returns when it is finished. Do not close
         * the lease. An exception records the tick as failed, and it is not repeated.
         */
        void run(Lease lease, Instant tick) throws Exception;
    }

    /** Gets the errors of a job, on the job's thread. */
    @FunctionalInterface
    public interface ErrorHandler {
        /** The tick is null if the error concerns the whole job. */
        void onError(Throwable error, @Nullable Instant tick);
    }

    /** The first required step after the schedule. */
    public interface NeedsStart {
        /**
         * Sets the time up to which no tick runs, such as {@code 2027-01-01T15:00+01:00}. It must be a fixed time,
         * equal on all replicas. When you replace another scheduler or change the schedule, choose one after the end
         * of that rollout, because a tick that ran without a record would run again.
         */
        NeedsWindow startingAfter(String time);
    }

    /** The second required step after the schedule. */
    public interface NeedsWindow {
        /** Sets how late a tick may start after an outage or a long run. A tick also ends when the next is due. */
        Builder within(Duration window);
    }

    /** The optional settings of a job, and its work. */
    public static final class Builder {
        private final String name;
        private final TickTimes.Rule rule;
        private final long startMs;
        private final long windowMs;
        private Request runLock;
        private boolean retriesUnknown;
        private @Nullable ErrorHandler errorHandler;

        private Builder(String name, TickTimes.Rule rule, long startMs, Duration window) {
            this.name = name;
            this.rule = rule;
            this.startMs = startMs;
            windowMs = Arguments.positiveMillis("within of the job " + name, window);
            Arguments.require(windowMs >= 1_000, "within of the job " + name, "give at least a second");
            runLock = Request.exclusive(name);
        }

        /** Sets how long the job's locks outlast a crash or an outage. The default is the server's. */
        public Builder ttl(Duration ttl) {
            Arguments.positiveMillis("ttl of the job " + name, ttl);
            runLock = runLock.ttl(ttl);
            return this;
        }

        /** Ends a run's lease after this time. Without it, a run that hangs blocks the job on every replica. */
        public Builder maxHold(Duration hold) {
            Arguments.positiveMillis("maxHold of the job " + name, hold);
            runLock = runLock.maxHold(hold);
            return this;
        }

        /**
         * Repeats a tick whose outcome is unknown: its run crashed, lost its lease, or heard of a stop. A run has heard
         * of a stop once {@link Lease#awaitStop} or {@link Lease#isRevoked} has returned true or an {@link Lease#onStop}
         * listener has been called, even if it then finished its work. Set this only if the work is safe to repeat.
         */
        public Builder retryUnknown() {
            retriesUnknown = true;
            return this;
        }

        /** Sends every error to a handler instead of the log. */
        public Builder onError(ErrorHandler handler) {
            errorHandler = requireNonNull(handler, "handler");
            return this;
        }

        /** Returns the finished job, which does nothing until it is scheduled. */
        public ScheduledJob runs(Work work) {
            return new ScheduledJob(this, requireNonNull(work, "work"));
        }
    }

    final TickTimes.Rule rule;
    final long startMs;
    final long windowMs;
    final Request runLock;
    final boolean retriesUnknown;
    final @Nullable ErrorHandler errorHandler;
    final Work work;
    private final String name;

    private ScheduledJob(Builder builder, Work work) {
        name = builder.name;
        rule = builder.rule;
        startMs = builder.startMs;
        windowMs = builder.windowMs;
        runLock = builder.runLock;
        retriesUnknown = builder.retriesUnknown;
        errorHandler = builder.errorHandler;
        this.work = work;
    }

    /**
     * Begins a job with a cron expression, which the server checks and evaluates.
     *
     * @param expression five fields, six with the seconds first, or a name such as {@code @daily}
     * @param timeZone an IANA name, such as {@code Europe/Berlin} or {@code UTC}, or whole hours such as {@code GMT+8}
     */
    public static NeedsStart cron(String name, String expression, String timeZone) {
        Arguments.name("timeZone of the job " + name, timeZone);
        Arguments.require(
                !requireNonNull(expression, "expression").isBlank(), "cron of the job " + name, "it is empty");
        return begin(name, new TickTimes.Rule(expression, toIanaName(timeZone), 0));
    }

    /** The server knows only IANA's names, whose offsets have the opposite sign. */
    private static String toIanaName(String zone) {
        var offset = WHOLE_HOURS.matcher(zone);
        return offset.matches() ? "Etc/GMT" + (offset.group(1).equals("+") ? "-" : "+") + offset.group(2) : zone;
    }

    /** Begins a job with a tick at each multiple of an interval since 1970. */
    public static NeedsStart every(String name, Duration interval) {
        boolean isValid = requireNonNull(interval, "interval").compareTo(MIN_INTERVAL) >= 0
                && interval.compareTo(MAX_INTERVAL) <= 0
                && interval.equals(Duration.ofMillis(interval.toMillis()));
        Arguments.require(isValid, "interval of the job " + name, "give whole milliseconds, from 100 ms to 366 days");
        return begin(name, new TickTimes.Rule("", "", interval.toMillis()));
    }

    private static NeedsStart begin(String name, TickTimes.Rule rule) {
        int bytes = Records.lockOf(Records.keyOf(Arguments.name("job name", name), 0))
                .getBytes(UTF_8)
                .length;
        Arguments.require(bytes <= MAX_NAME_BYTES, "job name " + name, "it is too long for the keys of its records");
        return time -> {
            long startMs = parseStart(name, time);
            return window -> new Builder(name, rule, startMs, window);
        };
    }

    private static long parseStart(String name, String time) {
        try {
            return OffsetDateTime.parse(requireNonNull(time, "time"))
                    .toInstant()
                    .toEpochMilli();
        } catch (DateTimeParseException | ArithmeticException malformed) {
            String remedy = "give a fixed time with an offset, such as 2027-01-01T15:00+01:00, not \"" + time + "\"";
            throw new IllegalArgumentException("invalid startingAfter of the job " + name + ": " + remedy, malformed);
        }
    }

    /** Returns the name of the job, and of the lock that its runs hold. */
    public String name() {
        return name;
    }

    /** Returns the cron expression, or nothing for a job with an interval. */
    public Optional<String> cronExpression() {
        return rule.isInterval() ? Optional.empty() : Optional.of(rule.cron());
    }

    /** Returns the request for the lock of a record, which has the run's TTL but no maximum hold. */
    Request keyLock(String key) {
        Request request = Request.exclusive(Records.lockOf(key));
        return runLock.terms.hasTtlMs() ? request.ttl(Duration.ofMillis(runLock.terms.getTtlMs())) : request;
    }

    @Override
    public String toString() {
        return "job " + name;
    }
}
