package holdfast.client;

import static holdfast.client.internal.session.Moment.NEVER;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.session.Claim;
import holdfast.client.internal.session.Claimant;
import holdfast.client.internal.session.Deadline;
import holdfast.client.internal.session.Failure;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.wire.Granted;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Connects one claim of the session to its caller, and then to its lease. Runs on the loop unless noted. */
final class Acquisition implements Claimant {
    /** Decides who gets further locks during a shutdown, and nothing else. */
    final Thread thread = Thread.currentThread();

    final EventLoop loop;
    final String namespace;
    final Request request;

    private final Lifetime lifetime;
    private final long wait;
    /** The caller runs the decision, so that an exception has the caller's stack. */
    private final CompletableFuture<Supplier<Lease>> decision = new CompletableFuture<>();

    private @Nullable Claim claim;
    private @Nullable SessionLease lease;
    private Runnable cancelTimer = () -> {};
    private boolean isReleasing;

    Acquisition(Lifetime lifetime, String namespace, Request request, long wait) {
        this.lifetime = lifetime;
        this.namespace = namespace;
        this.request = request;
        this.wait = wait;
        loop = lifetime.loop;
    }

    /** Runs on the caller's thread. The session limits the wait. */
    Lease await() {
        try {
            Futures.await(decision, NEVER);
        } catch (WaitInterruptedException interrupt) {
            loop.execute(this::abandon);
            throw interrupt;
        }
        return decision.join().get();
    }

    void begin() {
        claim = lifetime.session.acquire(request.terms, wait, this);
    }

    boolean isHeld() {
        return lease != null && lease.isHeld();
    }

    void cancelWait() {
        if (decision.complete(() -> {
            throw new ClientClosedException();
        })) {
            if (claim != null) {
                lifetime.session.cancel(claim);
            }
            lifetime.remove(this);
        }
    }

    /** Ends a wait, or tells a holder to finish. */
    void askToStop() {
        cancelWait();
        if (lease != null) {
            lease.signalStop();
        }
    }

    void abort() {
        cancelWait();
        if (lease != null) {
            lease.end(LossCause.CLOSED);
        }
    }

    /** Also releases a grant that the interrupted caller has not seen. */
    private void abandon() {
        cancelWait();
        if (lease != null) {
            lease.end(LossCause.RELEASED);
        }
    }

    @Override
    public void onFailed(Failure failure) {
        decision.complete(() -> {
            throw HoldfastException.of(failure);
        });
        lifetime.remove(this);
    }

    @Override
    public void onGranted(Granted grant, Deadline deadline, long margin) {
        var granted = new SessionLease(this, grant, deadline, margin);
        lease = granted;
        watchDeadline();
        if (lifetime.draining.isDone()) {
            granted.signalStop();
        }
        decision.complete(() -> granted);
    }

    private void watchDeadline() {
        long remaining = lease().remaining();
        if (remaining > 0) {
            cancelTimer = loop.schedule(remaining, this::watchDeadline);
        }
    }

    @Override
    public void onExtended(Deadline deadline) {
        lease().extend(deadline);
    }

    @Override
    public void onObstacle(Failure failure) {
        lease().obstacle = failure.message();
    }

    @Override
    public void onRevoked() {
        lease().revoke();
    }

    @Override
    public void onLost() {
        lease().end(lease().isRevoked() ? LossCause.REVOKED : LossCause.EXPIRED);
    }

    void onEnded(LossCause how) {
        cancelTimer.run();
        if (how == LossCause.RELEASED) {
            release(how);
            return;
        }
        // The margin is the holder's time to stop, before the release lets another client in.
        cancelTimer = loop.schedule(lease().margin, () -> release(how));
        lease().signalStop();
        loop.warn(lease().explain(how), null);
    }

    void release(LossCause how) {
        if (!isReleasing) {
            isReleasing = true;
            boolean wasLost = how != LossCause.RELEASED && how != LossCause.CLOSED;
            lifetime.session.release(requireNonNull(claim), wasLost, lease()::onReleased);
            lifetime.remove(this);
        }
    }

    private SessionLease lease() {
        return requireNonNull(lease);
    }
}
