package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.session.Claim.Stage;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Granted;
import holdfast.client.internal.wire.Released;
import holdfast.client.internal.wire.Resume;
import holdfast.client.internal.wire.ResumeEntry;
import holdfast.client.internal.wire.ResumedLease;
import java.util.ArrayList;
import java.util.Comparator;

/** Carries claims to a new stream. Once the store has a lease's new secret, the previous server cannot affect it. */
final class Resumption {
    private final Session session;

    Resumption(Session session) {
        this.session = session;
    }

    void listClaims(SessionStream stream) {
        var claims = new ArrayList<>(session.sent.values());
        claims.sort(Comparator.comparingLong(claim -> claim.startedAt));
        var frame = Resume.newBuilder();
        int size = 0;
        for (Claim claim : claims) {
            claim.heldAfter = 0;
            claim.releaseId = 0;
            if (claim.stage == Stage.HELD) {
                // This server knows no TTL yet, and may freeze before it has announced a fitting interval.
                stream.heartbeats.fitTo(claim.ttl());
            }
            ResumeEntry entry = describe(claim);
            int entrySize = entry.getSerializedSize() + SessionStream.ENVELOPE_BYTES;
            if (size + entrySize > SessionStream.MAX_PAYLOAD_BYTES) {
                stream.send(ClientFrame.newBuilder().setResume(frame));
                frame = Resume.newBuilder();
                size = 0;
            }
            size += entrySize;
            frame.addEntries(entry);
        }
        stream.send(ClientFrame.newBuilder().setResume(frame.setLast(true)));
    }

    private ResumeEntry describe(Claim claim) {
        var entry = ResumeEntry.newBuilder().setRequestId(claim.id).setClaim(ResumeEntry.Claim.CLAIM_GIVEN_UP);
        var request = session.sign(claim);
        Granted grant = claim.grant;
        if (claim.stage == Stage.OPEN) {
            request.setWaitMs(session.waits.beginServerWaitMs(claim));
            entry.setClaim(ResumeEntry.Claim.CLAIM_OPEN).setWaitedMs((session.now() - claim.startedAt) / MILLISECOND);
        } else if (grant != null) {
            request.setTtlMs(grant.getTtlMs());
            if (grant.hasSlots()) {
                request.getPermitBuilder().setSlots(grant.getSlots());
            } else if (grant.hasSlot()) {
                request.getPermitBuilder().setSlot(grant.getSlot());
            }
            entry.setHeldMs(Moment.toMillis(session.now() - claim.heldSince));
            if (claim.stage == Stage.HELD) {
                entry.setClaim(ResumeEntry.Claim.CLAIM_HELD)
                        .setLeaseId(grant.getLeaseId())
                        .addAllTokens(grant.getTokensList());
            } else if (claim.reportsLoss) {
                entry.setLost(true);
            }
        }
        return entry.setAcquire(request).build();
    }

    void onResumed(SessionStream stream, ResumedLease result) {
        Claim claim = session.sent.get(result.getRequestId());
        // A Release that followed the resume gets an answer of its own.
        if (claim == null || claim.stage == Stage.OPEN || claim.releaseId != 0) {
            return;
        }
        var outcome = result.getOutcome();
        boolean isGone =
                outcome == ResumedLease.Outcome.OUTCOME_LOST || outcome == ResumedLease.Outcome.OUTCOME_RELEASED;
        if (claim.stage == Stage.GIVEN_UP) {
            session.leases.settle(claim, isGone ? Released.Outcome.OUTCOME_RELEASED : Released.Outcome.OUTCOME_UNKNOWN);
        } else if (isGone || claim.isLostAtServer) {
            // Lost may have overtaken this frame.
            session.leases.onLost(claim);
        } else {
            // If the outcome is unknown, the deadline stands, and the server tries again at each heartbeat.
            claim.heldAfter = session.lastId;
            if (outcome == ResumedLease.Outcome.OUTCOME_HELD) {
                session.failover.reset();
                claim.secrets.confirm(session.now() + 2 * claim.ttl());
                session.leases.extend(claim, stream.deadlineOf(result.getValidity()));
            }
        }
    }
}
