import type { ReadableSpan, SpanExporter } from '@opentelemetry/sdk-trace-node';

type ExportDone = Parameters<SpanExporter['export']>[1];

/** The SDK's code for a success. */
const EXPORTED = 0;
/** A busy server exports many times a second, so losses are reported at most this often. */
const REPORT_INTERVAL_MS = 60_000;

/**
 * Wraps a span exporter and reports its failures. Always reports success to the SDK, which would turn a failure into a
 * rejection that could stop the server.
 */
export class SpanDelivery implements SpanExporter {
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
