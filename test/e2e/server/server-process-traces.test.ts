import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { credentials, Server as GrpcServer, type handleUnaryCall, Metadata, ServerCredentials } from '@grpc/grpc-js';
import { connect } from '@holdfast/client';
import { AcquireRequest, LockServiceClient } from '@holdfast/protocol';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { startServer } from '#support/server-process.js';
import { acquire, WireClient } from '#support/wire/wire-client.js';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const parentId = '00f067aa0ba902b7';

describe('traces of holdfast-server', () => {
  let collector: Server;
  let endpoint: string;
  const received: { readonly path: string | undefined; readonly body: string }[] = [];

  before(async () => {
    collector = createServer(async (request, response) => {
      received.push({ path: request.url, body: await text(request) });
      response.writeHead(200, { 'content-type': 'application/json' }).end('{}');
    }).listen(0, '127.0.0.1');
    await once(collector, 'listening');
    const address = collector.address();
    endpoint = `http://127.0.0.1:${typeof address === 'object' && address !== null ? address.port : 0}`;
  });

  after(() => {
    collector.closeAllConnections();
    collector.close();
  });

  it("reach the collector set in the environment, as children of the caller's span", async () => {
    const variables = { OTEL_SERVICE_NAME: '', OTEL_RESOURCE_ATTRIBUTES: 'deployment.environment.name=shop%2C1' };
    const server = await startServer({ env: { OTEL_EXPORTER_OTLP_ENDPOINT: endpoint, ...variables } });
    const client = new WireClient(server.address);
    try {
      const stream = await client.openSession();
      const request = acquire('orders/42');
      if (request.$case !== 'acquire') throw new Error('not an Acquire');
      const traceparent = `00-${traceId}-${parentId}-01`;
      stream.write({ id: 2, kind: { ...request, value: { ...request.value, traceparent } } });
      await stream.answer(2);
      stream.call.cancel();
    } finally {
      client.close();
      await server.stop();
    }
    expect(received).to.have.lengthOf(1);
    expect(received[0]?.path).to.equal('/v1/traces');
    const { resourceSpans } = JSON.parse(received[0]?.body ?? '');
    const [asked, span] = resourceSpans[0].scopeSpans[0].spans;
    expect(span).to.include({ name: 'holdfast.acquire', traceId, parentSpanId: parentId });
    expect(asked).to.include({ name: 'holdfast.store', traceId, parentSpanId: span.spanId });
    const attributes = JSON.stringify(resourceSpans[0].resource.attributes);
    expect(attributes).to.include('"holdfast-server"').and.to.include('"shop,1"');
    expect(JSON.stringify(span.attributes)).to.include('orders/42').and.to.include('granted');
  });

  it('continue the trace in the headers of a unary call, over HTTP and gRPC', async () => {
    received.length = 0;
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: endpoint };
    const server = await startServer({ args: ['--http-listen', '127.0.0.1:0'], env });
    const locks = new LockServiceClient(server.address, credentials.createInsecure());
    const headers = { traceparent: `00-${traceId}-${parentId}-01`, tracestate: 'vendor=1' };
    try {
      await fetch(`${server.httpUrl}/holdfast.v1.LockService/Acquire`, {
        method: 'POST',
        headers: { ...headers, 'content-type': 'application/json' },
        body: JSON.stringify({ names: ['a'], key: randomUUID() }),
      });
      const request = AcquireRequest.fromPartial({ names: ['b'], key: randomUUID() });
      await new Promise((resolve) => locks.acquire(request, Metadata.fromHttp2Headers(headers), resolve));
    } finally {
      locks.close();
      await server.stop();
    }
    const spans = received.flatMap(({ body }) => JSON.parse(body).resourceSpans[0].scopeSpans[0].spans);
    const children = spans.filter(({ parentSpanId }) => parentSpanId === parentId);
    expect(children.map((span) => [span.traceId, span.traceState])).to.deep.equal(Array(2).fill([traceId, 'vendor=1']));
  });

  /** Stops a server that has traced one acquire; returns how it ended and its lines about lost traces. */
  async function stopped(env: Readonly<Record<string, string>>): Promise<readonly unknown[]> {
    const server = await startServer({ env });
    const client = new WireClient(server.address);
    try {
      const stream = await client.openSession();
      stream.write({ id: 2, kind: acquire('orders/42') });
      await stream.answer(2);
      stream.call.cancel();
    } finally {
      client.close();
    }
    const end = await server.stop();
    return [end, ...server.logs.filter(({ event }) => event === 'traces_lost').map(({ cause }) => cause)];
  }

  it('reach a gRPC collector, whose refusals are logged once while the server runs', async () => {
    const grpc = new GrpcServer();
    const exports: string[] = [];
    const asBytes = (bytes: Buffer): Buffer => bytes;
    const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
    const refuse: handleUnaryCall<Buffer, Buffer> = ({ request }, done) => {
      exports.push(String(request));
      done({ code: 7, details: 'wrong API key' });
    };
    grpc.register(path, refuse, asBytes, asBytes, 'unary');
    const port = await promisify(grpc.bindAsync.bind(grpc))('127.0.0.1:0', ServerCredentials.createInsecure());
    const server = await startServer({
      env: {
        OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}`,
        OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'thrift',
        OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
        OTEL_BSP_SCHEDULE_DELAY: '10',
      },
    });
    const logged = (name: string) => server.logs.filter(({ event }) => event === name);
    try {
      await using client = await connect(server.address);
      for (const name of ['orders/1', 'orders/2']) {
        await client.acquire(name);
        await eventually(PATIENCE_MS, 'an export', () => exports.find((bytes) => bytes.includes(name)));
      }
      const { cause } = await eventually(PATIENCE_MS, 'the warning', () => logged('traces_lost')[0]);
      expect(cause).to.include('wrong API key');
    } finally {
      await server.stop();
      grpc.forceShutdown();
    }
    expect(logged('traces_lost')).to.have.lengthOf(1);
    expect(logged('trace_setting_ignored')[0]).to.include({ variable: 'OTEL_EXPORTER_OTLP_TRACES_PROTOCOL' });
  });

  it('do not block a clean shutdown when export fails, which is logged once', async () => {
    const refused: string[] = [];
    const refusing = createServer(({ headers }, response) => {
      refused.push(`${headers['content-type']}`);
      response.writeHead(404).end();
    }).listen(0, '127.0.0.1');
    await once(refusing, 'listening');
    const { port } = refusing.address() as AddressInfo;
    const clean = { code: 0, signal: null };
    const ends = await Promise.all([
      stopped({
        OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}`,
        OTEL_EXPORTER_OTLP_PROTOCOL: 'http/protobuf',
      }),
      stopped({ OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://127.0.0.1:1/v1/traces' }),
      stopped({ OTEL_EXPORTER_OTLP_ENDPOINT: 'http://127.0.0.1:1', OTEL_BSP_EXPORT_TIMEOUT: '10' }),
    ]);
    refusing.close();
    expect(ends).to.deep.equal([
      [clean, 'Not Found'],
      [clean, 'the collector has not answered'],
      [clean, 'the collector has not answered'],
    ]);
    expect(refused).to.deep.equal(['application/x-protobuf']);
  });
});
