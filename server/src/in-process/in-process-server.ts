import { Metadata, type StatusObject } from '@grpc/grpc-js';
import {
  BatchRequest,
  BatchResponse,
  GetHoldersRequest,
  GetHoldersResponse,
  GetTicksRequest,
  GetTicksResponse,
  WatchRequest,
  WatchResponse,
} from '@holdfast/protocol';
import type { ServerOptions } from '../config/options.js';
import { programOptions } from '../config/program-options.js';
import type { ServerConfig } from '../config/server-config.js';
import { addressText } from '../config/values.js';
import type { Failure } from '../core/failure.js';
import { permitsKey, type ResourceKey, resourceKey } from '../core/names.js';
import type { Clock, Random, Telemetry } from '../core/ports/index.js';
import { ServerCore } from '../core/server-core.js';
import type { ListedLease } from '../core/session-api.js';
import { uuidV7 } from '../core/uuid.js';
import { Authorizer } from '../handlers/authorizer.js';
import { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import { type IntentParts, runBatch } from '../handlers/intents/intent-handlers.js';
import { getHolders } from '../handlers/locks/get-holders.js';
import { checkSelector, selectorOf } from '../handlers/watch/watch-messages.js';
import { WatchStream } from '../handlers/watch/watch-stream.js';
import { listTicks } from '../jobs/cron-ticks.js';
import { grpcStatus, wireStatus } from '../rpc/failure-status.js';
import { createRpcServer, type RpcServer } from '../rpc/index.js';
import { SessionStream } from '../rpc/lease/session-stream.js';
import { Traffic } from '../rpc/lease/traffic.js';
import { TurnFlusher } from '../rpc/lease/turn-flusher.js';
import { rpcDefaults } from '../rpc/rpc-settings.js';
import { EmbeddedIntents } from '../store/embedded/intents/embedded-intents.js';
import { MemoryIntents } from './memory-intents.js';
import { MemoryLog, MemoryStore } from './memory-store.js';

/** A client's end of a connection. */
export interface InProcessPeer {
  receive(message: Uint8Array): void;
  closed(status: StatusObject): void;
}

/** The server's end of a connection. */
export interface InProcessStream {
  received(message: Uint8Array): void;
  /** Reports that the connection has closed. */
  gone(): void;
}

export interface InProcessPorts {
  readonly clock: Clock;
  readonly random: Random;
}

const ignore = (): undefined => undefined;

/** Rethrows internal errors, so that they fail the test that caused them. */
const rethrow = (error: unknown): never => {
  throw error;
};

const NO_TELEMETRY: Telemetry = {
  acquireStarted: ignore,
  acquireEnded: ignore,
  waitProblem: ignore,
  leaseEnded: ignore,
  extended: ignore,
  resumed: ignore,
  storeCalled: ignore,
  failed: ignore,
  event: ignore,
};

/**
 * An in-memory server with an injected clock, for testing applications. Runs the production lease logic (the core).
 * Intents are the records of idempotency keys.
 */
export class InProcessServer {
  readonly #core: ServerCore;
  readonly #store: MemoryStore;
  readonly #intents: EmbeddedIntents;
  readonly #intentParts: IntentParts;
  readonly #parts: ConstructorParameters<typeof SessionStream>[1];
  readonly #ports: InProcessPorts;
  #rpc: RpcServer | undefined;

  /** Throws a `TypeError` if an option is invalid. */
  constructor(ports: InProcessPorts, options: ServerOptions) {
    const { clock, random } = ports;
    this.#ports = ports;
    const config = configOf(options);
    const { clockMarginMs, clockRateDrift } = config.core;
    const onFailure = rethrow;
    this.#store = new MemoryStore({ clock, clockMarginMs, clockRateDrift, log: new MemoryLog(), onFailure });
    // The test's clock may stand still, so watch events must not wait for it.
    const settings = { ...config.core, watchCoalesceMs: 0, serverId: uuidV7(clock, random) };
    this.#core = new ServerCore(settings, { clock, random, store: this.#store, telemetry: NO_TELEMETRY });
    const { keepMs } = config.intents;
    this.#intents = new EmbeddedIntents({ log: new MemoryIntents(), clock, keepMs, onFailure });
    this.#intentParts = {
      store: this.#intents,
      leases: new AttemptLeases(this.#core, this.#store.inspection),
      // Without permissions, the authorizer allows everything.
      authorizer: new Authorizer(ignore),
      count: ignore,
      recent: this.#core.recent,
      auditCommand: ignore,
      toStatus: wireStatus,
    };
    this.#parts = {
      core: this.#core,
      clock,
      flusher: new TurnFlusher(clock),
      traffic: new Traffic(),
      settings: rpcDefaults(this.#core.settings.limits),
      reportInternalError: (_, error) => rethrow(error),
    };
  }

  /** Opens a session stream. */
  connect(peer: InProcessPeer): InProcessStream {
    const stream = new SessionStream(
      {
        write: (message, written) => {
          peer.receive(message);
          written();
        },
        finish: (failure) =>
          peer.closed(
            failure === undefined ? { code: 0, details: 'OK', metadata: new Metadata() } : grpcStatus(failure),
          ),
      },
      this.#parts,
    );
    return { received: (message) => stream.received(Buffer.from(message)), gone: () => stream.gone() };
  }

  /** Answers a `BatchRequest` of `IdempotencyService`; rejects with a status. */
  async batch(request: Uint8Array): Promise<Uint8Array> {
    const answered = await runBatch(this.#intentParts, '', BatchRequest.decode(request));
    if ('failure' in answered) throw grpcStatus(answered.failure);
    return BatchResponse.encode(answered.response).finish();
  }

  /** Answers `LockService.GetHolders`; rejects with a status. */
  async getHolders(request: Uint8Array): Promise<Uint8Array> {
    const handler = getHolders(this.#core, this.#intentParts.authorizer);
    const answered = await handler(GetHoldersRequest.decode(request), { identity: '' });
    if ('failure' in answered) throw grpcStatus(answered.failure);
    return GetHoldersResponse.encode(answered.response).finish();
  }

  /** Answers `ScheduleService.GetTicks`. The parser is not loaded lazily here, because the test's clock would not wait. */
  async getTicks(request: Uint8Array): Promise<Uint8Array> {
    const answered = listTicks(GetTicksRequest.decode(request), this.#ports.clock.wallMs());
    if ('failure' in answered) throw grpcStatus(answered.failure);
    return GetTicksResponse.encode(answered.response).finish();
  }

  /** Serves `LockService.Watch` until the caller disconnects. */
  watch(request: Uint8Array, peer: InProcessPeer): InProcessStream {
    const decoded = WatchRequest.decode(request);
    const end = (failure: Failure): void => peer.closed(grpcStatus(failure));
    const reader = {
      write: (response: WatchResponse) => peer.receive(WatchResponse.encode(response).finish()),
      isFull: () => false,
      end,
    };
    const stream = new WatchStream(reader, this.#parts.clock, decoded);
    const failure = checkSelector(selectorOf(decoded), this.#core.settings.limits.maxNameBytes);
    if (failure === undefined) stream.start(this.#core.watches);
    else end(failure);
    return { received: ignore, gone: () => stream.stop() };
  }

  /** Also serves gRPC on a free loopback port, and returns the address. */
  async listen(): Promise<string> {
    const { reportInternalError } = this.#parts;
    this.#rpc ??= createRpcServer({
      core: this.#core,
      intents: this.#intents,
      inspection: this.#store.inspection,
      ...this.#ports,
      reportInternalError,
    });
    return addressText(await this.#rpc.listen({ kind: 'tcp', host: '127.0.0.1', port: 0 }));
  }

  /** Returns one lease of the lock or semaphore with this name. */
  leaseOn(namespace: string, name: string): ListedLease | undefined {
    const [lease] = keysOf(namespace, name).flatMap((key) => this.#core.leaseOn(key) ?? []);
    return lease;
  }

  /** Revokes every lease on a name; with `now`, ends them at once. */
  revoke(namespace: string, name: string, now: boolean): void {
    for (const key of keysOf(namespace, name)) this.#core.revocations.revoke(key, now);
  }

  /** Starts or stops silently dropping the extensions for a name, so that its leases expire. */
  neglect(namespace: string, name: string, neglected: boolean): void {
    for (const key of keysOf(namespace, name)) {
      if (neglected) this.#store.neglected.add(key);
      else this.#store.neglected.delete(key);
    }
  }

  async close(): Promise<void> {
    await this.#rpc?.shutdown(0);
    this.#core.endStreams();
    await this.#intents.close();
    await this.#store.close();
  }
}

/** Returns the keys of the lock and the semaphore with this name. */
function keysOf(namespace: string, name: string): readonly ResourceKey[] {
  const key = resourceKey(namespace, name);
  return [key, permitsKey(key)];
}

function configOf(options: ServerOptions): ServerConfig {
  const read = programOptions(options);
  if (read.kind === 'right') return read.config;
  throw new TypeError(read.kind === 'unknown' ? `there is no option ${read.option}` : read.message);
}
