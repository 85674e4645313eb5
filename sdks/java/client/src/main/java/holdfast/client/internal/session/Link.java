package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Limits;
import holdfast.client.internal.wire.Opened;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Finds a server for the session, and leaves it. */
final class Link {
    /** Applies to connecting, and again to the answer to Open. */
    static final long ATTEMPT_TIMEOUT = 3 * SECOND;

    static final long BASE_PAUSE = 50 * MILLISECOND;
    static final long MAX_PAUSE = SECOND;
    private static final long FIRST_PAUSE = 10 * MILLISECOND;
    private static final long MAX_ADVISED_PAUSE = 30 * SECOND;
    /** A stream that has lasted this long resets the backoff. */
    private static final long STABLE_AFTER = 2 * SECOND;

    private static final long DISMISSAL_PAUSE = 500 * MILLISECOND;
    private static final int MAX_DOUBLINGS = 9;
    /** Open leaves this many ids for the frames that the old stream still carries. */
    private static final long RESERVED_IDS = 1 << 20;
    /** After credentials and certificates have worked, these refusals probably come from their rotation. */
    private static final Set<String> ROTATION_REASONS = Set.of("", "UNAUTHENTICATED", "TLS_REQUIRED");

    /** A move replaces a stream that is still connected, and keeps using it until a server has accepted the new one. */
    enum Move {
        NONE,
        /** A move from a silent server, which is cancelled if that server answers after all. */
        UNLESS_ANSWERED,
        REQUIRED
    }

    /** What has happened to a stream between its dialing and a server's answer to Open. */
    private static final class Handshake {
        boolean hasSentOpen;
        boolean announcedResume;
        /** Whether the move that made the stream was cancelled after Open had been sent. */
        boolean isUnwanted;
        /** Whether a GOAWAY has come. */
        boolean isDismissed;
    }

    /** The stream that a server has accepted. */
    @Nullable
    SessionStream current;

    @Nullable
    SessionStream dialing;
    /** Why there is no current stream. */
    @Nullable
    Failure failure;

    private final Session session;
    private final int serverCount;
    /** Limits the attempt of {@link #dialing}, and otherwise starts the next one. */
    private final Timer attemptTimer;

    private final Timer dismissalTimer;
    private final Map<Integer, Ports.Carrier> latestCarriers = new HashMap<>();
    /** Belongs to the stream that was dialed last. */
    private Handshake handshake = new Handshake();

    private String currentServerId = "";
    private long openedAtNanos;
    private Move moving = Move.NONE;
    private int lastServer = -1;
    private long lastOpenId;
    private boolean wasAccepted;
    private boolean leasesPinned;
    /** How many more attempts in a row may be refused before the session drops a draining server anyway. */
    private int drainAttempts;

    private long drainUntil;
    /** The streams in a row that got a GOAWAY before a server had accepted them. */
    private int dismissals;
    /** The attempts that count towards the backoff. */
    private int failures;
    /** The permanent failures in a row. */
    private int refusals;

    Link(Session session) {
        this.session = session;
        serverCount = session.servers.size();
        attemptTimer = new Timer(session.ports);
        dismissalTimer = new Timer(session.ports);
    }

    /** Returns how often something must fail before the servers count as unavailable. */
    int minTries() {
        return serverCount + 2;
    }

    /** Returns whether the session has a lease that any other server would report as lost. */
    boolean isPinned() {
        return leasesPinned && session.leases.needExtension();
    }

    Failure noAnswer() {
        int server = current != null ? current.server : Math.max(lastServer, 0);
        return Failure.unavailable("no answer from " + session.servers.get(server));
    }

    void connect() {
        if (current == null && !attemptTimer.isSet()) {
            dial();
        }
    }

    void stop() {
        endAttempts();
        detach();
        dismissalTimer.stop();
    }

    private void dial() {
        lastServer = (lastServer + 1) % serverCount;
        if (current != null && lastServer == current.server && !isPinned()) {
            lastServer = (lastServer + 1) % serverCount;
        }
        var stream = new SessionStream(session, lastServer, latestCarriers.get(lastServer));
        dialing = stream;
        handshake = new Handshake();
        latestCarriers.put(lastServer, stream.carrier);
        limitAttempt(stream);
    }

    private void limitAttempt(SessionStream stream) {
        attemptTimer.set(ATTEMPT_TIMEOUT, () -> onEnded(stream, noAnswer(), true));
    }

    void onConnected(SessionStream stream) {
        session.dropOverdueStream();
        if (stream != dialing) {
            return;
        }
        handshake.hasSentOpen = true;
        // The current stream may gain requests before the new one takes over.
        handshake.announcedResume = !session.sent.isEmpty() || current != null;
        if (!handshake.announcedResume) {
            session.renewIdentity();
        }
        lastOpenId = Math.max(lastOpenId, session.lastId) + 1 + (current == null ? 0 : RESERVED_IDS);
        var open = session.identity.clone().setResume(handshake.announcedResume);
        stream.queue(ClientFrame.newBuilder().setId(lastOpenId).setOpen(open).build());
        limitAttempt(stream);
    }

    void onOpened(SessionStream stream, Opened opened) {
        Limits limits = opened.getLimits();
        // A server without these limits would ignore parts of a request, and so grant another kind of lock.
        if (opened.getProtocolVersion() != session.identity.getProtocolVersion()
                || limits.getMaxPermits() == 0
                || !limits.hasMaxValueBytes()) {
            String server = session.servers.get(stream.server);
            onEnded(stream, Failure.permanent("", "unsupported server version at " + server));
            return;
        }
        // If Open has reached the current server, it has ended the old stream there, and the move must go on.
        if (handshake.isUnwanted
                && moving != Move.REQUIRED
                && current != null
                && !currentServerId.equals(opened.getServerId())) {
            stay(current);
            return;
        }
        adopt(stream, opened);
        if (handshake.announcedResume) {
            session.resumption.listClaims(stream);
        }
        session.waits.askUnsent();
        if (handshake.isDismissed) {
            // A proxy that allows one call per connection dismisses every stream, so the pauses grow to four minutes.
            dismissalTimer.set(
                    DISMISSAL_PAUSE * ((1L << Math.min(dismissals, MAX_DOUBLINGS)) - 1), stream::onGoingAway);
        }
        dismissals = handshake.isDismissed ? dismissals + 1 : 0;
        session.continueClose();
    }

    private void adopt(SessionStream stream, Opened opened) {
        detach();
        attemptTimer.stop();
        current = stream;
        dialing = null;
        failure = null;
        refusals = 0;
        wasAccepted = true;
        leasesPinned = opened.getLeasesPinned();
        session.lastId = Math.max(session.lastId, lastOpenId);
        session.limits = opened.getLimits();
        currentServerId = opened.getServerId();
        openedAtNanos = session.now();
        stream.heartbeats.start(opened.getHeartbeatIntervalMs());
    }

    void onGoingAway(SessionStream stream) {
        if (stream != current) {
            handshake.isDismissed |= stream == dialing;
            return;
        }
        moving = Move.REQUIRED;
        if (dialing == null) {
            preferIfPinned(stream);
            resetBackoffIfStable();
            // A broken connection is also reported like this, so the attempt follows the backoff.
            planAttempt(0);
        }
    }

    void onDraining() {
        if (drainAttempts == 0) {
            restartDrainAttempts();
        }
        move(Move.REQUIRED);
    }

    private void restartDrainAttempts() {
        drainAttempts = Math.max(1, serverCount - 1);
        drainUntil = session.now() + ATTEMPT_TIMEOUT;
    }

    void move(Move kind) {
        if (current == null) {
            return;
        }
        if (moving == Move.NONE) {
            resetBackoffIfStable();
        }
        if (moving != Move.REQUIRED) {
            moving = kind;
        }
        if (dialing == null) {
            dial();
        }
    }

    void cancelMoveForSilence() {
        if (moving != Move.UNLESS_ANSWERED || current == null) {
            return;
        }
        moving = Move.NONE;
        if (dialing != null && handshake.hasSentOpen) {
            handshake.isUnwanted = true;
        } else {
            stay(current);
        }
    }

    /** Ends the attempts of a cancelled move, and starts again if the server has fallen silent once more. */
    private void stay(SessionStream stream) {
        endAttempts();
        lastServer = stream.server;
        latestCarriers.put(lastServer, stream.carrier);
        if (moving != Move.NONE) {
            dial();
        }
    }

    void onEnded(SessionStream stream, Failure cause) {
        onEnded(stream, cause, false);
    }

    private void onEnded(SessionStream stream, Failure cause, boolean isTimeout) {
        if (stream == current) {
            preferIfPinned(stream);
            detach();
            failure = Failure.unavailable(cause.message());
        } else if (stream != dialing) {
            return;
        } else if (current != null && moving == Move.NONE) {
            stay(current);
            return;
        } else {
            endAttempts();
            onFailedAttempt(cause, isTimeout);
        }
        if (dialing == null) {
            planAttempt(cause.retryAfter());
        }
        if (current == null) {
            session.continueClose();
        }
    }

    private void onFailedAttempt(Failure cause, boolean isTimeout) {
        if (drainAttempts > 0 && isTimeout) {
            // The next server may only be slow, and the draining one still extends the leases.
            restartDrainAttempts();
        } else if (drainAttempts > 0 && (--drainAttempts == 0 || session.now() >= drainUntil)) {
            // The replacement of a draining server may be waiting for it to exit.
            detach();
        }
        if (current != null) {
            return;
        }
        // A session belongs to the identity that opened it, which a new token may have changed. The next Open renews
        // it.
        if (cause.is("SESSION_SECRET_MISMATCH") && session.sent.isEmpty()) {
            return;
        }
        failure = cause;
        session.leases.reportObstacle(cause);
        boolean mayPass = cause.isTransient() || (wasAccepted && ROTATION_REASONS.contains(cause.reason()));
        refusals = mayPass ? 0 : refusals + 1;
        // The second attempt reloads the token, which may just have been rotated.
        boolean isFinal = refusals >= (cause.is("UNAUTHENTICATED") ? Math.max(serverCount, 2) : serverCount);
        if (isFinal) {
            refusals = 0;
        }
        for (Claim claim : List.copyOf(session.waits.pending)) {
            if (isFinal || (failures >= minTries() && claim.isWaitOver(session.now()))) {
                session.waits.fail(claim, cause);
            }
        }
        if (failures == minTries() && !session.isIdle()) {
            session.ports.warn("server unavailable: " + cause.message() + "; still trying");
        }
    }

    /** Tries each server once without backoff. An idle session reconnects only at its next request. */
    void planAttempt(long advisedPause) {
        int rounds = Math.min(failures / serverCount, MAX_DOUBLINGS);
        long pause = session.jitter(rounds == 0 ? FIRST_PAUSE : Math.min(BASE_PAUSE << rounds, MAX_PAUSE));
        if (serverCount == 1) {
            pause = Math.max(pause, Math.min(advisedPause, MAX_ADVISED_PAUSE));
        }
        failures++;
        attemptTimer.set(pause, () -> {
            if (current != null || !session.isIdle()) {
                dial();
            } else {
                failures = 0;
                refusals = 0;
                failure = null;
            }
        });
    }

    /** Only the connection may have failed, so leases that cannot move try their own server first. */
    private void preferIfPinned(SessionStream stream) {
        if (dialing == null && isPinned()) {
            lastServer = stream.server - 1;
        }
    }

    /** A pause of this process is no reason to leave a working server for one that may be down. */
    void preferUnlessSilent(SessionStream stream) {
        if (moving == Move.NONE && !stream.heartbeats.isServerSilent()) {
            lastServer = stream.server - 1;
        }
    }

    private void resetBackoffIfStable() {
        if (current != null && session.now() - openedAtNanos >= STABLE_AFTER) {
            failures = 0;
        }
    }

    private void endAttempts() {
        attemptTimer.stop();
        if (dialing != null) {
            dialing.end();
            dialing = null;
        }
    }

    private void detach() {
        resetBackoffIfStable();
        if (current != null) {
            current.end();
            current = null;
        }
        moving = Move.NONE;
        drainAttempts = 0;
    }
}
