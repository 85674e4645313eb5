package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static org.assertj.core.api.Assertions.assertThat;

import com.google.protobuf.Any;
import com.google.rpc.Code;
import com.google.rpc.ErrorInfo;
import com.google.rpc.Status;
import holdfast.client.internal.wire.Acquire;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Extended;
import holdfast.client.internal.wire.Failed;
import holdfast.client.internal.wire.Granted;
import holdfast.client.internal.wire.Limits;
import holdfast.client.internal.wire.Opened;
import holdfast.client.internal.wire.Released;
import holdfast.client.internal.wire.ResumeEntry;
import holdfast.client.internal.wire.Resumed;
import holdfast.client.internal.wire.ResumedLease;
import holdfast.client.internal.wire.ServerFrame;
import holdfast.client.internal.wire.Validity;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.Random;
import java.util.UUID;
import java.util.function.Consumer;
import org.junit.jupiter.api.BeforeEach;

/** A session in virtual time, whose servers the test plays. Times in the tests are milliseconds. */
abstract class VirtualWorld implements Ports {
    static final int TTL = 30_000;

    private record Task(long at, int number, Runnable action) {}

    final List<Server> dialed = new ArrayList<>();
    final List<String> warnings = new ArrayList<>();
    boolean isOutOfMemory;
    final Opened.Builder opened = Opened.newBuilder()
            .setProtocolVersion(1)
            .setHeartbeatIntervalMs(5_000)
            .setLimits(Limits.newBuilder()
                    .setDefaultTtlMs(TTL)
                    .setMaxFramesPerMessage(100)
                    .setMaxRequestsPerSession(20_000)
                    .setMaxPermits(10)
                    .setMaxValueBytes(10));
    /** Runs for each new connection. */
    Consumer<Server> onDial = server -> {};

    long suspendedMs;
    Session session;

    private final Queue<Task> tasks =
            new PriorityQueue<>(Comparator.comparingLong(Task::at).thenComparingInt(Task::number));
    private final Random random = new Random(1);
    private long clock;
    private int planned;

    @BeforeEach
    void useTwoServers() {
        useServers("a", "b");
    }

    void useServers(String... servers) {
        session = new Session(this, () -> random, List.of(servers), "me", "default");
    }

    @Override
    public Moment now() {
        return new Moment(clock, clock + suspendedMs * MILLISECOND);
    }

    @Override
    public Runnable schedule(long delay, Runnable action) {
        failIfOutOfMemory();
        var task = new Task(clock + Math.max(0, delay), planned++, action);
        tasks.add(task);
        return () -> tasks.remove(task);
    }

    @Override
    public Carrier dial(SessionStream stream, Carrier previous) {
        var server = new Server(stream);
        dialed.add(server);
        schedule(0, () -> onDial.accept(server));
        return server;
    }

    @Override
    public void warn(String message) {
        warnings.add(message);
    }

    private void failIfOutOfMemory() {
        if (isOutOfMemory) {
            throw new IllegalStateException("out of memory");
        }
    }

    void pass(long ms) {
        long end = clock + ms * MILLISECOND;
        while (!tasks.isEmpty() && tasks.element().at() <= end) {
            Task task = tasks.remove();
            clock = task.at();
            task.action().run();
        }
        clock = Math.max(clock, end);
    }

    boolean hasTimers() {
        return !tasks.isEmpty();
    }

    Server server() {
        return dialed.getLast();
    }

    /** Breaks the stream, and accepts the next one. */
    Server reconnect() {
        Server old = server();
        old.stream.onEnded(Failure.unavailable("broken"));
        for (int waited = 0; server() == old && waited < 2_000; waited += 10) {
            pass(10);
        }
        return server().accept();
    }

    static Acquire.Builder terms(String... names) {
        var terms = Acquire.newBuilder();
        Arrays.stream(names).forEach(name -> terms.addResourcesBuilder().setName(name));
        return terms;
    }

    static ServerFrame.Builder frame(long id) {
        return ServerFrame.newBuilder().setId(id);
    }

    static ServerFrame.Builder failed(long id, Code code, String reason) {
        var info =
                ErrorInfo.newBuilder().setDomain("holdfast").setReason(reason).build();
        return frame(id)
                .setFailed(Failed.newBuilder()
                        .setStatus(Status.newBuilder().setCode(code.getNumber()).addDetails(Any.pack(info))));
    }

    Granted.Builder grant(long anchor, int ttl) {
        return Granted.newBuilder()
                .setLeaseId(new UUID(1, random.nextLong()).toString())
                .addTokens(7)
                .setTtlMs(ttl)
                .setHeartbeatIntervalMs(ttl / 6)
                .setPush(anchor)
                .setValidity(Validity.newBuilder().setAnchor(anchor).setDurationMs(ttl));
    }

    /** Makes a request at a server that has accepted the session. */
    Caller ask(Acquire.Builder terms, long waitMs) {
        var caller = new Caller(terms, waitMs);
        if (server().frames.isEmpty()) {
            server().accept();
        }
        pass(0);
        return caller;
    }

    Caller hold(Acquire.Builder terms) {
        Caller caller = ask(terms, 0);
        server().say(frame(caller.id())
                .setGranted(grant(caller.id(), terms.hasTtlMs() ? (int) terms.getTtlMs() : TTL)));
        return caller;
    }

    final class Caller implements Claimant {
        final Claim claim;
        Failure failure;
        Granted grant;
        Deadline deadline;
        long margin;
        boolean isLost;
        boolean isRevoked;
        boolean hasLapsed;
        Released.Outcome released;

        Caller(Acquire.Builder terms, long waitMs) {
            claim = session.acquire(terms.build(), waitMs * MILLISECOND, this);
        }

        long id() {
            return claim.id;
        }

        long remainingMs() {
            return deadline.remaining(now()) / MILLISECOND;
        }

        void assertAlwaysHeld() {
            assertThat(isLost || hasLapsed || deadline.remaining(now()) <= margin)
                    .as("lost")
                    .isFalse();
        }

        void release() {
            session.release(claim, isLost, outcome -> released = outcome);
            pass(0);
        }

        @Override
        public boolean hasLease() {
            return grant != null;
        }

        @Override
        public void onFailed(Failure cause) {
            failure = cause;
        }

        @Override
        public void onGranted(Granted granted, Deadline first, long abortMargin) {
            failIfOutOfMemory();
            grant = granted;
            deadline = first;
            margin = abortMargin;
        }

        @Override
        public void onExtended(Deadline next) {
            hasLapsed |= deadline.remaining(now()) <= margin;
            deadline = next;
        }

        @Override
        public void onObstacle(Failure cause) {
            failure = cause;
        }

        @Override
        public void onRevoked() {
            isRevoked = true;
        }

        @Override
        public void onLost() {
            isLost = true;
        }
    }

    /** The far end of one connection, which checks the limits of every message. */
    final class Server implements Carrier {
        final SessionStream stream;
        final List<ClientFrame> frames = new ArrayList<>();
        boolean hasEnded;
        /** Heartbeats and resumes are answered this late, and never if it is negative. */
        long answerMs = -1;

        boolean lacksStore;

        Server(SessionStream stream) {
            this.stream = stream;
        }

        @Override
        public void wake() {
            schedule(0, () -> {
                for (var message = stream.nextMessage(); message != null; message = stream.nextMessage()) {
                    assertThat(message.getSerializedSize()).isLessThanOrEqualTo(64 << 10);
                    assertThat(message.getFramesCount()).isLessThanOrEqualTo(100);
                    message.getFramesList().forEach(this::receive);
                }
            });
        }

        @Override
        public void end() {
            hasEnded = true;
        }

        private void receive(ClientFrame frame) {
            assertThat(frame.getId()).isGreaterThan(frames.isEmpty() ? 0 : last().getId());
            frames.add(frame);
            if (answerMs >= 0 && (frame.hasHeartbeat() || frame.hasResume())) {
                var answer = frame.hasResume()
                        ? resumed(
                                frame,
                                lacksStore ? ResumedLease.Outcome.OUTCOME_UNKNOWN : ResumedLease.Outcome.OUTCOME_HELD)
                        : extended(frame.getId());
                schedule(answerMs * MILLISECOND, () -> stream.onMessage(List.of(answer.build())));
            }
        }

        /** Like a real server, extends only the leases that will have used half of their TTL by the next heartbeat. */
        private ServerFrame.Builder extended(long id) {
            var extended = Extended.newBuilder().setAnchor(id).setStoreUnavailable(lacksStore);
            for (Claim claim : session.sent.values()) {
                if (!lacksStore && claim.deadline != null && claim.deadline.remaining(now()) < claim.ttl() * 2 / 3) {
                    extended.addGroupsBuilder().addRequestIds(claim.id).setDurationMs(claim.grant.getTtlMs());
                }
            }
            return frame(id).setExtended(extended);
        }

        ServerFrame.Builder resumed(ClientFrame resume, ResumedLease.Outcome outcome) {
            var resumed = Resumed.newBuilder();
            for (ResumeEntry entry : resume.getResume().getEntriesList()) {
                var validity = Validity.newBuilder().setAnchor(resume.getId()).setDurationMs((int)
                        entry.getAcquire().getTtlMs());
                resumed.addLeasesBuilder()
                        .setRequestId(entry.getRequestId())
                        .setOutcome(outcome)
                        .setValidity(validity);
            }
            return frame(resume.getId()).setResumed(resumed);
        }

        Server accept() {
            stream.onConnected();
            pass(0);
            sayOpened();
            return this;
        }

        void sayOpened() {
            say(frame(0).setOpened(opened.setServerId("server " + stream.server)));
        }

        void serve() {
            answerMs = 0;
            accept();
        }

        void say(ServerFrame.Builder frame) {
            stream.onMessage(List.of(frame.build()));
            pass(0);
        }

        void answerRelease(Released.Outcome outcome) {
            say(frame(last().getId()).setReleased(Released.newBuilder().setOutcome(outcome)));
        }

        ClientFrame last() {
            return frames.getLast();
        }

        List<ResumeEntry> entries() {
            return frames.stream()
                    .flatMap(frame -> frame.getResume().getEntriesList().stream())
                    .toList();
        }
    }
}
