"""Passes the caller's trace context to the server, if the application uses OpenTelemetry."""

import sys

# Longer trace state is dropped: propagating it is optional.
MAX_TRACESTATE_LENGTH = 512


def trace_headers() -> dict[str, str]:
    """Returns the active span as W3C headers."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None or not (span := trace.get_current_span().get_span_context()).is_valid:
        return {}
    headers = {"traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"}
    if 0 < len(state := span.trace_state.to_header()) <= MAX_TRACESTATE_LENGTH:
        headers["tracestate"] = state
    return headers
