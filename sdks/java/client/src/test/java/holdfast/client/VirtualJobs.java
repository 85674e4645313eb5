package holdfast.client;

import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.session.Deadline;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.wire.BeginRequest;
import holdfast.client.internal.wire.BeginResponse;
import holdfast.client.internal.wire.CompleteRequest;
import holdfast.client.internal.wire.CompleteResponse;
import holdfast.client.internal.wire.DeclareJobRequest;
import holdfast.client.internal.wire.FailRequest;
import holdfast.client.internal.wire.FailResponse;
import holdfast.client.internal.wire.GetRequest;
import holdfast.client.internal.wire.GetResponse;
import holdfast.client.internal.wire.GetTicksRequest;
import holdfast.client.internal.wire.GetTicksResponse;
import holdfast.client.internal.wire.Granted;
import holdfast.client.internal.wire.Intent;
import holdfast.client.internal.wire.Intent.State;
import holdfast.client.internal.wire.IntentAttempt;
import holdfast.client.internal.wire.Released;
import io.grpc.MethodDescriptor;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.TreeMap;
import java.util.function.Consumer;

/** A server, its records and a clock that moves only while the code under test waits. Everything runs on one thread. */
final class VirtualJobs implements JobPorts {
    static final long MINUTE = 60_000;
    static final long HOUR = 60 * MINUTE;
    /** 2027-01-15T08:00Z, at which the clock starts. */
    static final long EPOCH = 1_800_000_000_000L;

    private record Timer(long at, int order, Runnable task) {}

    final Jobs jobs = new Jobs(this, "default", "replica");
    final Map<String, Intent> records = new HashMap<>();
    /** The latest lease of each name. */
    final Map<String, SessionLease> leases = new HashMap<>();
    /** Get, Begin, Takeover, Complete, Fail, Withdraw, GetTicks, or Acquire with the name. */
    final List<String> calls = new ArrayList<>();

    final List<String> log = new ArrayList<>();
    /** These get each call before and after the server applies it, and can throw. */
    Consumer<String> before = call -> {};

    Consumer<String> after = call -> {};
    /** The tries to declare a job, by their time. They succeed from {@link #declarableFrom} on. */
    final TreeMap<Long, DeclareJobRequest> declarations = new TreeMap<>();

    long declarableFrom;
    long now;
    long clockStep;

    private final Lifetime lifetime = new Lifetime(new EventLoop(), null, null);
    private final PriorityQueue<Timer> timers =
            new PriorityQueue<>(Comparator.comparingLong(Timer::at).thenComparingInt(Timer::order));
    private int sequence;

    VirtualJobs() {
        // Leases get no other events than those of the test.
        lifetime.loop.stop();
    }

    static UnavailableException outage() {
        return new UnavailableException("unavailable: no server", "", null);
    }

    /** Returns the state of a tick's record, which is unspecified if there is none. */
    State stateOf(String job, long at) {
        return records.getOrDefault(Records.keyOf(job, at), Intent.getDefaultInstance())
                .getState();
    }

    void pass(long ms) {
        sleep(ms, new StopSignal());
    }

    @Override
    public long wallMs() {
        return EPOCH + now + clockStep;
    }

    @Override
    public long monotonicMs() {
        return now;
    }

    @Override
    public void sleep(long ms, StopSignal stop) {
        long end = now + Math.max(0, ms);
        while (!stop.hasFired() && !timers.isEmpty() && timers.peek().at() <= end) {
            now = Math.max(now, timers.peek().at());
            timers.poll().task().run();
        }
        now = stop.hasFired() ? now : Math.max(now, end);
    }

    @Override
    public void later(long ms, Runnable task) {
        timers.add(new Timer(now + ms, ++sequence, task));
    }

    @Override
    public void declare(DeclareJobRequest request, long delayMs, StopSignal stop, Consumer<Boolean> onEnd) {
        later(delayMs, () -> {
            if (!stop.hasFired()) {
                declarations.put(now, request);
                onEnd.accept(now >= declarableFrom);
            }
        });
    }

    @Override
    public boolean waitsForOwnClient(Thread thread) {
        return false;
    }

    @Override
    public void log(Level level, String message, Throwable cause) {
        log.add(message);
    }

    private void receive(String call, StopSignal stop) {
        if (stop.hasFired()) {
            throw new ClientClosedException();
        }
        calls.add(call);
        before.accept(call);
    }

    @Override
    public SessionLease acquire(Request request, long waitMs, StopSignal stop) {
        try {
            receive("Acquire " + request, stop);
        } catch (LockHeldException held) {
            sleep(waitMs, stop);
            throw stop.hasFired() ? new ClientClosedException() : held;
        }
        var grant = Granted.newBuilder().setLeaseId("lease-" + ++sequence).addTokens(sequence);
        var acquisition = new Acquisition(lifetime, "default", request, 0);
        var lease = new SessionLease(acquisition, grant.build(), new Deadline(EventLoop.now(), 3_600 * SECOND), 0);
        lease.onReleased(Released.Outcome.OUTCOME_RELEASED);
        leases.put(request.toString(), lease);
        return lease;
    }

    @Override
    @SuppressWarnings("unchecked")
    public <Q, R> R call(MethodDescriptor<Q, R> method, Q request, long limitMs, StopSignal stop) {
        String call = method.getBareMethodName();
        call = request instanceof BeginRequest begin && begin.getTakeOver() ? "Takeover" : call;
        call = request instanceof FailRequest fail && !fail.hasFailure() ? "Withdraw" : call;
        receive(call, stop);
        Object response = answer(request);
        after.accept(call);
        return (R) response;
    }

    private Object answer(Object request) {
        return switch (request) {
            case GetTicksRequest get -> {
                // Every expression means hourly.
                var response = GetTicksResponse.newBuilder();
                for (int hour = 0; hour <= 25; hour++) {
                    response.addTicksMs(get.getAtMs() / HOUR * HOUR + hour * HOUR);
                }
                yield response.build();
            }
            case GetRequest get -> {
                Intent known = records.getOrDefault(get.getKey(), Intent.getDefaultInstance());
                yield GetResponse.newBuilder()
                        .setIntent(known)
                        .setKeepMs(168 * HOUR)
                        .build();
            }
            case BeginRequest begin ->
                BeginResponse.newBuilder().setIntent(begin(begin)).build();
            case CompleteRequest complete -> {
                boolean isRecorded =
                        finish(complete.getAttempt(), Intent.newBuilder().setState(State.STATE_DONE));
                yield CompleteResponse.newBuilder().setRecorded(isRecorded).build();
            }
            case FailRequest fail -> {
                var failed = Intent.newBuilder().setState(State.STATE_FAILED).setFailure(fail.getFailure());
                boolean isRecorded = finish(fail.getAttempt(), fail.hasFailure() ? failed : null);
                yield FailResponse.newBuilder().setRecorded(isRecorded).build();
            }
            default -> throw new AssertionError("unexpected request: " + request);
        };
    }

    private Intent begin(BeginRequest request) {
        IntentAttempt attempt = request.getAttempt();
        Intent known = records.get(attempt.getKey());
        if (known != null && (Records.isFinished(known) || !(request.getTakeOver() || isOwner(attempt)))) {
            return known;
        }
        var begun = Intent.newBuilder().setLeaseId(attempt.getLeaseId()).setToken(attempt.getToken());
        records.put(attempt.getKey(), begun.setState(State.STATE_UNKNOWN).build());
        return begun.setState(State.STATE_NEW).build();
    }

    private boolean isOwner(IntentAttempt attempt) {
        Intent known = records.get(attempt.getKey());
        return known != null
                && known.getLeaseId().equals(attempt.getLeaseId())
                && known.getToken() == attempt.getToken();
    }

    private boolean finish(IntentAttempt attempt, Intent.Builder outcome) {
        boolean isOwner = isOwner(attempt);
        if (isOwner) {
            records.compute(attempt.getKey(), (key, begun) -> outcome == null ? null : outcome.build());
        }
        return isOwner;
    }
}
