package holdfast.client;

import holdfast.client.internal.CronDialects;
import holdfast.client.internal.ScheduleControl;
import holdfast.client.internal.wire.DeclareJobRequest;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;

/** What the scheduled jobs of one client share. They follow client/src/jobs/README.md, as the other clients do. */
final class Jobs {
    /** Beyond this many names or rules, the client forgets those that it does not use. */
    private static final int MAX_REMEMBERED = 10_000;

    private static final long DAY_MS = 86_400_000;
    /** A failed declaration is repeated after one to two times this. */
    private static final long DECLARATION_RETRY_MS = 120_000;

    /** What outlasts a schedule, because its job can be scheduled again while a run is still going. */
    static final class State {
        /** Set while a tick requests the locks, or runs. */
        final AtomicBoolean isBusy = new AtomicBoolean();
        /** The latest tick whose run has reached a maximum hold. This client does not repeat it. */
        volatile long overrunAt = -1;
    }

    final JobPorts ports;
    final Records records;
    final Withdrawals withdrawals;

    private final Map<String, State> states = new HashMap<>();
    private final Map<String, JobLoop> loops = new HashMap<>();
    private final Map<TickTimes.Rule, TickTimes> times = new HashMap<>();

    Jobs(JobPorts ports, String namespace, String clientName) {
        this.ports = ports;
        records = new Records(ports, namespace, clientName);
        withdrawals = new Withdrawals(ports, records);
    }

    /** Returns a loop that has not been started. It keeps the job's name until it is stopped. */
    synchronized JobLoop add(ScheduledJob job) {
        CronDialects.check(job.name(), job.rule.cron());
        loops.values().removeIf(loop -> loop.stop.hasFired());
        String remedy = "this client has scheduled it already; give each job a name of its own, and do not schedule"
                + " the jobs of a Spring bean yourself";
        Arguments.require(!loops.containsKey(job.name()), "job name " + job.name(), remedy);
        if (times.size() >= MAX_REMEMBERED) {
            times.clear();
        }
        var loop = new JobLoop(this, job, times.computeIfAbsent(job.rule, rule -> new TickTimes(ports, rule)));
        loops.put(job.name(), loop);
        return loop;
    }

    synchronized List<ScheduleControl> schedules() {
        return List.copyOf(loops.values());
    }

    synchronized State stateOf(ScheduledJob job) {
        if (states.size() >= MAX_REMEMBERED) {
            states.entrySet()
                    .removeIf(entry -> !loops.containsKey(entry.getKey())
                            && !entry.getValue().isBusy.get());
        }
        return states.computeIfAbsent(job.name(), name -> new State());
    }

    /** Tells the servers a job's schedule now and then daily, so that they notice if the job stops. */
    void keepDeclared(ScheduledJob job, StopSignal stop) {
        var request = DeclareJobRequest.newBuilder()
                .setNamespace(records.namespace)
                .setName(job.name())
                .setCron(job.rule.cron())
                .setTimeZone(job.rule.timeZone())
                .setEveryMs(job.rule.everyMs())
                .setSinceMs(job.startMs);
        declareAfter(0, request.build(), stop);
    }

    private void declareAfter(long delayMs, DeclareJobRequest request, StopSignal stop) {
        ports.declare(request, delayMs, stop, isStored -> {
            long retryMs = ThreadLocalRandom.current().nextLong(DECLARATION_RETRY_MS, 2 * DECLARATION_RETRY_MS);
            declareAfter(isStored ? DAY_MS : retryMs, request, stop);
        });
    }

    void warn(String message) {
        ports.log(Level.WARNING, message, null);
    }

    /** Call this when the client's leases have ended. Other threads that close the client wait for the first. */
    void close() {
        synchronized (records) {
            withdrawals.finish();
            records.closed.fire();
        }
    }
}
