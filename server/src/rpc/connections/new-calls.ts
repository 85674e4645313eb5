import type { Http2Session, IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import type { Clock } from '../../core/ports/index.js';
import { type FrameSource, ReadRounds } from '../read-rounds.js';

/** The cost of receiving a gRPC call, in frames of a session. */
const FRAMES_PER_CALL = 16;

interface ServerInternals {
  _streamHandler(interceptors: unknown, stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void;
}

/**
 * Makes a server receive a few new calls per event-loop turn, from each connection in turn (guarantee L7). One read
 * from a socket can bring a thousand calls, which would delay the extensions and probes on all other connections.
 * Interceptors run after grpc-js has done much of that work and read the timeout, so this wraps a private method.
 */
export function paceNewCalls(server: Server, clock: Pick<Clock, 'atTurnEnd'>): void {
  const internals = server as unknown as ServerInternals;
  const receive = internals._streamHandler.bind(server);
  const rounds = new ReadRounds(clock);
  const byConnection = new WeakMap<Http2Session, NewCalls>();
  internals._streamHandler = (interceptors, stream, headers) => {
    const { session } = stream;
    if (session === undefined) return;
    dropLongTimeout(headers);
    const calls = byConnection.getOrInsertComputed(session, () => new NewCalls(rounds));
    calls.add(stream, () => receive(interceptors, stream, headers));
  };
}

/** The open calls of one connection that grpc-js has not seen yet, oldest first. HTTP/2 limits their number. */
class NewCalls implements FrameSource {
  readonly #waiting = new Map<ServerHttp2Stream, () => void>();

  constructor(private readonly rounds: ReadRounds) {}

  get hasInput(): boolean {
    return this.#waiting.size > 0;
  }

  add(stream: ServerHttp2Stream, receive: () => void): void {
    this.#waiting.set(stream, receive);
    this.rounds.add(this);
    if (!this.hasInput) return;
    const drop = (): void => void this.#waiting.delete(stream);
    stream.on('error', drop).on('close', drop);
  }

  handle(maxFrames: number): number {
    let cost = 0;
    for (const [stream, receive] of this.#waiting) {
      if (cost >= maxFrames) break;
      cost += FRAMES_PER_CALL;
      this.#waiting.delete(stream);
      if (!stream.closed) receive();
    }
    return cost;
  }
}

const TIMEOUT_HEADER = 'grpc-timeout';
const MAX_TIMER_MS = 2 ** 31 - 1;
/** The header has at most eight digits, so smaller units cannot exceed the maximum. */
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };

/** Removes a timeout beyond 24 days. grpc-js truncates timeouts to 32 bits, so the call could expire at once. */
function dropLongTimeout(headers: IncomingHttpHeaders): void {
  const timeout = headers[TIMEOUT_HEADER];
  if (typeof timeout !== 'string') return;
  if (Number(timeout.slice(0, -1)) * (UNIT_MS[timeout.slice(-1)] ?? 0) > MAX_TIMER_MS) delete headers[TIMEOUT_HEADER];
}
