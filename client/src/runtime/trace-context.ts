import openTelemetry from './open-telemetry.cjs';

/** Longer trace state is dropped: propagating it is optional, and it would enlarge every Acquire. */
const MAX_TRACESTATE_LENGTH = 512;

const NONE = { traceparent: '', tracestate: '' } as const;

/** The context key that suppresses tracing. OpenTelemetry defines it in the SDK but not in the API. */
const SUPPRESSED = 'OpenTelemetry SDK Context Key SUPPRESS_TRACING';

/** The caller's span in W3C form, read from the active context; empty when nothing is being traced. */
export function activeTraceContext(): { readonly traceparent: string; readonly tracestate: string } {
  const api = openTelemetry.apiInUse();
  const span = api?.trace.getSpanContext(api.context.active());
  if (span === undefined || !api?.isSpanContextValid(span)) return NONE;
  const flags = (span.traceFlags & 0xff).toString(16).padStart(2, '0');
  const tracestate = span.traceState?.serialize() ?? '';
  return {
    traceparent: `00-${span.traceId}-${span.spanId}-${flags}`,
    tracestate: tracestate.length > MAX_TRACESTATE_LENGTH ? '' : tracestate,
  };
}

/** Runs a function with tracing suppressed, so that the long-lived session stream does not become a span. */
export function untraced<T>(fn: () => T): T {
  const api = openTelemetry.apiInUse();
  return api ? api.context.with(api.ROOT_CONTEXT.setValue(api.createContextKey(SUPPRESSED), true), fn) : fn();
}
