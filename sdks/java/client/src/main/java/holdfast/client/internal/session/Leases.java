package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.NEVER;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.session.Claim.Stage;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Extended;
import holdfast.client.internal.wire.ExtendedGroup;
import holdfast.client.internal.wire.Granted;
import holdfast.client.internal.wire.Release;
import holdfast.client.internal.wire.Released.Outcome;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** Takes claims from their grant to a confirmed release. */
final class Leases {
    private static final long MAX_MARGIN = 500 * MILLISECOND;
    private static final int MARGINS_PER_TTL = 20;

    /** The claims whose release a server could not confirm. They stay only to be listed in a resume. */
    final Set<Claim> unsettled = new HashSet<>();

    private final Session session;

    Leases(Session session) {
        this.session = session;
    }

    /** Returns when the first lease that a move could save has only this share of its TTL left. */
    long earliestDeadline(double share) {
        long earliest = NEVER;
        long now = session.now();
        for (Claim claim : session.sent.values()) {
            boolean isExtensible = claim.stage == Stage.HELD && !claim.isRevoked && !claim.isLostAtServer;
            if (isExtensible && claim.deadline != null && claim.deadline.monotonic() > now) {
                earliest = Math.min(earliest, claim.deadline.monotonic() - (long) (share * claim.ttl()));
            }
        }
        return earliest;
    }

    boolean needExtension() {
        return earliestDeadline(0) != NEVER;
    }

    void onGranted(SessionStream stream, long id, Granted grant) {
        session.failover.reset();
        Claim claim = session.sent.get(id);
        if (claim == null) {
            stream.send(ClientFrame.newBuilder().setRelease(Release.newBuilder().setRequestId(id)));
        } else if (claim.stage == Stage.OPEN) {
            begin(claim, grant, stream.deadlineOf(grant.getValidity()));
        } else if (claim.stage == Stage.HELD) {
            if (grant.getLeaseId().equals(requireNonNull(claim.grant).getLeaseId())) {
                extend(claim, stream.deadlineOf(grant.getValidity()));
            }
        } else if (claim.releaseId == 0) {
            claim.grant = grant;
            claim.heldSince = session.now();
            stream.sendRelease(claim);
        }
    }

    private void begin(Claim claim, Granted grant, @Nullable Deadline deadline) {
        Moment now = session.ports.now();
        long spanMs =
                claim.terms.hasMaxHoldMs() ? Math.min(grant.getTtlMs(), claim.terms.getMaxHoldMs()) : grant.getTtlMs();
        long margin = Math.min(spanMs * MILLISECOND / MARGINS_PER_TTL, MAX_MARGIN);
        UUID leaseId = parseId(grant.getLeaseId());
        if (deadline == null || leaseId == null || grant.getTokensCount() == 0 || deadline.remaining(now) <= margin) {
            startOver(claim, grant);
            return;
        }
        session.waits.end(claim);
        claim.stage = Stage.HELD;
        claim.grant = grant;
        claim.deadline = deadline;
        claim.hash = leaseId.getLeastSignificantBits();
        claim.heldAfter = session.lastId;
        // The grant was made between these two moments. A maximum hold must not end late, nor a minimum hold early.
        claim.heldSince = (claim.terms.hasHoldLeastMs() ? now : deadline.sent()).monotonic();
        claim.claimant.onGranted(grant, deadline, margin);
        reportCap(claim, deadline);
    }

    /** A validity well short of the TTL is the only sign of a server's maximum hold. A tenth allows for clock drift. */
    private static void reportCap(Claim claim, Deadline deadline) {
        long held = deadline.monotonic() + claim.ttl() / 10 - claim.heldSince;
        boolean reachesOwn = claim.terms.hasMaxHoldMs() && held / MILLISECOND >= claim.terms.getMaxHoldMs();
        claim.claimant.onCapped(reachesOwn || deadline.duration() < claim.ttl() / 4 * 3);
    }

    private static @Nullable UUID parseId(String leaseId) {
        try {
            return UUID.fromString(leaseId);
        } catch (IllegalArgumentException malformed) {
            return null;
        }
    }

    /** Releases a useless grant, which keeps the id and the secrets, and asks again. */
    private void startOver(Claim claim, Granted grant) {
        var useless = new Claim(claim.terms, 0, claim.claimant, session.ports);
        useless.id = claim.id;
        useless.secrets = claim.secrets;
        useless.grant = grant;
        useless.heldSince = session.now();
        session.waits.withdraw(claim);
        claim.secrets = new Secrets();
        session.sent.put(useless.id, useless);
        release(useless);
        session.waits.retry(claim, Failure.unavailable("no grant with enough validity left"));
    }

    void onExtended(SessionStream stream, Extended extended) {
        if (extended.getStoreUnavailable()) {
            reportObstacle(Failure.unavailable("store unavailable"));
            session.failover.onOutage();
        }
        for (ExtendedGroup group : extended.getGroupsList()) {
            session.failover.reset();
            Deadline deadline = stream.deadlineOf(extended.getAnchor(), group.getDurationMs());
            for (long id : group.getRequestIdsList()) {
                extend(session.sent.get(id), deadline);
            }
        }
    }

    /** Never moves a deadline back. */
    void extend(@Nullable Claim claim, @Nullable Deadline deadline) {
        if (claim == null || deadline == null || claim.stage != Stage.HELD || claim.isLostAtServer) {
            return;
        }
        reportCap(claim, deadline);
        if (deadline.duration() > requireNonNull(claim.deadline).remaining(deadline.sent())) {
            claim.deadline = deadline;
            claim.claimant.onExtended(deadline);
        }
    }

    void reportObstacle(Failure failure) {
        for (Claim claim : session.sent.values()) {
            if (claim.stage == Stage.HELD) {
                claim.claimant.onObstacle(failure);
            }
        }
    }

    void onRevoked(@Nullable Claim claim) {
        if (claim != null && claim.stage == Stage.HELD) {
            claim.isRevoked = true;
            claim.claimant.onRevoked();
        }
    }

    void onLost(@Nullable Claim claim) {
        if (claim == null || claim.stage != Stage.HELD) {
            return;
        }
        claim.heldAfter = 0;
        claim.isLostAtServer = true;
        // The other names of a lease stay taken until its holder releases it.
        if (claim.terms.getResourcesCount() == 1) {
            forget(claim, Outcome.OUTCOME_EXPIRED);
        }
        claim.claimant.onLost();
    }

    void release(Claim claim) {
        if (claim.stage == Stage.FORGOTTEN) {
            claim.reportRelease(Outcome.OUTCOME_EXPIRED);
            return;
        }
        giveUp(claim);
        if (session.link.current != null) {
            session.link.current.sendRelease(claim);
        }
    }

    /** Keeps a claim in every resume for as long as it may hold a lock. */
    void giveUp(Claim claim) {
        claim.stage = Stage.GIVEN_UP;
        claim.heldAfter = 0;
        long ttl = claim.ttl() > 0 ? claim.ttl() : session.limits.getDefaultTtlMs() * MILLISECOND;
        claim.endTimer.set(ttl, () -> {
            // The embedded store restores a lease for a whole TTL at a restart, so an outage does not end the lease.
            Failure outage = session.link.failure;
            if (outage != null && outage.isTransient() && claim.grant != null) {
                giveUp(claim);
            } else {
                forget(claim, Outcome.OUTCOME_UNKNOWN);
            }
        });
    }

    /**
     * Reports the answer to a release. A server that could not confirm it may never reach its store again, so the claim
     * stays listed for the next one. The limit on such claims keeps a resume within the server's limit on entries.
     */
    void settle(Claim claim, Outcome outcome) {
        if (claim.stage != Stage.GIVEN_UP) {
            return;
        }
        unsettled.remove(claim);
        boolean isFinal = outcome == Outcome.OUTCOME_RELEASED || outcome == Outcome.OUTCOME_EXPIRED;
        if (isFinal || 2 * unsettled.size() >= session.limits.getMaxRequestsPerSession() || session.isClosing()) {
            forget(claim, outcome);
        } else {
            unsettled.add(claim);
            claim.reportRelease(outcome);
        }
    }

    void forgetUnsettled() {
        List.copyOf(unsettled).forEach(claim -> forget(claim, Outcome.OUTCOME_UNKNOWN));
    }

    void forget(Claim claim, Outcome outcome) {
        claim.stage = Stage.FORGOTTEN;
        claim.endTimer.stop();
        unsettled.remove(claim);
        if (session.sent.remove(claim.id, claim)) {
            claim.reportRelease(outcome);
            session.continueClose();
        }
    }
}
