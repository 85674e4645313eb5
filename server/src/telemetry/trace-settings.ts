/** Reads the `OTEL_*` variables that OpenTelemetry's tracing SDK leaves to its caller. */
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  type BatchSpanProcessorOptions,
  ParentBasedSampler,
  type Sampler,
  type SpanExporter,
  TraceIdRatioBasedSampler,
} from '@opentelemetry/sdk-trace';

export interface TraceSettings extends BatchSpanProcessorOptions {
  readonly sampler?: Sampler;
}

const EXPORTERS = {
  grpc: () => import('@opentelemetry/exporter-trace-otlp-grpc'),
  'http/protobuf': () => import('@opentelemetry/exporter-trace-otlp-proto'),
  'http/json': () => import('@opentelemetry/exporter-trace-otlp-http'),
};

const SAMPLERS = {
  always_on: (): Sampler => new AlwaysOnSampler(),
  always_off: (): Sampler => new AlwaysOffSampler(),
  traceidratio: (ratio: number): Sampler => new TraceIdRatioBasedSampler(ratio),
  parentbased_always_on: (): Sampler => new ParentBasedSampler({ root: SAMPLERS.always_on() }),
  parentbased_always_off: (): Sampler => new ParentBasedSampler({ root: SAMPLERS.always_off() }),
  parentbased_traceidratio: (ratio: number): Sampler => new ParentBasedSampler({ root: SAMPLERS.traceidratio(ratio) }),
};

/** Creates the exporter and the sampler that the environment asks for. Reports and ignores unsupported values. */
export async function traceSettings(
  environment: NodeJS.ProcessEnv,
  onIgnored: (setting: { readonly variable: string; readonly value: string; readonly supported: string }) => void,
): Promise<TraceSettings> {
  const read = <T>(variable: string, supported: string, parse: (value: string) => T | undefined): T | undefined => {
    const value = environment[variable]?.trim().toLowerCase() ?? '';
    if (value === '') return undefined;
    const parsed = parse(value);
    if (parsed === undefined) onIgnored({ variable, value, supported });
    return parsed;
  };
  const choice = <T>(variable: string, choices: Readonly<Record<string, T>>): T | undefined =>
    read(variable, Object.keys(choices).join(', '), (value) => new Map(Object.entries(choices)).get(value));
  const number = (variable: string, least: number, most: number): number | undefined =>
    read(variable, `${least} to ${most}`, (value) => (+value >= least && +value <= most ? +value : undefined));
  const batching = (name: string, least = 1): number | undefined => number(`OTEL_BSP_${name}`, least, 2 ** 31 - 1);

  // Called only to report an unsupported value.
  choice('OTEL_TRACES_EXPORTER', { otlp: true, none: false });
  const specific = choice('OTEL_EXPORTER_OTLP_TRACES_PROTOCOL', EXPORTERS);
  const general = choice('OTEL_EXPORTER_OTLP_PROTOCOL', EXPORTERS);
  const { OTLPTraceExporter } = await (specific ?? general ?? EXPORTERS['http/json'])();
  const exporter: SpanExporter = new OTLPTraceExporter();
  const createSampler = choice('OTEL_TRACES_SAMPLER', SAMPLERS) ?? SAMPLERS.parentbased_always_on;
  return {
    exporter,
    sampler: createSampler(number('OTEL_TRACES_SAMPLER_ARG', 0, 1) ?? 1),
    // A busy server fills the SDK's default of 2,048 spans in 50 ms.
    maxQueueSize: batching('MAX_QUEUE_SIZE') ?? 8_192,
    maxExportBatchSize: batching('MAX_EXPORT_BATCH_SIZE') ?? 1_024,
    scheduledDelayMillis: batching('SCHEDULE_DELAY', 0) ?? 5_000,
    exportTimeoutMillis: batching('EXPORT_TIMEOUT') ?? 30_000,
  };
}
