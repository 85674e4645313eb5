import { expect } from 'chai';
import { resourceKey } from '../../../../server/src/core/names.js';
import { startTelemetry } from '../../../../server/src/telemetry/server-telemetry.js';

const LOGGER = { log: () => undefined, enabled: () => false, dropped: () => 0 } as unknown as Parameters<
  typeof startTelemetry
>[1];
const OBSERVED = {
  clock: { nowMs: () => 0 },
  serverId: 's',
  version: '1',
  store: 'embedded',
  onStoreAvailable: () => undefined,
};
const COLLECTOR = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://127.0.0.1:1' };

describe('OpenTelemetry environment variables', () => {
  for (const [environment, isTraced] of [
    [{}, false],
    [{ OTEL_EXPORTER_OTLP_ENDPOINT: '' }, false],
    [COLLECTOR, true],
    [{ ...COLLECTOR, OTEL_SDK_DISABLED: '' }, true],
    [{ ...COLLECTOR, OTEL_SDK_DISABLED: 'no' }, true],
    [{ ...COLLECTOR, OTEL_SDK_DISABLED: 'True' }, false],
    [{ ...COLLECTOR, OTEL_TRACES_EXPORTER: 'none' }, false],
  ] as const) {
    it(`turn tracing ${isTraced ? 'on' : 'off'}: ${JSON.stringify(environment)}`, async () => {
      const telemetry = await startTelemetry(OBSERVED, LOGGER, environment);
      expect(telemetry.port.acquireStarted(resourceKey('default', 'x'), undefined) !== undefined).to.equal(isTraced);
      expect(telemetry.startNodeSpan !== undefined).to.equal(isTraced);
      await telemetry.close();
    });
  }

  const parent = (flags: string) => ({
    traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-${flags}`,
    tracestate: '',
  });

  // The results are for a call without a parent, with a sampled one, and with one that is not sampled.
  for (const [sampler, argument, results, ignored] of [
    ['', '', [true, true, false]],
    ['always_on', '', [true, true, true]],
    [' Always_Off ', '', [false, false, false]],
    ['traceidratio', '0', [false, false, false]],
    ['traceidratio', '1.0', [true, true, true]],
    ['parentbased_always_off', '', [false, true, false]],
    ['parentbased_traceidratio', '0', [false, true, false]],
    ['parentbased_traceidratio', '10%', [true, true, false], 'OTEL_TRACES_SAMPLER_ARG'],
    ['constructor', '', [true, true, false], 'OTEL_TRACES_SAMPLER'],
  ] as const) {
    it(`choose the sampler: '${sampler}' with '${argument}'`, async () => {
      const reported: string[] = [];
      const log = (_event: string, fields: { variable: string }) => reported.push(fields.variable);
      const environment = { ...COLLECTOR, OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: argument };
      const telemetry = await startTelemetry(OBSERVED, { ...LOGGER, log } as unknown as typeof LOGGER, environment);
      const spans = [undefined, parent('01'), parent('00')].map((caller) =>
        telemetry.port.acquireStarted(resourceKey('default', 'x'), caller),
      );
      expect(spans.map((span) => span !== undefined)).to.deep.equal(results);
      expect(reported).to.deep.equal(ignored ? [ignored] : []);
      await telemetry.close();
    });
  }
});
