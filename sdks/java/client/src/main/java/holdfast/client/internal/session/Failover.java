package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.SECOND;

/**
 * Paces the moves away from servers that cannot reach their store. A balancer may choose the same server again, so a
 * session with leases keeps moving until a server confirms one of them.
 */
final class Failover {
    /** Each move uses up a secret of every lease, so only this many follow each other quickly. */
    private static final int MAX_URGENT_MOVES = 6;

    private static final long MIN_PAUSE = 100 * MILLISECOND;
    private static final long OUTAGE_PAUSE = 3 * SECOND;
    /** The backoff is long, because the store may be down for all servers. */
    private static final long BASE_BACKOFF = 10 * SECOND;

    private static final long NEW_OUTAGE_AFTER = 60 * SECOND;

    private final Session session;
    private final Timer timer;
    private int moves;
    private long movedAt;
    private long backoff;
    /** False if only single requests have failed. */
    private boolean isOutage;

    Failover(Session session) {
        this.session = session;
        timer = new Timer(session.ports);
    }

    void onOutage() {
        isOutage = true;
        if (!timer.isSet()) {
            moveIfDue();
        }
    }

    void onFailedStoreCall() {
        // A single address may be a single server, so there the session waits for the server's advice to move.
        if (!timer.isSet() && session.servers.size() > 1 && !session.link.isPinned()) {
            moveIfDue();
        }
    }

    /** Ends the moves, as when the store has answered. */
    void reset() {
        moves = 0;
        isOutage = false;
        timer.stop();
    }

    private void moveIfDue() {
        long now = session.now();
        long deadline = session.leases.earliestDeadline(0);
        if (backoff == 0 || now >= nextMove(deadline)) {
            if (now - movedAt > NEW_OUTAGE_AFTER) {
                moves = 0;
            }
            movedAt = now;
            backoff = session.jitter(BASE_BACKOFF << Math.min(moves, 2));
            moves++;
            session.link.move(Link.Move.REQUIRED);
        }
        // Leases come and go, so the plan is reconsidered every second.
        timer.set(Math.min(nextMove(deadline) - now, SECOND), () -> {
            if (session.leases.needExtension()) {
                moveIfDue();
            }
        });
    }

    /** Gives each server a third of the time that the most urgent lease had left. */
    private long nextMove(long deadline) {
        if (moves >= MAX_URGENT_MOVES) {
            return movedAt + backoff;
        }
        return movedAt + Math.min(isOutage ? OUTAGE_PAUSE : backoff, Math.max(MIN_PAUSE, (deadline - movedAt) / 3));
    }
}
