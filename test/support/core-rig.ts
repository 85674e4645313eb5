import type { Failure } from '../../server/src/core/failure.js';
import type { AcquireRequest, ClientFrame, ResumeEntry, ServerFrame } from '../../server/src/core/frames.js';
import { type IdentityLimits, type Limited, Quotas } from '../../server/src/core/model/quotas.js';
import type { Hash } from '../../server/src/core/names.js';
import type { CoreEvent, CorePorts, LeaseEnd, Random, Telemetry } from '../../server/src/core/ports/index.js';
import { ServerCore } from '../../server/src/core/server-core.js';
import type { CoreSettings, StreamHandler } from '../../server/src/core/session-api.js';
import { ModelStore } from './model-store.js';
import { VirtualClock } from './virtual-clock.js';

/** The server's default settings, made deterministic. */
export const SETTINGS: CoreSettings = {
  serverId: 'server-under-test',
  limits: {
    minTtlMs: 1_000,
    maxTtlMs: 60_000,
    defaultTtlMs: 30_000,
    maxNameBytes: 256,
    maxNamesPerLease: 16,
    maxMessageBytes: 65_536,
    maxFramesPerMessage: 4_096,
    maxRequestsPerSession: 5_000,
    graceMs: 30_000,
  },
  clockRateDrift: 0.01,
  clockMarginMs: 5,
  minValidityShare: 0.1,
  minValidityMs: 50,
  maxSessions: 100,
  maxUnaryLocks: 100,
  maxWaitersPerResource: 2_000,
  maxHeartbeatIntervalMs: 10_000,
};

/** A counter in place of randomness, for tests that need only unique values. */
export class CountingRandom implements Random {
  #count: number;

  constructor(from = 0) {
    this.#count = from;
  }

  bytes(count: number): Uint8Array {
    this.#count += 1;
    const bytes = Buffer.alloc(count);
    bytes.writeUIntBE(this.#count, Math.max(0, count - 6), Math.min(6, count));
    return bytes;
  }

  unit(): number {
    return 0.5;
  }
}

const ignore = (): undefined => undefined;
const NO_GROUP = { acquireEnded: ignore, waitProblem: ignore, leaseEnded: ignore };

/** Records the core's telemetry events. */
export class RecordedTelemetry implements Telemetry {
  readonly events: CoreEvent[] = [];
  readonly ends: LeaseEnd[] = [];
  readonly waitProblems: string[] = [];

  readonly acquireEnded = ignore;
  readonly extended = ignore;
  readonly resumed = ignore;
  readonly storeCalled = ignore;
  readonly failed = ignore;
  readonly acquireStarted = ignore;
  waitProblem(problem: string): void {
    this.waitProblems.push(problem);
  }
  leaseEnded(end: LeaseEnd): void {
    this.ends.push(end);
  }
  event(event: CoreEvent): void {
    this.events.push(event);
  }
}

type Kind = ServerFrame['kind'];
type FrameOf<K extends Kind> = Extract<ServerFrame, { kind: K }>;
/** A client frame without its id, which the rig assigns. */
type OutgoingFrame = ClientFrame extends infer F ? (F extends ClientFrame ? Omit<F, 'id'> : never) : never;

/** The server interface that a manual client needs. */
export interface ManualClientServer {
  readonly core: ServerCore;
  readonly clock: Pick<VirtualClock, 'nowMs'>;
}

/** A client driven frame by frame by the test. Records the frames that it receives. */
export class ManualClient {
  readonly heard: ServerFrame[] = [];
  /** The authenticated identity. */
  identity = '';
  knowsOtherServers = false;
  /** How the current stream ended, if it has. */
  ended: { readonly failure: Failure | undefined } | undefined;
  /** Empty for the default namespace. */
  namespace = '';
  #handler: StreamHandler | undefined;
  #nextId = 1;

  constructor(
    /** The client's current server. */
    private rig: ManualClientServer,
    readonly name: string,
    readonly sessionId: string,
    private readonly sessionSecret: string = `session ${sessionId}`,
  ) {}

  /** Opens a stream; an older one is left as it is. */
  open(resume = false): number {
    this.ended = undefined;
    const { rig } = this;
    this.#handler = rig.core.connect({
      // Drop frames from a server that the client has left.
      send: (frame) => void (rig === this.rig && this.heard.push(frame)),
      end: (failure) => {
        this.ended = { failure };
      },
    });
    return this.say({
      kind: 'open',
      protocolVersion: 1,
      sessionId: this.sessionId,
      secretHash: hash(this.sessionSecret),
      clientName: this.name,
      namespace: this.namespace,
      ...(this.identity !== '' && { identity: this.identity }),
      resume,
      knowsOtherServers: this.knowsOtherServers,
    });
  }

  /** Resumes at another server with these entries, leaving the old stream open. */
  moveTo(rig: ManualClientServer, entries: readonly ResumeEntry[]): void {
    this.rig = rig;
    this.open(true);
    this.resume(entries);
  }

  /** Sends one frame in its own message. */
  say(frame: OutgoingFrame): number {
    const id = this.#nextId;
    this.#nextId += 1;
    this.#handler?.receive([{ ...frame, id } as ClientFrame], this.rig.clock.nowMs());
    return id;
  }

  acquire(name: string, options: Partial<AcquireRequest> = {}): number {
    return this.say({
      kind: 'acquire',
      request: request(name, { hash: hash(`${this.name} ${this.#nextId}`), ...options }),
    });
  }

  /** Sends a heartbeat that matches the leases currently held. */
  heartbeat(): number {
    const held = new Map<number, string>();
    let pushSeen = 0;
    for (const frame of this.heard) {
      if (frame.kind === 'granted') held.set(frame.id, frame.leaseId);
      if (frame.kind === 'lost') held.delete(frame.requestId);
      if (frame.kind === 'granted' || frame.kind === 'lost' || frame.kind === 'resumed') pushSeen = frame.push;
    }
    for (const id of this.released) held.delete(id);
    let heldHash = 0n;
    for (const leaseId of held.values()) heldHash ^= BigInt(`0x${leaseId.replaceAll('-', '').slice(16)}`);
    return this.say({ kind: 'heartbeat', pushSeen, heldCount: held.size, heldHash });
  }

  readonly released = new Set<number>();

  release(requestId: number): number {
    this.released.add(requestId);
    return this.say({ kind: 'release', requestId });
  }

  resume(entries: readonly ResumeEntry[], last = true): number {
    return this.say({ kind: 'resume', entries, last });
  }

  /** Breaks the stream. */
  cut(): void {
    this.#handler?.closed();
    this.#handler = undefined;
  }

  /** Does what the RPC layer does at the maximum connection age. */
  reachMaxAge(): void {
    this.#handler?.drain(30_000);
  }

  /** Frames of one kind, in the order they came. */
  all<K extends Kind>(kind: K): FrameOf<K>[] {
    return this.heard.filter((frame): frame is FrameOf<K> => frame.kind === kind);
  }

  /** The only frame of a kind that answers an id. */
  answer<K extends Kind>(kind: K, id: number): FrameOf<K> {
    const found = this.all(kind).filter((frame) => frame.id === id);
    const [only] = found;
    if (only === undefined || found.length > 1) {
      throw new Error(
        `${found.length} frames ${kind} for ${id}; heard: ${this.heard.map((frame) => frame.kind).join(' ')}`,
      );
    }
    return only;
  }
}

/** The real server core on a model store, in virtual time. */
export class CoreRig {
  readonly clock: VirtualClock;
  readonly telemetry = new RecordedTelemetry();
  readonly store: ModelStore;
  readonly settings: CoreSettings;
  /** The authorization check. Default: allow everything. */
  mayAcquire: CorePorts['mayAcquire'];
  /** Assigns requests to families of locks. Default: there are none. */
  groupOf: CorePorts['groupOf'];
  /** Quotas by identity. Default: unlimited. */
  limitsOf: (identity: string) => IdentityLimits = () => ({});
  /** The quotas that were hit, with their identities. */
  readonly limited: (readonly [identity: string, Limited, most: number])[] = [];
  readonly quotas = new Quotas({
    clock: { nowMs: () => this.clock.nowMs() },
    limitsOf: (identity) => this.limitsOf(identity),
    refused: (...refused) => void this.limited.push(refused),
  });
  core: ServerCore;
  #clients = 0;
  readonly #number: number;

  constructor(settings: Partial<CoreSettings> = {}, beside?: CoreRig, number = 0) {
    this.#number = number;
    this.settings = { ...SETTINGS, ...(number > 0 && { serverId: `server ${number}` }), ...settings };
    this.clock = beside?.clock ?? new VirtualClock();
    this.store = new ModelStore(this.clock, beside?.store);
    this.core = this.#newCore();
  }

  /** A client with an open stream. */
  async client(name: string, identity = ''): Promise<ManualClient> {
    this.#clients += 1;
    const id = `01890000-0000-7000-8000-${this.#clients.toString(16).padStart(12, '0')}`;
    const client = new ManualClient(this, name, id);
    client.identity = identity;
    client.open();
    await this.clock.settle();
    return client;
  }

  /** Servers on one store, under one clock. */
  static several(count: number): CoreRig[] {
    const first = new CoreRig();
    return Array.from({ length: count }, (_, index) => new CoreRig({}, first, index + 1));
  }

  /** Simulates a crash and restart on the same store. The test must cut the streams. */
  restart(): void {
    this.store.restart();
    this.core = this.#newCore();
  }

  #newCore(): ServerCore {
    const { store, clock, telemetry } = this;
    return new ServerCore(this.settings, {
      store,
      clock,
      telemetry,
      quotas: this.quotas,
      groupOf: (keys) => this.groupOf?.(keys) ?? NO_GROUP,
      random: new CountingRandom(this.#number * 1_000_000),
      mayAcquire: (identity, resource) => this.mayAcquire?.(identity, resource) ?? true,
    });
  }
}

/** Converts any text to a well-formed hash. */
export function hash(text: string): Hash {
  return Buffer.from(text).toString('hex').padEnd(32, '0').slice(-32) as Hash;
}

/** An acquire of one name: default TTL, no wait. */
export function request(name: string, options: Partial<AcquireRequest> = {}): AcquireRequest {
  return {
    names: [name],
    ttlMs: undefined,
    waitMs: 0,
    hash: hash(name),
    earlierHashes: [],
    manualExtension: false,
    trace: undefined,
    ...options,
  };
}
