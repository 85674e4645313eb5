package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Lost;
import holdfast.client.internal.wire.Release;
import holdfast.client.internal.wire.Released.Outcome;
import holdfast.client.internal.wire.ServerFrame;
import holdfast.client.internal.wire.SessionRequest;
import holdfast.client.internal.wire.Validity;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Queue;
import java.util.TreeMap;
import org.jspecify.annotations.Nullable;

/** One call of LeaseService.Session: its queued frames, the times of their sending, and the dispatch of the answers. */
public final class SessionStream {
    /** Bounds the lists in one frame, and leaves room for the rest of a message. */
    static final int MAX_PAYLOAD_BYTES = 56 << 10;
    /** Covers the tag and the length of a frame or an entry. */
    static final int ENVELOPE_BYTES = 4;

    private static final int MAX_MESSAGE_BYTES = 64 << 10;
    /** The send times are a millisecond or more apart, so they cover at least a minute. */
    private static final int KEPT_SEND_TIMES = 1 << 16;

    /** An index into the session's servers. */
    public final int server;

    final Heartbeats heartbeats;
    final Ports.Carrier carrier;

    private final Session session;
    private final Queue<ClientFrame> outbox = new ArrayDeque<>();
    /** Each time is no later than the sending of the frames from its id on. */
    private final NavigableMap<Long, Moment> sendTimes = new TreeMap<>();
    /** The claims whose Release is unanswered, by the id of that frame. */
    private final Map<Long, Claim> releases = new HashMap<>();

    SessionStream(Session session, int server, Ports.@Nullable Carrier previous) {
        this.session = session;
        this.server = server;
        heartbeats = new Heartbeats(session, this);
        carrier = session.ports.dial(this, previous);
    }

    /** Reports that the stream can carry frames. */
    public void onConnected() {
        session.link.onConnected(this);
    }

    /** Reports a GOAWAY. It may come from a proxy, behind which the stream keeps working. */
    public void onGoingAway() {
        session.link.onGoingAway(this);
    }

    /** Reports that the stream has failed. Nothing is released because of that. */
    public void onEnded(Failure failure) {
        session.link.onEnded(this, failure);
    }

    /** Handles a message. Only the current stream counts, and Opened makes a new stream the current one. */
    public void onMessage(List<ServerFrame> frames) {
        Link link = session.link;
        if (this == link.dialing && !frames.isEmpty()) {
            link.onOpened(this, frames.getFirst().getOpened());
        }
        heartbeats.onMessage();
        for (ServerFrame frame : frames) {
            if (this == link.current) {
                dispatch(frame);
            }
        }
        // This comes last, because a frame may have required the move.
        if (this == link.current) {
            link.cancelMoveForSilence();
        }
    }

    /** Takes as many queued frames as fit into a message, which the caller must send at once. */
    public @Nullable SessionRequest nextMessage() {
        ClientFrame first = outbox.poll();
        if (first == null) {
            return null;
        }
        var message = SessionRequest.newBuilder().addFrames(first);
        int size = first.getSerializedSize() + ENVELOPE_BYTES;
        while (!outbox.isEmpty() && message.getFramesCount() < session.limits.getMaxFramesPerMessage()) {
            size += outbox.element().getSerializedSize() + ENVELOPE_BYTES;
            if (size > MAX_MESSAGE_BYTES) {
                break;
            }
            message.addFrames(outbox.remove());
        }
        Moment now = session.ports.now();
        var latest = sendTimes.lastEntry();
        if (latest == null || now.since(latest.getValue()) >= MILLISECOND) {
            sendTimes.put(first.getId(), now);
        }
        if (sendTimes.size() > KEPT_SEND_TIMES) {
            sendTimes.pollFirstEntry();
        }
        return message.build();
    }

    /** Gives a frame the next id, queues the frame and returns that id. */
    long send(ClientFrame.Builder frame) {
        queue(frame.setId(++session.lastId).build());
        if (!frame.hasHeartbeat()) {
            heartbeats.onRequest();
        }
        return frame.getId();
    }

    void queue(ClientFrame frame) {
        outbox.add(frame);
        if (outbox.size() == 1) {
            carrier.wake();
        }
    }

    void sendRelease(Claim claim) {
        var release = Release.newBuilder().setRequestId(claim.id);
        if (claim.reportsLoss) {
            release.setLost(true);
        }
        claim.releaseId = send(ClientFrame.newBuilder().setRelease(release));
        releases.put(claim.releaseId, claim);
    }

    @Nullable
    Deadline deadlineOf(Validity validity) {
        return deadlineOf(validity.getAnchor(), validity.getDurationMs());
    }

    /** Returns null if this stream does not know when it sent the anchor. */
    @Nullable
    Deadline deadlineOf(long anchor, int durationMs) {
        var sent = sendTimes.floorEntry(anchor);
        return sent == null || anchor > session.lastId ? null : new Deadline(sent.getValue(), durationMs * MILLISECOND);
    }

    void end() {
        heartbeats.stop();
        outbox.clear();
        sendTimes.clear();
        releases.clear();
        carrier.end();
    }

    private void dispatch(ServerFrame frame) {
        long id = frame.getId();
        Claim claim = session.sent.get(id);
        Leases leases = session.leases;
        switch (frame.getKindCase()) {
            case QUEUED -> {
                if (claim != null) {
                    claim.isQueued = true;
                }
            }
            case DENIED -> {
                if (claim != null) {
                    session.waits.onDenied(claim, frame.getDenied());
                }
            }
            case GRANTED -> {
                heartbeats.pushSeen = frame.getGranted().getPush();
                heartbeats.setInterval(frame.getGranted().getHeartbeatIntervalMs());
                leases.onGranted(this, id, frame.getGranted());
            }
            case EXTENDED -> {
                heartbeats.setInterval(frame.getExtended().getHeartbeatIntervalMs());
                leases.onExtended(this, frame.getExtended());
            }
            case RESUMED -> {
                heartbeats.pushSeen = frame.getResumed().getPush();
                heartbeats.setInterval(frame.getResumed().getHeartbeatIntervalMs());
                frame.getResumed().getLeasesList().forEach(result -> session.resumption.onResumed(this, result));
            }
            case LOST -> onLost(frame.getLost());
            case FAILED -> onFailed(id, claim, Failure.of(frame.getFailed().getStatus()));
            case RELEASED -> onReleased(releases.remove(id), frame.getReleased().getOutcome());
            case HELD_LIST_REQUESTED -> heartbeats.listHeld(id);
            case REVOKE_REQUESTED ->
                leases.onRevoked(session.sent.get(frame.getRevokeRequested().getRequestId()));
            case DRAINING -> session.link.onDraining();
            case OPENED, CLOSED, KIND_NOT_SET -> {}
        }
    }

    private void onLost(Lost lost) {
        heartbeats.pushSeen = lost.getPush();
        Claim claim = session.sent.get(lost.getRequestId());
        if (lost.getReason() == Lost.Reason.REASON_REVOKED) {
            session.leases.onRevoked(claim);
        }
        session.leases.onLost(claim);
    }

    private void onFailed(long frameId, @Nullable Claim claim, Failure failure) {
        if (failure.is("STORE_UNAVAILABLE")) {
            session.failover.onFailedStoreCall();
        }
        Claim released = releases.remove(frameId);
        if (claim != null) {
            session.waits.onFailed(claim, failure);
        } else if (released != null && failure.isTransient()) {
            session.leases.settle(released, Outcome.OUTCOME_UNKNOWN);
        } else if (released != null) {
            session.leases.forget(
                    released, failure.is("LEASE_LOST") ? Outcome.OUTCOME_EXPIRED : Outcome.OUTCOME_UNKNOWN);
        }
    }

    private void onReleased(@Nullable Claim claim, Outcome outcome) {
        if (outcome == Outcome.OUTCOME_UNKNOWN) {
            session.failover.onFailedStoreCall();
        }
        if (claim != null) {
            session.leases.settle(claim, outcome);
        }
    }
}
