package holdfast.client;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.SECOND;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.Log;
import holdfast.client.internal.session.Failure;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.transport.UnaryCalls;
import holdfast.client.internal.transport.UnaryCalls.Answer;
import holdfast.client.internal.wire.DeclareJobRequest;
import holdfast.client.internal.wire.ScheduleServiceGrpc;
import io.grpc.MethodDescriptor;
import io.netty.util.concurrent.DefaultThreadFactory;
import java.lang.System.Logger.Level;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Gives jobs the real clocks, and the client's session and unary calls. */
final class SessionJobPorts implements JobPorts {
    private final Lifetime lifetime;
    private final UnaryCalls calls;
    private final String namespace;
    /** Starts its threads with the first task. */
    private final ScheduledThreadPoolExecutor timers = new ScheduledThreadPoolExecutor(
            2, new DefaultThreadFactory("holdfast-jobs", true), new ThreadPoolExecutor.DiscardPolicy());
    /** Has a thread of its own, so that a declaration that hangs delays no other task. */
    private final ScheduledThreadPoolExecutor declarations = new ScheduledThreadPoolExecutor(
            1, new DefaultThreadFactory("holdfast-declarations", true), new ThreadPoolExecutor.DiscardPolicy());

    SessionJobPorts(Lifetime lifetime, UnaryCalls calls, String namespace) {
        this.lifetime = lifetime;
        this.calls = calls;
        this.namespace = namespace;
    }

    @Override
    public long wallMs() {
        return System.currentTimeMillis();
    }

    @Override
    public long monotonicMs() {
        return EventLoop.now().monotonic() / MILLISECOND;
    }

    @Override
    public void sleep(long ms, StopSignal stop) {
        stop.fired.awaitUninterruptibly(ms * MILLISECOND);
    }

    @Override
    public void later(long ms, Runnable task) {
        var _ = timers.schedule(task, ms, TimeUnit.MILLISECONDS);
    }

    @Override
    public <Q, R> R call(MethodDescriptor<Q, R> method, Q request, long limitMs, StopSignal stop) {
        if (!lifetime.warm.isDone()) {
            lifetime.loop.execute(lifetime::warmUp);
            lifetime.warm.awaitUninterruptibly(Lifetime.WARM_UP_LIMIT);
        }
        var latch = new Latch<Answer<R>>();
        var none = new Answer<R>(null, Failure.unavailable("no answer in time"), false);
        Answer<R> answer = stop.during(() -> latch.complete(none), () -> {
            if (!latch.isDone()) {
                calls.start(method, request, Runnable::run, latch::complete);
                latch.awaitUninterruptibly(limitMs * MILLISECOND);
            }
            return latch.isDone() ? latch.get() : none;
        });
        R response = answer.response();
        if (response != null) {
            return response;
        }
        if (stop.hasFired()) {
            throw new ClientClosedException();
        }
        Failure failure = requireNonNull(answer.failure());
        if (answer.lacksMethod()) {
            String problem = "route missing: a proxy or the server does not serve this call";
            throw new UnavailableException(problem + " (" + failure.message() + ")", "", null);
        }
        throw HoldfastException.of(failure);
    }

    @Override
    public void declare(DeclareJobRequest request, long delayMs, StopSignal stop, Consumer<Boolean> onEnd) {
        Runnable task = () -> {
            if (!stop.hasFired()) {
                var stored = new Latch<Boolean>();
                calls.startInBackground(ScheduleServiceGrpc.getDeclareJobMethod(), request, stored::complete);
                // Closing the client interrupts this wait.
                stored.await(2 * UnaryCalls.BACKGROUND_TIMEOUT_SECONDS * SECOND);
                onEnd.accept(stored.isDone() && stored.get());
            }
        };
        var _ = declarations.schedule(task, delayMs, TimeUnit.MILLISECONDS);
    }

    @Override
    public SessionLease acquire(Request request, long waitMs, StopSignal stop) {
        long end = monotonicMs() + waitMs;
        while (true) {
            Thread.interrupted();
            var acquisition =
                    new Acquisition(lifetime, namespace, request, Math.max(0, end - monotonicMs()) * MILLISECOND);
            acquisition.hasFunction = true;
            try {
                acquisition.submit();
                return (SessionLease)
                        stop.during(() -> lifetime.loop.execute(acquisition::askToStop), acquisition::await);
            } catch (WaitInterruptedException interrupt) {
                // The interrupt has cancelled the request, but only a stop may end the wait.
            }
        }
    }

    @Override
    public boolean waitsForOwnClient(Thread thread) {
        var answer = new Latch<Boolean>();
        if (lifetime.loop.offer(() -> answer.complete(lifetime.waitsForOwnClient(thread)))) {
            answer.awaitUninterruptibly(SECOND);
        }
        return answer.isDone() && answer.get();
    }

    @Override
    public void log(Level level, String message, @Nullable Throwable cause) {
        Log.sink.write(level, message, cause);
    }

    void close() {
        timers.shutdownNow();
        declarations.shutdownNow();
    }
}
