package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.session.Claim.Stage;
import holdfast.client.internal.wire.Cancel;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Denied;
import holdfast.client.internal.wire.Released;
import holdfast.client.internal.wire.ResourceClaim;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** Takes claims from their request to a grant or a failure, and never reports an outage as a held lock. */
final class Waits {
    private static final long MAX_SERVER_WAIT = 24 * 3_600 * SECOND;
    /** How long a claim outlasts its wait while no server decides it. This covers a move. */
    private static final long ANSWER_TIMEOUT = 5 * SECOND;
    /** What a resume adds for each name, whose token it repeats. */
    private static final int TOKEN_BYTES = 10;

    /** The claims whose callers wait, by age. */
    final Set<Claim> pending = new LinkedHashSet<>();

    private final Session session;

    Waits(Session session) {
        this.session = session;
    }

    void start(Claim claim) {
        pending.add(claim);
        int size = claim.terms.getSerializedSize() + TOKEN_BYTES * claim.terms.getResourcesCount();
        if (size > SessionStream.MAX_PAYLOAD_BYTES) {
            fail(claim, Failure.permanent("FIELD_INVALID", "request too large: shorten its names or its value"));
            return;
        }
        claim.endTimer.set(claim.wait + ANSWER_TIMEOUT, () -> fail(claim, explainTimeout(claim)));
        ask(claim);
        session.link.connect();
    }

    void askUnsent() {
        for (Claim claim : List.copyOf(pending)) {
            if (claim.stage == Stage.UNSENT && !claim.retryTimer.isSet()) {
                ask(claim);
            }
        }
    }

    private void ask(Claim claim) {
        var stream = session.link.current;
        if (stream == null) {
            return;
        }
        // The server enforces its limit too. This check bounds the session, and so its resume, while no server answers.
        int limit = session.limits.getMaxRequestsPerSession();
        if (session.sent.size() - session.leases.unsettled.size() >= limit) {
            String message = "too many leases and waits: --max-requests-per-session is " + limit;
            retry(claim, Failure.unavailable("LIMIT_REACHED", message));
            return;
        }
        var request = session.sign(claim).setWaitMs(beginServerWaitMs(claim));
        claim.stage = Stage.OPEN;
        claim.id = stream.send(ClientFrame.newBuilder().setAcquire(request));
        session.sent.put(claim.id, claim);
    }

    /** Forgets what an earlier queue has reported, and returns how long a server may queue the claim now. */
    long beginServerWaitMs(Claim claim) {
        long left = claim.wait - (session.now() - claim.startedAt);
        long wait = claim.skipsWait ? 0 : Math.min(left, MAX_SERVER_WAIT);
        claim.isPartial = wait < left;
        claim.isQueued = false;
        return Moment.toMillis(wait);
    }

    void onDenied(Claim claim, Denied denied) {
        if (!withdraw(claim)) {
            return;
        }
        if (denied.hasStoreProblem()) {
            retry(claim, Failure.unavailable("STORE_UNAVAILABLE", "store unavailable: " + denied.getStoreProblem()));
        } else if (denied.getReason() != Denied.Reason.REASON_HELD && (!denied.hasHolder() || claim.wait == 0)) {
            // The store may not have been asked. A request without a wait gets a definite answer.
            claim.skipsWait = true;
            ask(claim);
        } else if (claim.isPartial) {
            claim.lastFailure = null;
            ask(claim);
        } else {
            fail(claim, heldBy(claim, denied.getHolder().getClientName()));
        }
    }

    void onFailed(Claim claim, Failure failure) {
        if (!withdraw(claim)) {
            return;
        }
        if (!failure.isTransient() || (failure.is("LIMIT_REACHED") && failure.retryAfter() == 0)) {
            fail(claim, failure);
        } else {
            retry(claim, failure);
        }
    }

    /** Handles a final answer without a usable grant, and returns whether a caller waits for that answer. */
    boolean withdraw(Claim claim) {
        if (claim.stage == Stage.GIVEN_UP) {
            session.leases.forget(claim, Released.Outcome.OUTCOME_RELEASED);
        }
        if (claim.stage != Stage.OPEN) {
            return false;
        }
        session.sent.remove(claim.id);
        claim.stage = Stage.UNSENT;
        claim.skipsWait = false;
        return true;
    }

    void retry(Claim claim, Failure failure) {
        claim.lastFailure = failure;
        claim.failures++;
        if (claim.failures >= session.link.minTries() && claim.isWaitOver(session.now()) && !failure.is("DRAINING")) {
            fail(claim, failure);
            return;
        }
        long pause = session.jitter(Math.min(claim.failures * Link.BASE_PAUSE, Link.MAX_PAUSE));
        if (failure.is("LIMIT_REACHED")) {
            pause += Math.min(failure.retryAfter(), Link.ATTEMPT_TIMEOUT);
        }
        claim.retryTimer.set(pause, () -> ask(claim));
    }

    /** Ends a caller's wait, and cancels its request at the server. */
    void fail(Claim claim, Failure failure) {
        if (!pending.contains(claim)) {
            return;
        }
        end(claim);
        if (claim.stage == Stage.OPEN) {
            session.leases.giveUp(claim);
            var stream = session.link.current;
            if (stream != null) {
                stream.send(
                        ClientFrame.newBuilder().setCancel(Cancel.newBuilder().setRequestId(claim.id)));
            }
        } else {
            claim.stage = Stage.FORGOTTEN;
        }
        claim.claimant.onFailed(failure);
    }

    void end(Claim claim) {
        pending.remove(claim);
        claim.endTimer.stop();
        claim.retryTimer.stop();
    }

    /** A server that has not ended a wait on time is stuck, so even a known holder does not prove a held lock. */
    private Failure explainTimeout(Claim claim) {
        if (session.link.failure != null) {
            return session.link.failure;
        }
        return claim.lastFailure != null ? claim.lastFailure : session.link.noAnswer();
    }

    private static Failure heldBy(Claim claim, String holder) {
        var names = claim.terms.getResourcesList().stream()
                .map(ResourceClaim::getName)
                .toList();
        String who = holder.isEmpty() ? "another client" : "\"" + holder + "\"";
        return Failure.permanent("HELD", String.join(" or ", names) + " is held by " + who);
    }
}
