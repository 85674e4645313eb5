package holdfast.client.internal.transport;

import holdfast.client.internal.session.Failure;
import holdfast.client.internal.wire.CurrentHolder;
import holdfast.client.internal.wire.GetHoldersRequest;
import holdfast.client.internal.wire.GetHoldersResponse;
import holdfast.client.internal.wire.LockServiceGrpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.StreamObserver;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** Makes single tries of GetHolders. They share one channel until a try fails, and then move to the next address. */
public final class HolderQueries {
    private static final int TIMEOUT_SECONDS = 3;

    /** The holders, unless the try has failed. */
    public record Answer(
            List<CurrentHolder> holders, @Nullable Failure failure) {}

    private record Route(
            int turn, InetSocketAddress address, @Nullable SSLContext tls) {}

    private final Dialer dialer;
    /** Counts the failed routes, and so selects the server and its IP address. */
    private final AtomicInteger turn = new AtomicInteger();
    /** Only the loop changes the route and its channel. */
    private volatile @Nullable Route route;

    private @Nullable ManagedChannel channel;
    private boolean isClosed;

    public HolderQueries(Dialer dialer) {
        this.dialer = dialer;
    }

    /** Resolves names and reads credentials on the caller's thread, and then starts the call on the loop. */
    public CompletableFuture<Answer> ask(String namespace, String name) {
        var attempt = new Attempt(turn.get());
        try {
            Route chosen = attempt.findRoute();
            Metadata headers = dialer.loadHeaders();
            var request = GetHoldersRequest.newBuilder()
                    .setNamespace(namespace)
                    .setName(name)
                    .build();
            dialer.loop.execute(() -> attempt.send(chosen, headers, request));
        } catch (UnknownHostException | RuntimeException error) {
            attempt.onError(error);
        }
        return attempt.answer;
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

    private final class Attempt implements StreamObserver<GetHoldersResponse> {
        private final CompletableFuture<Answer> answer = new CompletableFuture<>();
        private final int ownTurn;
        private final Address server;

        Attempt(int ownTurn) {
            this.ownTurn = ownTurn;
            server = dialer.servers.get(ownTurn % dialer.servers.size());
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

        void send(Route chosen, Metadata headers, GetHoldersRequest request) {
            if (isClosed) {
                answer.complete(new Answer(List.of(), Failure.unavailable("client closed")));
                return;
            }
            LockServiceGrpc.newStub(channelFor(server, chosen))
                    .withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers))
                    .withDeadlineAfter(TIMEOUT_SECONDS, TimeUnit.SECONDS)
                    .getHolders(request, this);
        }

        @Override
        public void onNext(GetHoldersResponse response) {
            dialer.hasWorked = true;
            answer.complete(new Answer(response.getHoldersList(), null));
        }

        @Override
        public void onError(Throwable error) {
            turn.compareAndSet(ownTurn, ownTurn + 1);
            answer.complete(new Answer(List.of(), dialer.describe(server, error)));
        }

        @Override
        public void onCompleted() {}
    }
}
