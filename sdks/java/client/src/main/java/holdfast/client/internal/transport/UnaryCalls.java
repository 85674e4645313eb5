package holdfast.client.internal.transport;

import holdfast.client.internal.session.Failure;
import io.grpc.CallOptions;
import io.grpc.ConnectivityState;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.StreamObserver;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * Makes single tries of unary calls. They share one channel until a try fails, and then move to the next address. A try
 * whose token is refused, as after a rotation, reloads the token and is repeated once, within its first deadline.
 */
public final class UnaryCalls {
    /** A server stores one declaration of a job at a time, so a fleet that starts has to queue. */
    public static final int BACKGROUND_TIMEOUT_SECONDS = 30;

    private static final int TIMEOUT_SECONDS = 3;

    /** Has either a response or a failure. A proxy without the route lacks the method. */
    public record Answer<R>(@Nullable R response, @Nullable Failure failure, boolean lacksMethod) {}

    private record Route(
            int turn, InetSocketAddress address, @Nullable SSLContext tls) {}

    private final Dialer dialer;
    /** Counts the failed routes, and so selects the server and its IP address. */
    private final AtomicInteger turn = new AtomicInteger();
    /** Only the loop changes the route and its channel. */
    private volatile @Nullable Route route;

    private @Nullable ManagedChannel channel;
    private boolean isClosed;

    public UnaryCalls(Dialer dialer) {
        this.dialer = dialer;
    }

    /** Resolves names and reads credentials with {@code preparer}, which may block, and then calls on the loop. */
    public <Q, R> void start(
            MethodDescriptor<Q, R> method, Q request, Executor preparer, Consumer<Answer<R>> onAnswer) {
        new Attempt<>(method, request, false, onAnswer).start(preparer);
    }

    /** Starts a call whose failure moves no other call, and reports whether it succeeds. This may block. */
    public <Q, R> void startInBackground(MethodDescriptor<Q, R> method, Q request, Consumer<Boolean> onEnd) {
        new Attempt<>(method, request, true, answer -> onEnd.accept(answer.response() != null)).prepare();
    }

    /** Call this on the loop. */
    public void close() {
        isClosed = true;
        if (channel != null) {
            channel.shutdownNow();
        }
    }

    private ManagedChannel channelFor(Address server, Route wanted) {
        if (channel == null || route == null || route.turn() < wanted.turn()) {
            if (channel != null) {
                channel.shutdown();
            }
            channel = dialer.newChannel(server, wanted.address(), wanted.tls());
            route = wanted;
        }
        return channel;
    }

    /** A channel that has failed to connect would fail the next call too, even if its server is back by then. */
    private void forgetFailedConnection() {
        if (channel != null && channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
            channel.enterIdle();
        }
    }

    private final class Attempt<Q, R> implements StreamObserver<R> {
        private final int ownTurn = turn.get();
        private final Address server = dialer.servers.get(ownTurn % dialer.servers.size());
        private final MethodDescriptor<Q, R> method;
        private final Q request;
        private final boolean isBackground;
        private final Consumer<Answer<R>> onAnswer;
        private @Nullable Deadline deadline;
        private boolean isRepetition;

        Attempt(MethodDescriptor<Q, R> method, Q request, boolean isBackground, Consumer<Answer<R>> onAnswer) {
            this.method = method;
            this.request = request;
            this.isBackground = isBackground;
            this.onAnswer = onAnswer;
        }

        void start(Executor preparer) {
            try {
                preparer.execute(this::prepare);
            } catch (RejectedExecutionException busy) {
                onError(busy);
            }
        }

        void prepare() {
            try {
                Route chosen = findRoute();
                Metadata headers = dialer.loadHeaders();
                dialer.loop.execute(() -> send(chosen, headers));
            } catch (UnknownHostException | RuntimeException error) {
                onError(error);
            }
        }

        Route findRoute() throws UnknownHostException {
            Route known = route;
            if (known != null && known.turn() >= ownTurn) {
                return known;
            }
            var addresses = dialer.resolve(server, null);
            int round = ownTurn / dialer.servers.size();
            return new Route(ownTurn, addresses.get(round % addresses.size()), dialer.loadTls());
        }

        void send(Route chosen, Metadata headers) {
            if (isClosed) {
                onAnswer.accept(new Answer<>(null, Failure.unavailable("client closed"), false));
                return;
            }
            if (deadline == null) {
                deadline =
                        Deadline.after(isBackground ? BACKGROUND_TIMEOUT_SECONDS : TIMEOUT_SECONDS, TimeUnit.SECONDS);
            }
            var options = CallOptions.DEFAULT.withDeadline(deadline);
            var call = MetadataUtils.newAttachHeadersInterceptor(headers)
                    .interceptCall(method, options, channelFor(server, chosen));
            ClientCalls.asyncUnaryCall(call, request, this);
        }

        @Override
        public void onNext(R response) {
            dialer.hasWorked = true;
            onAnswer.accept(new Answer<>(response, null, false));
        }

        @Override
        public void onError(Throwable error) {
            if (isBackground) {
                dialer.loop.execute(UnaryCalls.this::forgetFailedConnection);
            } else {
                turn.compareAndSet(ownTurn, ownTurn + 1);
            }
            Failure failure = dialer.describe(server, error);
            if (failure.is("UNAUTHENTICATED") && !isRepetition) {
                var repetition = new Attempt<>(method, request, isBackground, onAnswer);
                repetition.isRepetition = true;
                repetition.deadline = deadline;
                repetition.start(dialer.loop.connectors);
                return;
            }
            boolean isUnimplemented = Status.fromThrowable(error).getCode() == Status.Code.UNIMPLEMENTED;
            onAnswer.accept(new Answer<>(null, failure, isUnimplemented && failure.is("")));
        }

        @Override
        public void onCompleted() {}
    }
}
