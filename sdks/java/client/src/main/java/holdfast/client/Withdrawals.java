package holdfast.client;

import holdfast.client.internal.wire.FailRequest;
import holdfast.client.internal.wire.IdempotencyServiceGrpc;
import holdfast.client.internal.wire.IntentAttempt;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * A client's queue of abandoned attempts, whose records would show an unknown outcome for work that never began. Only
 * {@link Attempt} adds to it, and only an attempt that has neither called its work nor sent a takeover.
 */
final class Withdrawals {
    static final int MAX_PENDING = 10_000;

    private static final long RETRY_MS = 300_000;
    private static final long PAUSE_MS = 500;
    /** Exceeds the deadline of a Begin, which can still write the record after an early withdrawal has found none. */
    private static final long BEGIN_ENDS_WITHIN_MS = 6_000;

    private static final long LAST_TRY_MS = 1_000;

    private static final class Entry {
        final IntentAttempt attempt;
        final long addedMs;
        volatile boolean isAcknowledged;

        Entry(IntentAttempt attempt, long addedMs) {
            this.attempt = attempt;
            this.addedMs = addedMs;
        }
    }

    private final JobPorts ports;
    private final Records records;
    /** By lease id, the oldest first. */
    private final Map<String, Entry> pending = new LinkedHashMap<>();
    /** The attempts whose first Begin has no answer yet. Only a close withdraws them. */
    private final Set<IntentAttempt> beginning = new HashSet<>();

    private boolean isPlanned;
    private boolean isFinished;

    Withdrawals(JobPorts ports, Records records) {
        this.ports = ports;
        this.records = records;
    }

    /** Lets a close withdraw an attempt. Throws if the client has closed. */
    synchronized void watch(IntentAttempt attempt) {
        failIfFinished();
        beginning.add(attempt);
    }

    /** Throws if a close may have withdrawn the attempt, which then must neither work nor take over. */
    synchronized void unwatch(IntentAttempt attempt) {
        beginning.remove(attempt);
        failIfFinished();
    }

    private void failIfFinished() {
        if (isFinished) {
            throw new ClientClosedException();
        }
    }

    synchronized boolean has(String leaseId) {
        return pending.containsKey(leaseId);
    }

    /** Makes the first try at once, so that the next holder of the key's lock finds no record. */
    void add(IntentAttempt attempt) {
        var entry = new Entry(attempt, ports.monotonicMs());
        synchronized (this) {
            beginning.remove(attempt);
            if (pending.size() < MAX_PENDING) {
                pending.put(attempt.getLeaseId(), entry);
            }
            plan();
        }
        entry.isAcknowledged = send(attempt, Records.TRY_LIMIT_MS);
    }

    private synchronized void plan() {
        pending.values().removeIf(entry -> ports.monotonicMs() - entry.addedMs >= RETRY_MS);
        if (!isPlanned && !pending.isEmpty()) {
            ports.later(PAUSE_MS, this::repeat);
            isPlanned = true;
        }
    }

    private void repeat() {
        try {
            for (Entry entry : listPending()) {
                boolean isLast = ports.monotonicMs() - entry.addedMs >= BEGIN_ENDS_WITHIN_MS;
                if ((isLast || !entry.isAcknowledged) && !send(entry.attempt, Records.TRY_LIMIT_MS)) {
                    break;
                }
                entry.isAcknowledged = true;
                if (isLast) {
                    remove(entry);
                }
            }
        } finally {
            synchronized (this) {
                isPlanned = false;
                plan();
            }
        }
    }

    private synchronized List<Entry> listPending() {
        return List.copyOf(pending.values());
    }

    private synchronized void remove(Entry entry) {
        pending.remove(entry.attempt.getLeaseId());
    }

    /** Makes a last try for each withdrawal, until one fails. */
    void finish() {
        var last = new ArrayList<IntentAttempt>();
        synchronized (this) {
            isFinished = true;
            last.addAll(beginning);
            pending.values().forEach(entry -> last.add(entry.attempt));
        }
        var _ = last.stream().allMatch(attempt -> send(attempt, LAST_TRY_MS));
    }

    private boolean send(IntentAttempt attempt, long limitMs) {
        try {
            var request = FailRequest.newBuilder().setAttempt(attempt).build();
            ports.call(IdempotencyServiceGrpc.getFailMethod(), request, limitMs, records.closed);
            return true;
        } catch (HoldfastException failure) {
            return false;
        }
    }
}
