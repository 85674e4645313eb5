package holdfast.client;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.NEVER;
import static holdfast.client.internal.session.Moment.SECOND;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.session.Failure;
import holdfast.client.internal.session.Session;
import holdfast.client.internal.transport.Address;
import holdfast.client.internal.transport.Credentials;
import holdfast.client.internal.transport.Dialer;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.transport.HolderQueries;
import holdfast.client.internal.transport.NetworkPorts;
import holdfast.client.internal.wire.CurrentHolder;
import java.security.GeneralSecurityException;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;

/** The part of a client that runs on its callers' threads. */
final class SessionClient implements Holdfast {
    private static final long DEFAULT_WAIT = 30 * SECOND;
    /** Bounds a try of a query whose call was never started, because the client has stopped. */
    private static final long QUERY_LIMIT = 10 * SECOND;

    private static final long QUERY_PAUSE = 50 * MILLISECOND;

    private final EventLoop loop = new EventLoop();
    private final String namespace;
    private final Lifetime lifetime;
    private final HolderQueries queries;
    private final int queryTries;

    SessionClient(List<Address> servers, Credentials credentials, String clientName, String namespace) {
        this.namespace = namespace;
        var dialer = new Dialer(loop, servers, credentials);
        var names = servers.stream().map(Address::toString).toList();
        var session = new Session(new NetworkPorts(dialer), newRandom(), names, clientName, namespace);
        queries = new HolderQueries(dialer);
        queryTries = servers.size() + 2;
        lifetime = new Lifetime(loop, dialer, session);
    }

    /** The default generator would read a file on the loop, under a lock that the whole JVM shares. */
    private static SecureRandom newRandom() {
        try {
            return SecureRandom.getInstance("DRBG");
        } catch (GeneralSecurityException otherProviders) {
            return new SecureRandom();
        }
    }

    @Override
    public Lease acquire(Request request) {
        return start(request, requireNonNull(request, "request").waitNanosOr(DEFAULT_WAIT))
                .await();
    }

    @Override
    public Optional<Lease> tryAcquire(Request request) {
        try {
            return Optional.of(start(request, requireNonNull(request, "request").waitNanosOr(0))
                    .await());
        } catch (LockHeldException held) {
            return Optional.empty();
        }
    }

    private Acquisition start(Request request, long wait) {
        Futures.failIfInterrupted();
        var acquisition = new Acquisition(lifetime, namespace, request, wait);
        if (!loop.offer(() -> lifetime.admit(acquisition))) {
            throw new ClientClosedException();
        }
        return acquisition;
    }

    @Override
    public Campaign campaign(Request request, Campaign.Leader leader) {
        Arguments.require(!requireNonNull(request, "request").isShared(), "request", "a read lock elects everyone");
        requireNonNull(leader, "leader");
        if (lifetime.draining.isDone()) {
            throw new ClientClosedException();
        }
        var election = new Election(request.toString(), () -> start(request, NEVER), leader, lifetime.draining);
        election.start();
        return election;
    }

    @Override
    public List<Holder> holders(String name) {
        Arguments.name("name", name);
        loop.execute(lifetime::warmUp);
        Futures.await(lifetime.warm, Lifetime.WARM_UP_LIMIT);
        for (int tries = 1; !lifetime.closed.isDone(); tries++) {
            var answer = queries.ask(namespace, name);
            Failure failure =
                    Futures.await(answer, QUERY_LIMIT) ? answer.join().failure() : Failure.unavailable("no answer");
            if (failure == null) {
                return answer.join().holders().stream()
                        .map(SessionClient::toHolder)
                        .toList();
            }
            if (!failure.isTransient() || tries == queryTries) {
                throw HoldfastException.of(failure);
            }
            Futures.await(lifetime.closed, tries * QUERY_PAUSE);
        }
        throw new ClientClosedException();
    }

    private static Holder toHolder(CurrentHolder holder) {
        return new Holder(
                holder.getClientName(),
                holder.getValue(),
                holder.getLeaseId(),
                holder.getToken(),
                holder.getShared(),
                holder.hasSlot() ? OptionalInt.of(holder.getSlot()) : OptionalInt.empty(),
                Duration.ofMillis(holder.getRemainingMs()));
    }

    @Override
    public boolean shutdown(Duration grace) {
        long nanos = Arguments.waitNanos("grace", grace);
        loop.execute(() -> lifetime.drain(nanos));
        Futures.awaitUninterruptibly(lifetime.closed, nanos + Lifetime.WARM_UP_LIMIT + SessionLease.RELEASE_WAIT);
        loop.execute(queries::close);
        Futures.awaitUninterruptibly(loop.stop(), SECOND);
        return lifetime.closed.getNow(false);
    }

    @Override
    public void close() {
        shutdown(Duration.ZERO);
    }

    @Override
    public String toString() {
        return "Holdfast client in the namespace " + namespace;
    }
}
