package holdfast.client.internal.transport;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.session.Failure;
import holdfast.client.internal.session.Ports;
import holdfast.client.internal.session.SessionStream;
import holdfast.client.internal.wire.LeaseServiceGrpc;
import holdfast.client.internal.wire.SessionRequest;
import holdfast.client.internal.wire.SessionResponse;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** Carries one stream on a channel of its own. Of a server's IP addresses, the first that connects gets the stream. */
final class GrpcCarrier implements Ports.Carrier {
    /** How long an address is tried alone. */
    private static final long HEAD_START = 500 * MILLISECOND;

    private final Dialer dialer;
    private final EventLoop loop;
    private final SessionStream stream;
    private final Address server;
    private final Queue<InetSocketAddress> untried = new ArrayDeque<>();
    private final List<Call> calls = new ArrayList<>();
    private Metadata headers = new Metadata();
    private @Nullable SSLContext tls;
    private @Nullable InetSocketAddress latestAddress;
    private @Nullable Call chosen;
    private @Nullable Failure failure;
    private boolean hasEnded;

    GrpcCarrier(Dialer dialer, SessionStream stream, @Nullable GrpcCarrier previous) {
        this.dialer = dialer;
        this.stream = stream;
        loop = dialer.loop;
        server = dialer.servers.get(stream.server);
        latestAddress = previous == null ? null : previous.latestAddress;
    }

    void start() {
        post(() -> {
            try {
                loop.connectors.execute(this::prepare);
            } catch (OutOfMemoryError noThread) {
                // Only this attempt fails. A recovery would also end the stream that still extends the leases.
                stream.onEnded(Failure.unavailable(server + ": " + noThread));
            }
        });
    }

    /** Runs outside the loop, which touches these fields only afterwards. */
    private void prepare() {
        try {
            headers = dialer.loadHeaders();
            tls = dialer.loadTls();
            untried.addAll(dialer.resolve(server, latestAddress));
            post(this::tryNextAddress);
        } catch (UnknownHostException | RuntimeException error) {
            post(() -> stream.onEnded(dialer.describe(server, error)));
        }
    }

    private void tryNextAddress() {
        InetSocketAddress address = untried.poll();
        if (address != null) {
            latestAddress = address;
            var call = new Call(address);
            calls.add(call);
            call.start();
            loop.schedule(HEAD_START, () -> post(this::tryNextAddress));
        }
    }

    /** The tasks that are already queued add their frames to the same message. */
    @Override
    public void wake() {
        post(this::flush);
    }

    private void flush() {
        while (chosen != null && chosen.grpc.isReady()) {
            SessionRequest message = stream.nextMessage();
            if (message == null) {
                return;
            }
            chosen.grpc.sendMessage(message);
        }
    }

    @Override
    public void end() {
        hasEnded = true;
        calls.forEach(call -> call.channel.shutdownNow());
    }

    /** Runs a step in a turn of its own, because gRPC may call back at once. A failed step leads to a new stream. */
    private void post(Runnable step) {
        loop.execute(() -> {
            try {
                if (!hasEnded) {
                    step.run();
                }
            } catch (RuntimeException | Error error) {
                stream.onEnded(Failure.unavailable(server + ": " + error));
                throw error;
            }
        });
    }

    /** The call at one IP address. */
    private final class Call extends ClientCall.Listener<SessionResponse> {
        private final InetSocketAddress address;
        private final ManagedChannel channel;
        private final ClientCall<SessionRequest, SessionResponse> grpc;

        Call(InetSocketAddress address) {
            this.address = address;
            channel = dialer.newChannel(server, address, tls);
            grpc = channel.newCall(LeaseServiceGrpc.getSessionMethod(), CallOptions.DEFAULT);
        }

        void start() {
            var ownHeaders = new Metadata();
            ownHeaders.merge(headers);
            grpc.start(this, ownHeaders);
            grpc.request(1);
        }

        @Override
        public void onReady() {
            post(() -> {
                if (chosen == null) {
                    choose();
                }
                flush();
            });
        }

        private void choose() {
            chosen = this;
            latestAddress = address;
            untried.clear();
            calls.stream().filter(other -> other != this).forEach(other -> other.channel.shutdownNow());
            stream.onConnected();
            // A GOAWAY takes the channel out of READY, while the call continues.
            channel.notifyWhenStateChanged(
                    ConnectivityState.CONNECTING,
                    () -> channel.notifyWhenStateChanged(ConnectivityState.READY, () -> post(stream::onGoingAway)));
        }

        @Override
        public void onMessage(SessionResponse message) {
            post(() -> {
                if (chosen == this) {
                    dialer.hasWorked = true;
                    grpc.request(1);
                    stream.onMessage(message.getFramesList());
                }
            });
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            post(() -> onFailed(dialer.describe(server, status.asException(trailers))));
        }

        private void onFailed(Failure cause) {
            channel.shutdownNow();
            calls.remove(this);
            if (chosen == this) {
                stream.onEnded(cause);
            } else if (chosen == null) {
                // A mistake in the settings says more than another address's refused connection.
                Failure worst = failure == null || failure.isTransient() ? cause : failure;
                failure = worst;
                tryNextAddress();
                if (calls.isEmpty()) {
                    stream.onEnded(worst);
                }
            }
        }
    }
}
