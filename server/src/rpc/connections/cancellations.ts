import type { Http2Server, Http2Session, ServerOptions } from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import { errorCode } from '../../core/error-code.js';
import type { ReportRefusal } from './call-authenticator.js';
import { peerOf } from './listener.js';

/** A low limit on open calls does not lower the limit on cancellations. */
const MIN_PER_SECOND = 1_000;
/** How many seconds of cancellations a connection may use at once. */
const BURST_SECONDS = 5;

interface ServerInternals {
  readonly commonServerOptions: ServerOptions;
  createHttp2Server(credentials: unknown): Http2Server;
}

/**
 * Lets each connection cancel `maxStreams` calls a second, and reports a connection that is ended for a flood of them.
 * Node.js allows 33 a second by default, and a proxy puts the calls of many clients on one connection. grpc-js has no
 * option for this, so this function uses its private members. It must run before a connection injector is created.
 */
export function limitCancellations(server: Server, maxStreams: number, report: ReportRefusal): void {
  const internals = server as unknown as ServerInternals;
  const streamResetRate = Math.max(maxStreams, MIN_PER_SECOND);
  const streamResetBurst = streamResetRate * BURST_SECONDS;
  Object.assign(internals.commonServerOptions, { streamResetBurst, streamResetRate });
  // Node.js gives the same error for both causes.
  const cause = `connection ended: it cancelled more than ${streamResetBurst} calls at once or ${streamResetRate} a second, which follows from --max-streams-per-connection, or it sent invalid HTTP/2`;
  const watch = (session: Http2Session): void => {
    const peer = peerOf(session.socket);
    session.once('error', (error) => {
      if (errorCode(error) === 'ERR_HTTP2_ERROR') report({ peer, cause });
    });
  };
  const create = internals.createHttp2Server.bind(server);
  // A connection without a call may be a probe in another protocol.
  internals.createHttp2Server = (credentials) =>
    create(credentials).on('session', (session) => session.once('stream', () => watch(session)));
}
