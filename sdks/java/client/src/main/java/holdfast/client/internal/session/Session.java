package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.SECOND;

import com.google.protobuf.ByteString;
import holdfast.client.internal.session.Claim.Stage;
import holdfast.client.internal.wire.Acquire;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Close;
import holdfast.client.internal.wire.Limits;
import holdfast.client.internal.wire.Open;
import holdfast.client.internal.wire.Released;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.random.RandomGenerator;
import org.jspecify.annotations.Nullable;

/** The leases and requests of one client, which outlive its streams. A session connects at its first request. */
public final class Session {
    private static final int SECRET_BYTES = 16;

    final Ports ports;
    final List<String> servers;
    final Link link;
    final Failover failover;
    final Waits waits;
    final Leases leases;
    final Resumption resumption;
    /** The claims that a server may know, by their ids. */
    final Map<Long, Claim> sent = new LinkedHashMap<>();
    /** The fields of Open that all streams share. */
    final Open.Builder identity;

    /** The limits of the latest server. */
    Limits limits = Limits.getDefaultInstance();

    long lastId;

    private final Supplier<RandomGenerator> newRandom;
    private final Timer closeTimer;
    private @Nullable RandomGenerator random;
    private @Nullable Runnable onClosed;

    /**
     * {@code newRandom} gives the source of all secrets, which must be unpredictable. It is called for each new identity,
     * and must also differ between the copies of a snapshot of the JVM.
     */
    public Session(
            Ports ports,
            Supplier<RandomGenerator> newRandom,
            List<String> servers,
            String clientName,
            String namespace) {
        this.ports = ports;
        this.newRandom = newRandom;
        this.servers = servers;
        identity = Open.newBuilder()
                .setProtocolVersion(1)
                .setClientName(clientName)
                .setNamespace(namespace)
                .setKnowsOtherServers(servers.size() > 1);
        closeTimer = new Timer(ports);
        link = new Link(this);
        failover = new Failover(this);
        waits = new Waits(this);
        leases = new Leases(this);
        resumption = new Resumption(this);
    }

    /** Asks for a lock. The terms have neither secrets nor a wait. */
    public Claim acquire(Acquire terms, long wait, Claimant claimant) {
        dropOverdueStream();
        var claim = new Claim(terms, wait, claimant, ports);
        waits.start(claim);
        return claim;
    }

    /** Fails a claim that still waits. A grant that is already under way is released. */
    public void cancel(Claim claim) {
        waits.fail(claim, Failure.unavailable("cancelled"));
    }

    /**
     * Fails all waits, and moves the leases to a new stream. Its resume restores whatever an Error has cut short, and
     * it has timers of its own.
     */
    public void recover(Failure cause) {
        link.stop();
        failover.reset();
        List.copyOf(waits.pending).forEach(claim -> waits.fail(claim, cause));
        for (Claim claim : sent.values()) {
            // No caller waits for such a claim any longer, or has received its grant.
            if (claim.stage == Stage.OPEN || (claim.stage == Stage.HELD && !claim.claimant.hasLease())) {
                leases.giveUp(claim);
            }
        }
        if (!isIdle()) {
            link.planAttempt(0);
        }
        continueClose();
    }

    /** Releases a granted claim. Call this once, also after a loss. */
    public void release(Claim claim, boolean wasLost, Consumer<Released.Outcome> onReleased) {
        claim.reportsLoss = wasLost;
        claim.onReleased = onReleased;
        leases.release(claim);
    }

    /** Ends a session without waits or leases, and calls {@code done} when nothing is left at a server. */
    public void close(Runnable done) {
        leases.forgetUnsettled();
        onClosed = done;
        continueClose();
    }

    /** Ends all streams and timers, and fails whatever waits for a server. */
    public void stop() {
        var done = onClosed;
        onClosed = null;
        link.stop();
        failover.reset();
        closeTimer.stop();
        List.copyOf(waits.pending).forEach(this::cancel);
        List.copyOf(sent.values()).forEach(claim -> leases.forget(claim, Released.Outcome.OUTCOME_UNKNOWN));
        if (done != null) {
            done.run();
        }
    }

    void continueClose() {
        if (!isClosing() || !sent.isEmpty()) {
            return;
        }
        if (link.current == null) {
            stop();
        } else {
            // The session waits for the server to end the stream, because a cancellation shows as an error in traces.
            link.current.send(ClientFrame.newBuilder().setClose(Close.getDefaultInstance()));
            closeTimer.set(SECOND, this::stop);
        }
    }

    boolean isClosing() {
        return onClosed != null;
    }

    boolean isIdle() {
        return waits.pending.isEmpty() && sent.isEmpty();
    }

    /** Ends an unused stream that may stem from a snapshot of the JVM, so that the next one has a new session. */
    void dropOverdueStream() {
        var stream = link.current;
        if (stream != null && sent.isEmpty() && stream.heartbeats.isAnswerOverdue()) {
            link.preferUnlessSilent(stream);
            stream.onEnded(link.noAnswer());
        }
    }

    /**
     * Starts a new session with new randomness, because the copies of a snapshot would share the old one's leases. The id
     * is a UUIDv7.
     */
    void renewIdentity() {
        if (!identity.hasFirstSessionId() && !identity.getSessionId().isEmpty()) {
            identity.setFirstSessionId(identity.getSessionId());
        }
        random = newRandom.get();
        long high = ((ports.now().wall() / MILLISECOND) << 16) | 0x7000 | random().nextLong(0x1000);
        long low = (random().nextLong() >>> 2) | Long.MIN_VALUE;
        identity.setSessionId(new UUID(high, low).toString()).setSessionSecret(newSecret());
    }

    /** Returns a claim's terms with a new secret, for an Acquire frame or a resume. */
    Acquire.Builder sign(Claim claim) {
        var request = claim.terms.toBuilder();
        claim.secrets.sign(request, newSecret(), now());
        return request;
    }

    private ByteString newSecret() {
        byte[] secret = new byte[SECRET_BYTES];
        random().nextBytes(secret);
        return ByteString.copyFrom(secret);
    }

    /** Returns between half and all of a pause. */
    long jitter(long pause) {
        return pause - random().nextLong(pause / 2 + 1);
    }

    private RandomGenerator random() {
        if (random == null) {
            random = newRandom.get();
        }
        return random;
    }

    long now() {
        return ports.now().monotonic();
    }
}
