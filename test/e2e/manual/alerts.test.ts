import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { requireTools } from '#support/tools.js';
import { CoreMetrics, sizeReadings } from '../../../server/src/telemetry/core-metrics.js';
import { GroupMetrics } from '../../../server/src/telemetry/group-metrics.js';
import { serveMetrics } from '../../../server/src/telemetry/metrics-endpoint.js';
import { EventLoopMonitor, processReadings } from '../../../server/src/telemetry/process-metrics.js';

const SIZES = {
  sessionsAttached: 0,
  sessionsDetached: 0,
  leases: 0,
  longHeld: 0,
  unaryLocks: 0,
  waiters: 0,
  resources: 0,
  timers: 0,
};

/** This metric keeps its name until the next major version. */
const EXCEPTED = /^holdfast_event_loop_delay_seconds non-summary metrics should not have "quantile" label\n/gm;

describe('Prometheus', function () {
  this.timeout(300_000);

  before(() => {
    requireTools('promtool');
  });

  function promtool(args: readonly string[], input = ''): { readonly code: number | null; readonly text: string } {
    const run = spawnSync('promtool', args, { cwd: join(ROOT, 'ops/prometheus'), input, encoding: 'utf8' });
    return { code: run.status, text: run.stdout + run.stderr };
  }

  it('fires each alert when expected, and none for a healthy server', () => {
    const { code, text } = promtool(['test', 'rules', 'alerts.test.yml']);
    expect(code, text).to.equal(0);
  });

  it('accepts the metrics format', async () => {
    const metrics = new CoreMetrics();
    const watch = new EventLoopMonitor(() => undefined);
    const groups = new GroupMetrics(new Map([['a/"},x="\\', { namespace: 'a', name: 'b', isPrefix: false }]]));
    const sources = [
      () => groups.readings(new Map()),
      () => metrics.readings(),
      () => sizeReadings(SIZES, 0, 1),
      processReadings,
      () => watch.readings(),
    ];
    const endpoint = await serveMetrics(sources, { host: '127.0.0.1', port: 0 });
    const text = await (await fetch(`http://127.0.0.1:${endpoint.port}/metrics`)).text();
    watch.stop();
    await endpoint.close();
    expect(text).to.include('holdfast_event_loop_lag_seconds{rank="longest"}');
    expect(promtool(['check', 'metrics'], text).text.replace(EXCEPTED, '')).to.equal('');
    const wrong = '# HELP x_total A gauge.\n# TYPE x_total gauge\nx_total 1\n';
    expect(promtool(['check', 'metrics'], wrong).text).to.include('x_total');
  });
});
