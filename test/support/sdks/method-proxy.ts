import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PATIENCE_MS } from '../deadline.js';
import { Http2Proxy } from '../http2-proxy.js';
import type { Endpoint } from './worker.js';

/**
 * Stands before both ports of a server, and passes on every call but those of one method. These get the gRPC status or
 * the HTTP status of `answer`, or else hang.
 */
export async function startMethodProxy(
  server: Endpoint,
  refused: string,
  answer: readonly [number, number] | undefined,
) {
  const seen = { calls: 0, open: 0, closedConnections: 0 };
  const takes = (path: string | undefined, call: NodeJS.EventEmitter): boolean => {
    if (!path?.endsWith(`/${refused}`)) return false;
    seen.calls += 1;
    seen.open += 1;
    call.on('error', () => undefined).on('close', () => (seen.open -= 1));
    return true;
  };
  const grpc = await Http2Proxy.start(server.address);
  grpc.intercept = (stream, path) => {
    if (!takes(path, stream)) return false;
    stream.resume().session?.once('close', () => (seen.closedConnections += 1));
    const head = { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': answer?.[0] };
    if (answer) stream.respond(head, { endStream: true });
    return true;
  };
  const http = createServer({ keepAliveTimeout: PATIENCE_MS }, (incoming, outgoing) => {
    const { headers, method, socket, url } = incoming;
    if (takes(url, outgoing)) {
      socket.once('close', () => (seen.closedConnections += 1));
      incoming.resume();
      if (answer) outgoing.writeHead(answer[1], { 'content-length': 0 }).end();
      return;
    }
    const upstream = request(`${server.httpUrl}${url}`, { headers, method }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
    );
    incoming.pipe(upstream.on('error', () => outgoing.destroy()));
  }).listen(0, '127.0.0.1');
  await once(http, 'listening');
  const stop = (): Promise<void> => {
    http.close().closeAllConnections();
    return grpc.stop();
  };
  return { address: grpc.address, httpUrl: `http://127.0.0.1:${(http.address() as AddressInfo).port}`, seen, stop };
}
