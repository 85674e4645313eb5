package holdfast.client;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.NEVER;
import static holdfast.client.internal.session.Moment.SECOND;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.LeaseKeeper;
import holdfast.client.internal.ScheduleControl;
import holdfast.client.internal.session.Failure;
import holdfast.client.internal.session.Session;
import holdfast.client.internal.transport.Address;
import holdfast.client.internal.transport.Credentials;
import holdfast.client.internal.transport.Dialer;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.transport.NetworkPorts;
import holdfast.client.internal.transport.UnaryCalls;
import holdfast.client.internal.transport.UnaryCalls.Answer;
import holdfast.client.internal.wire.BatchLocksRequest;
import holdfast.client.internal.wire.CurrentHolder;
import holdfast.client.internal.wire.GetHoldersRequest;
import holdfast.client.internal.wire.LockServiceGrpc;
import io.grpc.MethodDescriptor;
import java.security.GeneralSecurityException;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.Executor;

/** The part of a client that runs on its callers' threads. It is not final, so that Spring can proxy it. */
class SessionClient implements Holdfast, ScheduleControl.Owner, LeaseKeeper.Owner {
    private static final long DEFAULT_WAIT = 30 * SECOND;
    /** Bounds a try whose call was never started, because the client has stopped. */
    private static final long TRY_LIMIT = 10 * SECOND;

    private static final long TRY_PAUSE = 50 * MILLISECOND;
    private static final int SEED_BYTES = 32;

    final Lifetime lifetime;
    final Jobs jobs;

    private final EventLoop loop = new EventLoop();
    private final String namespace;
    private final SessionJobPorts jobPorts;
    private final UnaryCalls calls;
    private final int maxTries;

    SessionClient(List<Address> servers, Credentials credentials, String clientName, String namespace) {
        this.namespace = namespace;
        var dialer = new Dialer(loop, servers, credentials);
        var names = servers.stream().map(Address::toString).toList();
        var session = new Session(new NetworkPorts(dialer), SessionClient::newRandom, names, clientName, namespace);
        calls = new UnaryCalls(dialer);
        maxTries = servers.size() + 2;
        lifetime = new Lifetime(loop, dialer, session);
        jobPorts = new SessionJobPorts(lifetime, calls, namespace);
        jobs = new Jobs(jobPorts, namespace, clientName);
        loop.setRecovery(lifetime::recover);
    }

    /** The default generator would read a file for every secret, under a lock that the whole JVM shares. */
    private static SecureRandom newRandom() {
        try {
            // A DRBG would seed itself from state of the JVM, which the copies of a snapshot share.
            byte[] seed = new byte[SEED_BYTES];
            new SecureRandom().nextBytes(seed);
            SecureRandom random = SecureRandom.getInstance("DRBG");
            random.setSeed(seed);
            return random;
        } catch (GeneralSecurityException otherProviders) {
            return new SecureRandom();
        }
    }

    @Override
    public Lease acquire(Request request) {
        return take(requireNonNull(request, "request"), request.waitNanosOr(DEFAULT_WAIT));
    }

    @Override
    public Optional<Lease> tryAcquire(Request request) {
        try {
            return Optional.of(take(requireNonNull(request, "request"), request.waitNanosOr(0)));
        } catch (LockHeldException held) {
            return Optional.empty();
        }
    }

    @Override
    public void setKeeper(LeaseKeeper keeper) {
        lifetime.keeper = keeper;
    }

    private Lease take(Request request, long wait) {
        LeaseKeeper keeper = lifetime.keeper;
        if (keeper == null) {
            return start(request, wait).await();
        }
        for (String name : request.names()) {
            if (keeper.find(request, name) instanceof SessionLease kept && kept.reopenFor(request, wait)) {
                return kept;
            }
        }
        Lease lease = start(request, wait).await();
        try {
            if (request.lastsUntilCommit()) {
                keeper.onGrant();
            }
            return lease;
        } catch (RuntimeException | Error failure) {
            try (lease) {
                throw failure;
            }
        }
    }

    private Acquisition start(Request request, long wait) {
        var acquisition = new Acquisition(lifetime, namespace, request, wait);
        acquisition.submit();
        return acquisition;
    }

    @Override
    public Campaign campaign(Request request, Campaign.Leader leader) {
        Arguments.require(!requireNonNull(request, "request").isShared(), "request", "a read lock elects everyone");
        requireNonNull(leader, "leader");
        if (lifetime.draining.isDone()) {
            throw new ClientClosedException();
        }
        var election = new Election(request.toString(), () -> start(request, NEVER), leader, lifetime);
        election.start();
        return election;
    }

    @Override
    public Schedule schedule(ScheduledJob job) {
        JobLoop schedule = jobs.add(requireNonNull(job, "job"));
        lifetime.startWorker("holdfast-job-" + job.name(), schedule, schedule::close);
        return schedule;
    }

    @Override
    public List<ScheduleControl> schedules() {
        return jobs.schedules();
    }

    @Override
    public List<Holder> holders(String name) {
        var request = GetHoldersRequest.newBuilder()
                .setNamespace(namespace)
                .setName(Arguments.name("name", name))
                .build();
        return call(LockServiceGrpc.getGetHoldersMethod(), request, Runnable::run, NEVER).getHoldersList().stream()
                .map(SessionClient::toHolder)
                .toList();
    }

    @Override
    public void checkConnection(Duration timeout) {
        long nanos = Arguments.positiveMillis("timeout", timeout) * MILLISECOND;
        // Every server answers an empty batch after authentication, without a permission, a session or its store.
        call(LockServiceGrpc.getBatchLocksMethod(), BatchLocksRequest.getDefaultInstance(), loop.connectors, nanos);
    }

    /** Tries a call at one server after the other. The timeout covers DNS only if {@code preparer} is another thread. */
    private <Q, R> R call(MethodDescriptor<Q, R> method, Q request, Executor preparer, long timeout) {
        loop.execute(lifetime::warmUp);
        lifetime.warm.await(Lifetime.WARM_UP_LIMIT);
        long end = System.nanoTime() + timeout;
        Failure failure = Failure.unavailable("no answer in time");
        for (int tries = 1; !lifetime.closed.isDone(); tries++) {
            var answer = new Latch<Answer<R>>();
            calls.start(method, request, preparer, answer::complete);
            if (answer.await(Math.min(TRY_LIMIT, end - System.nanoTime()))) {
                R response = answer.get().response();
                if (response != null) {
                    return response;
                }
                failure = requireNonNull(answer.get().failure());
            }
            if (!failure.isTransient() || tries == maxTries || end - System.nanoTime() <= tries * TRY_PAUSE) {
                throw HoldfastException.of(failure);
            }
            lifetime.closed.await(tries * TRY_PAUSE);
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
    public void announceShutdown() {
        loop.execute(lifetime::announce);
    }

    @Override
    public boolean shutdown(Duration grace) {
        long nanos = Arguments.waitNanos("grace", grace);
        lifetime.closers.add(Thread.currentThread());
        loop.execute(() -> lifetime.drain(nanos));
        lifetime.closed.awaitUninterruptibly(nanos + Lifetime.WARM_UP_LIMIT + SessionLease.RELEASE_WAIT);
        jobs.close();
        jobPorts.close();
        loop.execute(calls::close);
        loop.stop();
        return lifetime.closed.isDone() && lifetime.closed.get();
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
