package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.NEVER;
import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.session.Claim.Stage;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Heartbeat;
import holdfast.client.internal.wire.HeldList;

/** Has the leases of one stream extended, and notices a silent server. */
final class Heartbeats {
    private static final int MAX_UNANSWERED = 3;
    private static final int BEATS_PER_TTL = 6;
    /** A server answers a request, or reports its place in the queue, well within this time. */
    private static final long OVERDUE_AFTER = SECOND;
    /** How long the server then has to answer a heartbeat. */
    private static final long PROBE_TIMEOUT = 1_500 * MILLISECOND;
    /** The part of a lease's TTL that must be left when the session leaves a silent server. */
    private static final double RESERVE_SHARE = 1.0 / 3;
    /** An id takes up to ten bytes. */
    private static final int IDS_PER_FRAME = SessionStream.MAX_PAYLOAD_BYTES / 10;

    long pushSeen;

    private final Session session;
    private final SessionStream stream;
    private final Timer beatTimer;
    private final Timer silenceTimer;
    private final Timer overdueTimer;
    private long interval;
    private long beatAt;
    private long heardAt;
    /** The time of the oldest unanswered heartbeat. */
    private Moment silentSince;
    /** When the stream last worked. The arrival of a message is no proof, because it may have waited in a snapshot. */
    private Moment workedAt;
    /** Counted, not timed, because after a stall of this process the answers may merely be unread. */
    private int unanswered;

    Heartbeats(Session session, SessionStream stream) {
        this.session = session;
        this.stream = stream;
        beatTimer = new Timer(session.ports);
        silenceTimer = new Timer(session.ports);
        overdueTimer = new Timer(session.ports);
        silentSince = session.ports.now();
        workedAt = silentSince;
    }

    void start(int intervalMs) {
        workedAt = session.ports.now();
        beatAt = workedAt.monotonic();
        setInterval(intervalMs);
    }

    void stop() {
        beatTimer.stop();
        silenceTimer.stop();
        overdueTimer.stop();
    }

    /** Counts a new interval from the latest heartbeat. 0 means unchanged. */
    void setInterval(long ms) {
        if (ms != 0 && ms * MILLISECOND != interval) {
            interval = ms * MILLISECOND;
            beatTimer.set(beatAt + interval - session.now(), this::beat);
        }
    }

    void fitTo(long ttl) {
        setInterval(Math.min(interval, ttl / BEATS_PER_TTL) / MILLISECOND);
    }

    void onMessage() {
        if (unanswered > 0) {
            workedAt = silentSince;
        }
        heardAt = session.now();
        unanswered = 0;
    }

    /** Returns whether, by either clock, a further heartbeat should have been answered by now. */
    boolean isAnswerOverdue() {
        return session.ports.now().since(workedAt) > interval + OVERDUE_AFTER;
    }

    /** Returns whether the server has had time to answer a heartbeat, and has not. */
    boolean isServerSilent() {
        return unanswered > 0 && session.now() - silentSince.monotonic() >= OVERDUE_AFTER;
    }

    void onRequest() {
        if (!overdueTimer.isSet()) {
            watchForAnswers(OVERDUE_AFTER);
        }
    }

    /** Lists the leases of a heartbeat, without those that have ended since and so need no extension. */
    void listHeld(long heartbeatId) {
        var list = HeldList.newBuilder().setHeartbeatId(heartbeatId);
        for (Claim claim : session.sent.values()) {
            if (claim.heldAfter != 0 && claim.heldAfter < heartbeatId) {
                list.addRequestIds(claim.id);
            }
            if (list.getRequestIdsCount() == IDS_PER_FRAME) {
                stream.send(ClientFrame.newBuilder().setHeldList(list));
                list.clearRequestIds();
            }
        }
        stream.send(ClientFrame.newBuilder().setHeldList(list.setLast(true)));
    }

    private void beat() {
        // This comes first, so that no exception below can end the heartbeats.
        beatTimer.set(interval, this::beat);
        if (unanswered >= MAX_UNANSWERED) {
            stream.onEnded(session.link.noAnswer());
            return;
        }
        Moment now = session.ports.now();
        beatAt = now.monotonic();
        unanswered++;
        sendSummary();
        if (unanswered == 1) {
            silentSince = now;
            silenceTimer.stop();
            long leaveAt = session.leases.earliestDeadline(RESERVE_SHARE);
            if (leaveAt != NEVER) {
                silenceTimer.set(Math.min(Math.max(leaveAt - beatAt, interval / 2), 2 * interval), this::leaveIfSilent);
            }
        }
    }

    private void sendSummary() {
        int count = 0;
        long hash = 0;
        for (Claim claim : session.sent.values()) {
            if (claim.heldAfter != 0) {
                count++;
                hash ^= claim.hash;
            }
        }
        var summary =
                Heartbeat.newBuilder().setPushSeen(pushSeen).setHeldCount(count).setHeldHash(hash);
        stream.send(ClientFrame.newBuilder().setHeartbeat(summary));
    }

    private void leaveIfSilent() {
        if (unanswered > 0 && !session.link.isPinned()) {
            session.link.move(Link.Move.UNLESS_ANSWERED);
        }
    }

    /**
     * Finds a frozen server sooner than regular heartbeats do. A queued request expects no answer, so for that request
     * the silence begins with an unanswered regular heartbeat.
     */
    private void watchForAnswers(long delay) {
        long since = session.now();
        overdueTimer.set(delay, () -> {
            boolean isDue = session.sent.values().stream().anyMatch(this::expectsAnswer);
            if (!isDue && session.waits.pending.isEmpty()) {
                return;
            }
            long patience = isDue ? 0 : queuedPatience();
            if (patience > 0) {
                watchForAnswers(patience);
            } else if (heardAt > since) {
                watchForAnswers(OVERDUE_AFTER);
            } else {
                probe(isDue, since);
            }
        });
    }

    /** A late answer proves nothing, because the store may be slow. The session leaves only if a probe fails too. */
    private void probe(boolean isAnswerDue, long since) {
        if (isAnswerDue && unanswered == 0) {
            beat();
        } else if (!isAnswerDue && session.leases.needExtension()) {
            // The first heartbeat may be waiting for the store. The server answers a second one without that call.
            sendSummary();
        }
        overdueTimer.set(PROBE_TIMEOUT, () -> {
            watchForAnswers(OVERDUE_AFTER);
            if (heardAt <= since) {
                leaveIfSilent();
            }
        });
    }

    /** Returns how much longer queued requests wait for the answer to a heartbeat. */
    private long queuedPatience() {
        // With one address, a move may end the stream of a server that is only slow, so leases keep their own timeline.
        if (unanswered == 0 || (session.servers.size() == 1 && session.leases.needExtension())) {
            return OVERDUE_AFTER;
        }
        return silentSince.monotonic() + OVERDUE_AFTER - session.now();
    }

    private boolean expectsAnswer(Claim claim) {
        if (claim.stage == Stage.OPEN) {
            return !claim.isQueued || claim.isWaitOver(session.now());
        }
        return claim.stage == Stage.GIVEN_UP && !session.leases.unsettled.contains(claim);
    }
}
