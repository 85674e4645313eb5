package holdfast.client;

import holdfast.client.TickTimes.Span;
import holdfast.client.internal.wire.Intent;
import java.time.Instant;
import java.util.concurrent.ConcurrentNavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;

/**
 * Follows the loop of a schedule, and warns of each tick that the loop has not handled and that can no longer start.
 * The loop cannot do so itself, because a run that hangs stops it.
 */
final class SkippedTicks {
    /** Marks a tick for whose locks the loop is waiting. */
    private static final long PENDING = -1;

    private static final long REVIEW_MS = 1_000;
    private static final long WARNING_MS = 60_000;
    /** One review judges this many ticks, and passes over the rest of a longer series. */
    private static final int MAX_LOOKUPS = 100;

    private final Jobs jobs;
    private final ScheduledJob job;
    private final TickTimes times;
    private final StopSignal stop;
    /** The ticks that the loop has taken up since the last review, each with its successor once it is handled. */
    private final ConcurrentNavigableMap<Long, Long> taken = new ConcurrentSkipListMap<>();
    /** The oldest tick that no review has judged. */
    private volatile long cursor;

    // These describe the skipped ticks that no warning has named yet.
    private long first;
    private int count;
    private boolean isCut;
    private long warnAtMs;

    SkippedTicks(Jobs jobs, ScheduledJob job, TickTimes times, StopSignal stop) {
        this.jobs = jobs;
        this.job = job;
        this.times = times;
        this.stop = stop;
    }

    /** The first call starts the reviews, so no tick from before the schedule's start is reviewed. */
    void onTaken(Span tick) {
        taken.put(tick.at(), PENDING);
        if (cursor == 0) {
            cursor = tick.next();
            jobs.ports.later(REVIEW_MS, this::reviewAndPlan);
        }
    }

    void onHandled(Span tick) {
        taken.put(tick.at(), tick.next());
    }

    void onLate(Span tick) {
        taken.remove(tick.at());
    }

    private synchronized boolean hasNews() {
        return count > 0;
    }

    private void reviewAndPlan() {
        try {
            if (!stop.hasFired()) {
                review(jobs.ports.wallMs());
                taken.headMap(cursor).clear();
                warn(false);
            }
        } finally {
            if (!stop.hasFired()) {
                long idleMs = hasNews() ? 0 : Math.min(cursor - jobs.ports.wallMs(), WARNING_MS);
                jobs.ports.later(Math.max(REVIEW_MS, idleMs), this::reviewAndPlan);
            }
        }
    }

    private void review(long now) {
        TickTimes past = times.copy();
        boolean canLookUp = true;
        for (int lookups = 1; cursor <= now; ) {
            Long successor = taken.get(cursor);
            // An Error can leave a tick pending while the loop goes on to the next.
            if (successor != null && (successor != PENDING || taken.higherKey(cursor) == null)) {
                if (successor == PENDING) {
                    return;
                }
                cursor = successor;
                continue;
            }
            // While a run hangs, the loop does not refresh the list.
            Span latest = times.find(now, stop);
            Span tick = latest == null ? null : past.find(cursor, stop);
            if (latest == null || tick == null || now < Math.min(tick.next(), cursor + job.windowMs)) {
                return;
            }
            boolean isBeyondLimit = lookups++ > MAX_LOOKUPS;
            // New zone data can have moved the tick.
            boolean isSkipped = tick.at() == cursor && cursor > job.startMs;
            if (isSkipped && canLookUp && !isBeyondLimit) {
                try {
                    Intent known = jobs.records.read(job, cursor, Records.FAILOVER_MS, stop);
                    isSkipped = known.getState() == Intent.State.STATE_UNSPECIFIED;
                } catch (ClientClosedException stopped) {
                    return;
                } catch (HoldfastException unanswered) {
                    canLookUp = false;
                }
            }
            if (isSkipped) {
                add(cursor, isBeyondLimit);
            }
            cursor = isBeyondLimit ? Math.max(tick.next(), latest.at()) : tick.next();
        }
    }

    private synchronized void add(long at, boolean isBeyondLimit) {
        first = count++ == 0 ? at : first;
        isCut |= isBeyondLimit;
    }

    /** Names the first skipped tick at once, and further ones once a minute and when the schedule ends. */
    synchronized void warn(boolean isLast) {
        if (count == 0 || (!isLast && jobs.ports.monotonicMs() < warnAtMs)) {
            return;
        }
        String ticks = count == 1 && !isCut
                ? "the tick of " + job.name() + " at " + Instant.ofEpochMilli(first) + " was"
                : count + (isCut ? " or more" : "") + " ticks of " + job.name() + " since "
                        + Instant.ofEpochMilli(first) + " were";
        jobs.warn("tick skipped: " + ticks
                + " not handled here; a run was still going, or the process was paused or cut off");
        count = 0;
        isCut = false;
        warnAtMs = jobs.ports.monotonicMs() + WARNING_MS;
    }
}
