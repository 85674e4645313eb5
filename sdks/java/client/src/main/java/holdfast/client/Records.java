package holdfast.client;

import holdfast.client.internal.wire.GetRequest;
import holdfast.client.internal.wire.GetResponse;
import holdfast.client.internal.wire.IdempotencyServiceGrpc;
import holdfast.client.internal.wire.Intent;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.Locale;
import java.util.function.BiPredicate;

/** Names and reads the records of ticks, and repeats calls on them through an outage. */
final class Records {
    /** A write is repeated for this long, which covers a restart or a failover. */
    static final long RETRY_MS = 20_000;
    /** A read that is repeated for this long gets past one silent server. */
    static final long FAILOVER_MS = 4_000;
    /** Bounds a try whose call was never started. The deadline of a call is shorter. */
    static final long TRY_LIMIT_MS = 10_000;

    /** Keys count down from this time, so that a listing begins with the newest tick. */
    private static final long LAST_TICK = 9_999_999_999_999L;
    /** How far the replicas' clocks may differ. This is the default tolerance of the other clients. */
    private static final long CLOCK_ALLOWANCE_MS = 20_000;

    private static final long FIRST_PAUSE_MS = 50;
    private static final long MAX_PAUSE_MS = 1_000;

    final String namespace;
    final String clientName;
    /** Fires when the client has closed. Nothing else ends a write. */
    final StopSignal closed = new StopSignal();

    private final JobPorts ports;

    Records(JobPorts ports, String namespace, String clientName) {
        this.ports = ports;
        this.namespace = namespace;
        this.clientName = clientName;
    }

    static String keyPrefixOf(String job) {
        return "holdfast-job/" + job.replace("%", "%25").replace("@", "%40") + "@";
    }

    static String keyOf(String job, long at) {
        return keyPrefixOf(job) + String.format(Locale.ROOT, "%013d", LAST_TICK - at);
    }

    static String lockOf(String key) {
        return "intent:" + key;
    }

    static boolean isFinished(Intent record) {
        return record.getState() == Intent.State.STATE_DONE || record.getState() == Intent.State.STATE_FAILED;
    }

    static boolean isRefusedToken(HoldfastException failure) {
        return failure instanceof RefusedException && failure.reason().equals("UNAUTHENTICATED");
    }

    /**
     * Returns a tick's record, whose state is unspecified if there is none. Refuses a window in which the record of a
     * finished tick could expire, because that tick would run again.
     */
    Intent read(ScheduledJob job, long at, long retryMs, StopSignal stop) {
        var request = GetRequest.newBuilder().setNamespace(namespace).setKey(keyOf(job.name(), at));
        GetResponse response = repeat(
                IdempotencyServiceGrpc.getGetMethod(),
                request.build(),
                stop,
                (failure, spentMs) -> failure instanceof UnavailableException && spentMs < retryMs);
        if (response.hasKeepMs() && job.windowMs + CLOCK_ALLOWANCE_MS > response.getKeepMs()) {
            String message = "invalid within %s: give at least 20 s less than the server's --intents-keep of %s"
                    .formatted(Duration.ofMillis(job.windowMs), Duration.ofMillis(response.getKeepMs()));
            throw new RefusedException(message, "FIELD_INVALID");
        }
        return response.getIntent();
    }

    /** Makes a call, and repeats it while {@code mayRepeat} accepts its failure and the milliseconds spent. */
    <Q, R> R repeat(
            MethodDescriptor<Q, R> method, Q request, StopSignal stop, BiPredicate<HoldfastException, Long> mayRepeat) {
        long began = ports.monotonicMs();
        for (long pause = FIRST_PAUSE_MS; ; pause = Math.min(2 * pause, MAX_PAUSE_MS)) {
            try {
                return ports.call(method, request, TRY_LIMIT_MS, stop);
            } catch (UnavailableException | RefusedException failure) {
                if (!mayRepeat.test(failure, ports.monotonicMs() - began)) {
                    throw failure;
                }
            }
            ports.sleep(pause, stop);
        }
    }
}
