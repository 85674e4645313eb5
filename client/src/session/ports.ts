import type { ClientFrame, ServerFrame, Status } from '@holdfast/protocol';
import type { LeaseLostError } from '../errors.js';

/** Time, as the session sees it. Implemented by the process's clock, or by a virtual one in tests and simulations. */
export interface Clock {
  /** Monotonic milliseconds with a fraction, from an arbitrary start. Decides every deadline. */
  nowMs(): number;
  /** Wall-clock milliseconds since 1970. May only shorten a validity: it shows that the machine was suspended. */
  wallMs(): number;
  /** Calls back once, not before `delayMs` have passed. */
  after(delayMs: number, callback: () => void): Timer;
  /** Calls back at the end of the present turn of the event loop. */
  atTurnEnd(callback: () => void): void;
}

/** A pending callback of a `Clock`. */
export interface Timer {
  cancel(): void;
}

/** Randomness, so that a simulation can seed it. */
export interface Random {
  /** Fresh random bytes, unpredictable to others: secrets are made of them. */
  bytes(count: number): Uint8Array;
  /** A number in [0, 1). */
  unit(): number;
}

/** Opens streams to servers. */
export interface Transport {
  /** How many targets there are to choose from. */
  readonly targetCount: number;
  /** A target's address, for messages. */
  targetName(index: number): string;
  /** Begins to connect. The handler is called later, never from inside this call. */
  open(targetIndex: number, handler: StreamHandler): Stream;
}

/** One stream to a server, connected or being connected. */
export interface Stream {
  /** Sends one message. Only after `ready`, and not after `end`. */
  send(frames: readonly ClientFrame[]): void;
  /** Closes the stream in any state. The handler receives no further calls. */
  end(): void;
}

/** Receives the events of a stream. */
export interface StreamHandler {
  /** The stream is connected and can send. */
  ready(): void;
  /** A message arrived. */
  receive(frames: readonly ServerFrame[]): void;
  /** The peer is about to close the connection (GOAWAY). The stream still works. */
  closing(): void;
  /** The stream ended or could not be opened. This is the last event. */
  closed(end: StreamEnd): void;
}

/** How a stream ended. */
export interface StreamEnd {
  /** The gRPC status code, 0 for OK. */
  readonly statusCode: number;
  readonly message: string;
  /** The decoded `grpc-status-details-bin` trailer, if any. */
  readonly failure: Failure | undefined;
}

/** A failure reported by a server. */
export interface Failure {
  /** The gRPC status code. */
  readonly statusCode: number;
  /** The `ErrorReason` name without its prefix; empty if no Holdfast server gave one. */
  readonly reason: string;
  readonly message: string;
  readonly field: string | undefined;
  readonly value: string | undefined;
  readonly limit: string | undefined;
  /** The wait-for cycle of a deadlock, as JSON. */
  readonly cycle?: string | undefined;
  /** The suggested retry delay. */
  readonly retryAfterMs: number | undefined;
}

/** Everything a session needs from outside. */
export interface SessionPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly transport: Transport;
  /** Decodes the status of a `Failed` frame, whose details are nested protobuf messages. */
  readonly readFailure: (status: Status | undefined) => Failure;
  /**
   * Called when the session becomes busy or idle. A lease, or a pending acquire, release or connect, keeps the process
   * alive.
   */
  readonly engaged: (engaged: boolean) => void;
  /** Called with the loss of a lease whose holder has not noticed it. */
  readonly unobservedLoss?: (loss: LeaseLostError) => void;
  /** Called when a setting is accepted but puts leases at risk. */
  readonly warn?: (code: string, message: string) => void;
}
