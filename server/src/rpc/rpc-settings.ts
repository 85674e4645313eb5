import type { Limits } from '../core/frames.js';

/** The limits and timeouts of the gRPC and HTTP listeners. Durations are in milliseconds. */
export interface RpcSettings {
  /** A connection is pinged this long after the last answer to a ping. Default 10 s. */
  readonly keepaliveIntervalMs: number;
  /** A connection whose ping stays unanswered this long is dropped. Default 5 s. */
  readonly keepaliveTimeoutMs: number;
  /** A connection without any call is closed after this time. Default 5 min. */
  readonly idleConnectionMs: number;
  /** A stream of this age (±10%) is asked to reconnect. Default `Infinity`: never. */
  readonly maxConnectionAgeMs: number;
  /** The grace period for that reconnect, after which the stream is ended. Default 30 s. */
  readonly moveWithinMs: number;
  /** Maximum open connections; further ones are closed immediately. Default 20,000. */
  readonly maxConnections: number;
  /** Maximum concurrent calls per connection, advertised through HTTP/2. Default 2,000. */
  readonly maxStreamsPerConnection: number;
  /** Maximum session streams across all connections. Default 20,000. */
  readonly maxStreams: number;
  /** Maximum queued frames per stream. Default: 4 per allowed request, and at least 65,536. */
  readonly maxUnsentFrames: number;
  /** Maximum queued bytes per stream. Default: 256 per allowed request, and at least 8 MiB. */
  readonly maxUnsentBytes: number;
  /** A stream is ended if its client reads none of the pending data for this long. Default 10 s. */
  readonly slowReaderMs: number;
  /** The headers of an HTTP request, and then its body, must each arrive within this time. Default 5 s. */
  readonly httpRequestMs: number;
  /** How long ended streams may take to deliver their last frames when the server stops. Default 500 ms. */
  readonly finalFlushMs: number;
}

/** Returns the defaults. The send queue is large enough to answer all of a session's requests at once. */
export function rpcDefaults(limits: Limits): RpcSettings {
  return {
    keepaliveIntervalMs: 10_000,
    keepaliveTimeoutMs: 15_000,
    idleConnectionMs: 300_000,
    maxConnectionAgeMs: Infinity,
    moveWithinMs: 30_000,
    maxConnections: 20_000,
    maxStreamsPerConnection: 2_000,
    maxStreams: 20_000,
    maxUnsentFrames: Math.max(65_536, 4 * limits.maxRequestsPerSession),
    maxUnsentBytes: Math.max(8 * 1_024 * 1_024, 256 * limits.maxRequestsPerSession),
    slowReaderMs: 10_000,
    httpRequestMs: 5_000,
    finalFlushMs: 500,
  };
}

/** Reports an internal error that failed one call but did not stop the server. */
export type ReportInternalError = (where: string, error: unknown) => void;
