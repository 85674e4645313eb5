package holdfast.client;

import holdfast.client.internal.wire.GetTicksRequest;
import holdfast.client.internal.wire.GetTicksResponse;
import holdfast.client.internal.wire.ScheduleServiceGrpc;
import java.util.Collections;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** The times of a schedule's ticks. A client's equal schedules share one, and so the server's list. */
final class TickTimes {
    /** A list is replaced halfway through, and at least this often, because zone data can change. */
    private static final long REFRESH_MS = 3_600_000;

    /** An interval, or a cron expression with its zone. */
    record Rule(String cron, String timeZone, long everyMs) {
        boolean isInterval() {
            return everyMs > 0;
        }
    }

    /** A tick and its successor. */
    record Span(long at, long next) {}

    private record TickList(List<Long> ticks, long refreshAt, String warning) {}

    private final JobPorts ports;
    private final Rule rule;
    private volatile TickList list = new TickList(List.of(), 0, "");
    /** The failure of the latest request. It also answers those who waited for that request. */
    private volatile @Nullable HoldfastException failure;

    TickTimes(JobPorts ports, Rule rule) {
        this.ports = ports;
        this.rule = rule;
    }

    /** Returns a copy, which can ask for past ticks without disturbing the schedules. */
    TickTimes copy() {
        var copy = new TickTimes(ports, rule);
        copy.list = list;
        return copy;
    }

    /** Returns the server's warning of an ambiguous schedule, or an empty text. */
    String warning() {
        return list.warning();
    }

    /** Returns the latest tick up to a time, or null if the list does not surround that time. */
    @Nullable
    Span around(long time) {
        if (rule.isInterval()) {
            long at = time - time % rule.everyMs();
            return new Span(at, at + rule.everyMs());
        }
        List<Long> ticks = list.ticks();
        int found = Collections.binarySearch(ticks, time);
        int next = found >= 0 ? found + 1 : -found - 1;
        return 0 < next && next < ticks.size() ? new Span(ticks.get(next - 1), ticks.get(next)) : null;
    }

    boolean isStale(long time) {
        return !rule.isInterval() && (around(time) == null || time >= list.refreshAt());
    }

    /** Is like {@link #around}, but asks a server for ticks that are not known. */
    @Nullable
    Span find(long time, StopSignal stop) {
        try {
            if (around(time) == null) {
                refresh(time, stop);
            }
            return around(time);
        } catch (HoldfastException unanswered) {
            return null;
        }
    }

    /** Makes one try to replace a stale list. A failure leaves the old list in use. */
    void refresh(long time, StopSignal stop) {
        HoldfastException earlier = failure;
        synchronized (this) {
            if (!isStale(time)) {
                return;
            }
            HoldfastException latest = failure;
            if (latest != null && !latest.equals(earlier)) {
                throw latest;
            }
            try {
                list = ask(time, stop);
            } catch (UnavailableException | RefusedException unanswered) {
                failure = unanswered;
                throw unanswered;
            }
        }
    }

    private TickList ask(long time, StopSignal stop) {
        var request = GetTicksRequest.newBuilder()
                .setCron(rule.cron())
                .setTimeZone(rule.timeZone())
                .setAtMs(time);
        GetTicksResponse response =
                ports.call(ScheduleServiceGrpc.getGetTicksMethod(), request.build(), Records.TRY_LIMIT_MS, stop);
        List<Long> ticks = response.getTicksMsList();
        if (ticks.size() < 2 || ticks.get(0) > time || ticks.get(1) <= time) {
            throw new UnavailableException("unavailable: the response has no ticks around the present", "", null);
        }
        return new TickList(ticks, Math.min(time + REFRESH_MS, ticks.get(ticks.size() / 2)), response.getWarning());
    }
}
