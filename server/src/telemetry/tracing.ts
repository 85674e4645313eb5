import { defaultTextMapGetter, ROOT_CONTEXT, type Span, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { detectResources, envDetector, resourceFromAttributes } from '@opentelemetry/resources';
import { BatchSpanProcessor, type ReadableSpan, type SpanExporter, TracerProvider } from '@opentelemetry/sdk-trace';
import { type ResourceKey, resourceParts } from '../core/names.js';
import type { AcquireSpan, TraceContext } from '../core/ports/index.js';
import type { TraceSettings } from './trace-settings.js';

/** Records a span for each acquire, with children for its store requests and their Redis nodes. */
export interface Tracing {
  /** Starts the span of an acquire. Returns `undefined` if the trace is not sampled. */
  acquireStarted(resource: ResourceKey, caller: TraceContext | undefined): AcquireSpan | undefined;
  /**
   * Starts the span of one Redis node's part in a sampled store request, which is identified by the hash of the lease's
   * secret. The returned function ends the span with the node's answer (its vote).
   */
  startNodeSpan(node: string, hash: string): ((vote: string) => void) | undefined;
  /** Exports the buffered spans and stops. Never rejects. */
  close(): Promise<void>;
  /** Reports the exports that the collector has not answered as lost. */
  abandonExports(): void;
}

/** Starts the OpenTelemetry SDK. It is not registered globally, so an application that embeds the server keeps its own. */
export function startTracing(
  serverId: string,
  { exporter, sampler, ...batching }: TraceSettings,
  onLoss: (cause: string) => void = () => undefined,
): Tracing {
  const delivery = new SpanDelivery(exporter, onLoss, () => performance.now());
  const defaults = resourceFromAttributes({ 'service.name': 'holdfast-server', 'service.instance.id': serverId });
  const provider = new TracerProvider({
    ...(sampler && { sampler }),
    resource: defaults.merge(detectResources({ detectors: [envDetector] })),
    spanProcessors: [new BatchSpanProcessor({ ...batching, exporter: delivery })],
  });
  const tracer = provider.getTracer('holdfast');
  const propagator = new W3CTraceContextPropagator();
  const storeSpansByHash = new Map<string, Span>();
  const startChild = (name: string, parent: Span): Span =>
    tracer.startSpan(name, { kind: SpanKind.CLIENT }, trace.setSpan(ROOT_CONTEXT, parent));

  return {
    acquireStarted: (resource, caller) => {
      const context = propagator.extract(ROOT_CONTEXT, caller, defaultTextMapGetter);
      const span = tracer.startSpan('holdfast.acquire', { kind: SpanKind.SERVER }, context);
      if (!span.isRecording()) return undefined;
      const startedMs = performance.now();
      return {
        // The acquire asks the store for a grant. The hash lets `startNodeSpan` find this span as its parent.
        asks: (hash) => {
          const storeSpan = startChild('holdfast.store', span);
          storeSpansByHash.set(hash, storeSpan);
          return (answer) => {
            storeSpansByHash.delete(hash);
            storeSpan.setAttribute('holdfast.answer', answer).end();
          };
        },
        end: (outcome) => {
          const { namespace, name } = resourceParts(resource);
          if (outcome === 'failed') span.setStatus({ code: SpanStatusCode.ERROR });
          span.setAttributes({
            'holdfast.namespace': namespace,
            'holdfast.resource': name,
            'holdfast.outcome': outcome,
            'holdfast.wait_ms': Math.round((performance.now() - startedMs) * 1_000) / 1_000,
          });
          span.end();
        },
      };
    },
    startNodeSpan: (node, hash) => {
      const parent = storeSpansByHash.get(hash);
      if (parent === undefined) return undefined;
      const span = startChild('holdfast.node', parent);
      return (vote) => span.setAttributes({ 'holdfast.node': node, 'holdfast.vote': vote }).end();
    },
    // The SDK rejects if an export outlasts its timeout.
    close: () => provider.shutdown().catch(() => delivery.abandon()),
    abandonExports: () => delivery.abandon(),
  };
}

type ExportDone = Parameters<SpanExporter['export']>[1];

/** The SDK's code for a success. */
const EXPORTED = 0;
/** A busy server exports many times a second, so losses are reported at most this often. */
const REPORT_INTERVAL_MS = 60_000;

/**
 * Wraps a span exporter and reports its failures. Always reports success to the SDK, which would turn a failure into a
 * rejection that could stop the server.
 */
class SpanDelivery implements SpanExporter {
  #unanswered = 0;
  #reportedAtMs = -Infinity;

  constructor(
    private readonly exporter: SpanExporter,
    private readonly onLoss: (cause: string) => void,
    private readonly nowMs: () => number,
  ) {}

  export(spans: ReadableSpan[], done: ExportDone): void {
    let isAnswered = false;
    const answered = (failure?: unknown): void => {
      if (isAnswered) return;
      isAnswered = true;
      this.#unanswered -= 1;
      if (failure !== undefined) this.#report(failure);
      done({ code: EXPORTED });
    };
    this.#unanswered += 1;
    try {
      this.exporter.export(spans, ({ code, error }) => {
        answered(code === EXPORTED ? undefined : (error ?? 'no reason was given'));
      });
    } catch (error) {
      answered(error);
    }
  }

  async shutdown(): Promise<void> {
    try {
      await this.exporter.shutdown();
    } catch (error) {
      this.#report(error);
    }
  }

  /** Reports the exports that are still unanswered as lost. */
  abandon(): void {
    if (this.#unanswered > 0) this.#report('the collector has not answered');
  }

  #report(error: unknown): void {
    if (this.nowMs() - this.#reportedAtMs < REPORT_INTERVAL_MS) return;
    this.#reportedAtMs = this.nowMs();
    this.onLoss(error instanceof Error ? error.message : String(error));
  }
}
