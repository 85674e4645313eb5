import type { Limits } from '@holdfast/protocol';
import { IdTable } from '@holdfast/protocol/internal';
import type { HoldfastError } from '../errors.js';
import { Alarms } from './alarms.js';
import { HeldSet } from './held-set.js';
import { Outbox } from './outbox.js';
import type { Clock, Random, SessionPorts } from './ports.js';
import type { HeldLease, SentRequest } from './request-state.js';
import { SecretSource } from './secrets.js';
import { SendTimes } from './send-times.js';

/** The settings of a session. Durations are in milliseconds. */
export interface SessionOptions {
  /** The name other clients and operators see. */
  readonly clientName: string;
  /** Empty for the server's default namespace. */
  readonly namespace: string;
  /** How long before the end of its validity a lease counts as lost. `undefined`: 5 % of the TTL, at most 500 ms. */
  readonly abortMarginMs: number | undefined;
  /** Whether the client starts at the first target, instead of the next one, when a server asks it to reconnect. */
  readonly preferFirst?: boolean;
  /** How long a connection, and then the answer to `Open`, may take before another target is tried. */
  readonly attemptTimeoutMs: number;
  /** The longest pause between two attempts to connect. */
  readonly maxBackoffMs: number;
  /** How long an acquire that does not wait may take to be answered. */
  readonly answerTimeoutMs: number;
  /** How long `close` waits for the server's answer. */
  readonly closeTimeoutMs: number;
  /** Replaces `OUTAGE_WAIT_MS`. */
  readonly outageWaitMs?: number | undefined;
}

/** The pending operation that a reply belongs to. */
export type Reply =
  { readonly kind: 'release'; readonly request: SentRequest } | { readonly kind: 'extend'; readonly lease: HeldLease };

/** Defaults until a server reports its own values. */
const FIRST_INTERVAL_MS = 5_000;
const FIRST_DEFAULT_TTL_MS = 60_000;
/** The lower bound on the heartbeat interval that a server can request. */
const MIN_INTERVAL_MS = 5;

/**
 * The state shared by the components of a `Session`, the client's conversation with the servers across reconnections:
 * its timers, outgoing frames, tracked requests and the limits that the server reported.
 */
export class SessionContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly alarms: Alarms;
  readonly sendTimes = new SendTimes();
  readonly outbox: Outbox;
  readonly held = new HeldSet();
  readonly secrets: SecretSource;
  /** Every request from its sending until it is denied, released or expired, by the frame id of its Acquire. */
  readonly requests = new IdTable<SentRequest>();
  /** The requests whose release a server has not confirmed. They stay only to be listed in a resume. */
  readonly unconfirmed = new Set<SentRequest>();
  /** Operations awaiting a reply on the current stream, by frame id. */
  readonly replies = new IdTable<Reply>();
  limits: Limits | undefined;
  /** Whether the current server's leases are lost if the session resumes at another server. */
  leasesPinned = false;
  /** Why there is no connection; `undefined` while there is one. */
  linkError: HoldfastError | undefined;
  /** Called whenever the last keep-alive reference is dropped. */
  whenIdle: (() => void) | undefined;
  #intervalMs = FIRST_INTERVAL_MS;
  #engagements = 0;

  constructor(
    private readonly ports: SessionPorts,
    readonly options: SessionOptions,
  ) {
    this.clock = ports.clock;
    this.random = ports.random;
    this.alarms = new Alarms(ports.clock);
    this.outbox = new Outbox(ports.clock, this.sendTimes);
    this.secrets = new SecretSource(ports.random);
  }

  /** The heartbeat interval that the server last requested. */
  get intervalMs(): number {
    return this.#intervalMs;
  }

  set intervalMs(requestedMs: number) {
    this.#intervalMs = Math.max(requestedMs, MIN_INTERVAL_MS);
  }

  /** Whether the session has a lease, request or release that a server has still to handle. */
  get hasRequests(): boolean {
    return this.requests.size > this.unconfirmed.size;
  }

  /** Whether the session has a lease. `held` lacks those that a new server has not answered for yet. */
  get hasLeases(): boolean {
    return this.held.count > 0 || this.requests.values().some(({ stage }) => stage.kind === 'held');
  }

  /** Whether going to another server would cost a lease. */
  get isPinned(): boolean {
    return this.leasesPinned && this.hasLeases;
  }

  /** Whether the client has only one address, which may be a single server or a load balancer. */
  get hasOneTarget(): boolean {
    return this.ports.transport.targetCount === 1;
  }

  /** The TTL a request without one will have. */
  get defaultTtlMs(): number {
    return this.limits?.defaultTtlMs ?? FIRST_DEFAULT_TTL_MS;
  }

  /** Adds a keep-alive reference, which prevents the process from exiting until `disengage`. */
  engage(): void {
    this.#engagements += 1;
    if (this.#engagements === 1) this.ports.engaged(true);
  }

  disengage(): void {
    this.#engagements -= 1;
    if (this.#engagements > 0) return;
    this.ports.engaged(false);
    this.whenIdle?.();
  }

  /** Whether there are no keep-alive references. */
  get isIdle(): boolean {
    return this.#engagements === 0;
  }
}
