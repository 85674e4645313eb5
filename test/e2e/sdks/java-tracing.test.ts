import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { BUILD_LIMIT_MS, outputOf, QUICK_JVM } from '#support/sdks/java.js';
import { startServer } from '#support/server-process.js';

/** A span in the JSON of OTLP. */
interface Span {
  readonly name: string;
  readonly traceId: string;
  readonly parentSpanId?: string;
  readonly traceState?: string;
  readonly attributes: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
}

const librariesOf = (profile: string): Promise<string> => outputOf(['scripts/tools/java-libraries', profile]);
const parentOf = (span: Span | undefined): string => `${span?.traceId} ${span?.parentSpanId}`;

// The other tests of the Java SDK run without OpenTelemetry.
describe("a Java client's lock request", function () {
  this.timeout(BUILD_LIMIT_MS);
  const exported: Span[] = [];
  let collector: Server;
  let classes: string;
  let classpath: string;

  before(async () => {
    collector = createServer(async (request, response) => {
      exported.push(...JSON.parse(await text(request)).resourceSpans[0].scopeSpans[0].spans);
      response.writeHead(200, { 'content-type': 'application/json' }).end('{}');
    });
    await once(collector.listen(0, '127.0.0.1'), 'listening');
    classes = mkdtempSync(join(tmpdir(), 'holdfast-java-tracing-'));
    classpath = [classes, 'build/java/holdfast-client.jar', await librariesOf('opentelemetry')].join(':');
    await outputOf(['javac', '-cp', classpath, '-d', classes, 'test/e2e/sdks/java/e2e/TracedLocks.java']);
  });
  after(() => {
    collector.closeAllConnections();
    collector.close();
    rmSync(classes, { recursive: true });
  });

  /** Runs the program. Returns the spans that it has printed, and the server's span for each lock. */
  async function takeLocks(tracer: 'sdk' | 'agent', flags: readonly string[] = []) {
    const endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;
    const server = await startServer({ env: { OTEL_EXPORTER_OTLP_ENDPOINT: endpoint } });
    const command = ['java', ...QUICK_JVM, ...flags, '-cp', classpath, 'e2e.TracedLocks', server.address, tracer];
    // A server exports its remaining spans when it stops.
    const printed = await outputOf(command).finally(() => server.stop());
    const requests = exported.splice(0).filter(({ name }) => name === 'holdfast.acquire');
    const lockOf = ({ attributes }: Span) => attributes.find(({ key }) => key === 'holdfast.resource')?.value;
    return { callers: printed.split('\n'), spans: new Map(requests.map((span) => [lockOf(span)?.stringValue, span])) };
  }

  it("continues the trace of OpenTelemetry's SDK, without an oversized trace state", async () => {
    const { callers, spans } = await takeLocks('sdk');
    expect([spans.get('traced'), spans.get('long state')].map(parentOf)).to.deep.equal(callers);
    expect(spans.get('traced')).to.include({ traceState: 'shop=1' });
    expect(spans.get('long state')?.traceState ?? '').to.equal('');
    expect(spans.get('untraced')).to.not.have.property('parentSpanId');
  });

  it("continues the trace of OpenTelemetry's Java agent", async () => {
    const { callers, spans } = await takeLocks('agent', [
      `-javaagent:${await librariesOf('opentelemetry-agent')}`,
      '-Dotel.instrumentation.methods.include=e2e.TracedLocks[lock]',
      ...['traces', 'metrics', 'logs'].map((signal) => `-Dotel.${signal}.exporter=none`),
    ]);
    expect([parentOf(spans.get('traced'))]).to.deep.equal(callers);
    expect(spans.get('untraced')).to.not.have.property('parentSpanId');
  });
});
