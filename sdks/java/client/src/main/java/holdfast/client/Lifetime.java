package holdfast.client;

import static holdfast.client.internal.session.Moment.SECOND;

import holdfast.client.internal.session.Session;
import holdfast.client.internal.transport.Dialer;
import holdfast.client.internal.transport.EventLoop;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/** Admits a client's requests, and takes the client from its first use through its shutdown. Runs on the loop. */
final class Lifetime {
    static final long WARM_UP_LIMIT = 30 * SECOND;

    final EventLoop loop;
    final Session session;
    /** Completes when calls may start their timeouts. */
    final CompletableFuture<Boolean> warm = new CompletableFuture<>();
    /** Completes when a shutdown begins. */
    final CompletableFuture<Boolean> draining = new CompletableFuture<>();
    /** Completes when the session has ended, with whether all leases were closed in time. */
    final CompletableFuture<Boolean> closed = new CompletableFuture<>();

    private final Dialer dialer;
    /** The waits, and the leases whose release has not begun. */
    private final Set<Acquisition> active = new LinkedHashSet<>();

    private boolean isUsed;
    private boolean isClosing;
    private boolean wasGraceful = true;

    Lifetime(EventLoop loop, Dialer dialer, Session session) {
        this.loop = loop;
        this.dialer = dialer;
        this.session = session;
    }

    void admit(Acquisition acquisition) {
        if (draining.isDone() && !holdingThreads().contains(acquisition.thread)) {
            acquisition.cancelWait();
            return;
        }
        active.add(acquisition);
        if (warm.isDone()) {
            acquisition.begin();
        } else {
            warmUp();
        }
    }

    void warmUp() {
        if (!isUsed && !isClosing) {
            isUsed = true;
            loop.schedule(WARM_UP_LIMIT, this::onWarm);
            dialer.warmUp(this::onWarm);
        }
    }

    private void onWarm() {
        if (warm.complete(true)) {
            List.copyOf(active).forEach(Acquisition::begin);
            closeIfDrained();
        }
    }

    void remove(Acquisition acquisition) {
        if (active.remove(acquisition) && draining.isDone()) {
            // The session may be in the middle of a message.
            loop.execute(this::closeIfDrained);
        }
    }

    void drain(long grace) {
        if (isClosing) {
            return;
        }
        draining.complete(true);
        loop.schedule(grace, this::abort);
        Set<Thread> holders = holdingThreads();
        for (Acquisition acquisition : List.copyOf(active)) {
            if (acquisition.isHeld() || !holders.contains(acquisition.thread)) {
                acquisition.askToStop();
            }
        }
        closeIfDrained();
    }

    private void abort() {
        for (Acquisition acquisition : List.copyOf(active)) {
            wasGraceful &= !acquisition.isHeld();
            acquisition.abort();
        }
    }

    private Set<Thread> holdingThreads() {
        return active.stream()
                .filter(Acquisition::isHeld)
                .map(each -> each.thread)
                .collect(Collectors.toSet());
    }

    private void closeIfDrained() {
        // A warm-up needs the loop until it has ended.
        if (!draining.isDone() || !active.isEmpty() || isClosing || (isUsed && !warm.isDone())) {
            return;
        }
        isClosing = true;
        loop.schedule(SessionLease.RELEASE_WAIT, session::stop);
        session.close(() -> {
            closed.complete(wasGraceful);
            warm.complete(true);
        });
    }
}
