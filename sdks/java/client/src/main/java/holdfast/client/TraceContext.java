package holdfast.client;

import holdfast.client.internal.wire.Acquire;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.util.HashMap;
import java.util.Map;

/** Passes a thread's active span on to the server, if the application has OpenTelemetry's API. */
final class TraceContext {
    /** Longer trace state is dropped: propagating it is optional, and it would enlarge every Acquire. */
    private static final int MAX_TRACESTATE_LENGTH = 512;

    private static final boolean HAS_API = findApi();

    private TraceContext() {}

    /** Returns the terms of a request with the current thread's span, if there is one. */
    static Acquire addTo(Acquire terms) {
        Map<String, String> fields = HAS_API ? Api.readFields() : Map.of();
        String traceparent = fields.get("traceparent");
        if (traceparent == null) {
            return terms;
        }
        String tracestate = fields.getOrDefault("tracestate", "");
        return terms.toBuilder()
                .setTraceparent(traceparent)
                .setTracestate(tracestate.length() > MAX_TRACESTATE_LENGTH ? "" : tracestate)
                .build();
    }

    private static boolean findApi() {
        try {
            var _ = Api.readFields();
            return true;
        } catch (LinkageError absent) {
            return false;
        }
    }

    /** Only this class refers to the API, so the others load without it. */
    private static final class Api {
        static Map<String, String> readFields() {
            var fields = new HashMap<String, String>();
            W3CTraceContextPropagator.getInstance()
                    .inject(Context.current(), fields, (_, name, value) -> fields.put(name, value));
            return fields;
        }
    }
}
