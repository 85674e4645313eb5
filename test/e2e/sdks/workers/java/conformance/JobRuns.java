package conformance;

import static conformance.Worker.emit;
import static conformance.Worker.seconds;

import conformance.Worker.Step;
import holdfast.client.Holdfast;
import holdfast.client.Internals;
import holdfast.client.Lease;
import holdfast.client.RefusedException;
import holdfast.client.Schedule;
import holdfast.client.ScheduledJob;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/** One job with a client of its own, for the steps {@code run}, {@code schedule}, {@code act} and {@code end}. */
final class JobRuns {
    /** The error of work that is told to fail. */
    static final class WorkFailed extends Exception {
        private static final long serialVersionUID = 1;

        WorkFailed() {
            super("the work failed");
        }
    }

    final BlockingQueue<String> acts = new LinkedBlockingQueue<>();

    private final Step first;
    private final Holdfast client;
    private final Map<String, String> named;
    private final AtomicBoolean hasRun = new AtomicBoolean();
    private final AtomicBoolean hasEnded = new AtomicBoolean();
    private final CompletableFuture<Runnable> cancel = new CompletableFuture<>();

    JobRuns(Step first, Holdfast client) {
        this.first = first;
        this.client = client;
        named = Map.of("name", first.name());
    }

    /** Takes the step {@code tick}. */
    static void tick(Holdfast client, Step step) {
        var job = settingsOf(step).runs((lease, at) -> {
            if ("fail".equals(step.work())) {
                throw new WorkFailed();
            } else if ("hang".equals(step.work())) {
                emit("held", Map.of());
                await(() -> !lease.isHeld());
            }
        });
        var ended = new CompletableFuture<Map<String, String>>();
        Internals.startTick(client, job, step.at(), (outcome, error) -> ended.complete(fieldsOf(outcome, error)));
        emit("done", ended.join());
    }

    private static ScheduledJob.Builder settingsOf(Step step) {
        var rule = step.cron() != null
                ? ScheduledJob.cron(step.name(), step.cron(), step.timeZone())
                : ScheduledJob.every(step.name(), step.every() == null ? Duration.ofDays(1) : seconds(step.every()));
        var settings = rule.startingAfter(Instant.ofEpochMilli(step.since()).toString())
                .within(seconds(step.within()));
        Optional.ofNullable(step.ttl()).map(Worker::seconds).ifPresent(settings::ttl);
        Optional.ofNullable(step.maxHold()).map(Worker::seconds).ifPresent(settings::maxHold);
        return step.ifUnknown() == null ? settings : settings.retryUnknown();
    }

    private static Map<String, String> fieldsOf(String outcome, Throwable error) {
        return error == null ? Map.of("outcome", outcome) : Worker.describe(error);
    }

    private void report(String event, String outcome, Throwable error) {
        var fields = new HashMap<>(fieldsOf(outcome, error));
        fields.putAll(named);
        emit(event, fields);
    }

    void run(Step step) {
        var job = settingsOf(step).runs(this::work);
        cancel.complete(
                Internals.startTick(client, job, step.at(), (outcome, error) -> report("done", outcome, error)));
    }

    void schedule() {
        try {
            Schedule schedule = client.schedule(settingsOf(first)
                    .onError((error, at) -> report("error", null, error))
                    .runs(this::work));
            cancel.complete(() -> {
                schedule.close();
                Thread running = Thread.currentThread();
                inBackground(() -> {
                    await(() -> !running.isAlive());
                    reportEnd("cancelled", null);
                });
            });
            schedule.awaitStart(Duration.ofDays(1));
        } catch (IllegalArgumentException | RefusedException invalid) {
            reportEnd(null, invalid);
        }
    }

    void end() {
        close();
        emit("closed", named);
    }

    private void close() {
        client.shutdown(seconds(first.grace() == null ? 60 : first.grace()));
        if (first.step().equals("schedule")) {
            reportEnd("ok", null);
        }
    }

    private void reportEnd(String outcome, Throwable error) {
        if (!hasEnded.getAndSet(true)) {
            report("done", outcome, error);
        }
    }

    private void work(Lease lease, Instant at) throws Exception {
        emit("held", Map.of("name", first.name(), "at", at.toEpochMilli(), "token", Long.toString(lease.token())));
        if ("fail".equals(first.work())) {
            throw new WorkFailed();
        }
        if (!hasRun.getAndSet(true) && (first.step().equals("run") || "acts".equals(first.work()))) {
            followActs(lease);
        } else {
            Thread.sleep(seconds(first.lasts()));
            emit("freed", Map.of("name", first.name(), "at", at.toEpochMilli()));
        }
    }

    private void followActs(Lease lease) throws Exception {
        for (String act = acts.take(); !act.equals("return"); act = acts.take()) {
            switch (act) {
                case "throw" -> throw new WorkFailed();
                case "close", "leave" -> {
                    inBackground(this::close);
                    await(() -> Internals.isDraining(client));
                }
                case "cancel" -> cancel.get().run();
                case "await-revocation" -> await(() -> Internals.isRevoked(lease));
                case "await-loss" -> await(() -> !lease.isHeld());
                case "await-stop" -> await(() -> lease.awaitStop(Duration.ZERO));
                default -> throw new UnsupportedOperationException(act);
            }
            emit("acted", named);
        }
    }

    static void inBackground(Runnable task) {
        new Thread(task).start();
    }

    private static void await(BooleanSupplier condition) {
        while (!condition.getAsBoolean()) {
            LockSupport.parkNanos(50_000_000);
        }
    }
}
