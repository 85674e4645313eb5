package e2e;

import holdfast.client.Holdfast;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.api.trace.TraceStateBuilder;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.trace.SdkTracerProvider;

/** Takes locks for java-tracing.test.ts, and prints their spans. The arguments are a server, and sdk or agent. */
public final class TracedLocks {
    private TracedLocks() {}

    public static void main(String[] arguments) {
        try (Holdfast client = Holdfast.builder().servers(arguments[0]).build()) {
            if (arguments[1].equals("agent")) {
                lock(client, "traced");
            } else {
                lockInSdkSpan(client, "traced", TraceState.builder().put("shop", "1"));
                var longState = TraceState.builder();
                for (String vendor : new String[] {"a", "b", "c"}) {
                    longState.put(vendor, "x".repeat(200));
                }
                lockInSdkSpan(client, "long state", longState);
            }
            client.acquire("untraced").close();
        }
    }

    private static void lockInSdkSpan(Holdfast client, String name, TraceStateBuilder state) {
        var caller = SpanContext.createFromRemoteParent(
                "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7", TraceFlags.getSampled(), state.build());
        try (var provider = SdkTracerProvider.builder().build()) {
            Span span = provider.get("shop")
                    .spanBuilder("order")
                    .setParent(Context.root().with(Span.wrap(caller)))
                    .startSpan();
            try (var _ = span.makeCurrent()) {
                lock(client, name);
            }
        }
    }

    /** The agent is told to put a span of its own around this method. */
    static void lock(Holdfast client, String name) {
        client.acquire(name).close();
        SpanContext span = Span.current().getSpanContext();
        System.out.println(span.getTraceId() + " " + span.getSpanId());
    }
}
