import { IdTable } from '@holdfast/protocol/internal';
import type { CoreSettings } from '../core-settings.js';
import type { Failure } from '../failure.js';
import type { GrantedFrame, ServerFrame } from '../frames.js';
import type { Hash, LeaseId, RequestId, SessionId } from '../names.js';
import type { StreamPort } from '../ports/stream.js';
import { Deadline } from '../structures/timer-queue.js';
import { HeldSet } from './held-set.js';
import { type Notice, type OwnerState, type Presence, SESSION_RULES } from './owner.js';
import type { Quota } from './quotas.js';
import { type Renewable, RenewalOrder } from './renewal-order.js';
import type { RequestState } from './request-state.js';
import type { UndeliveredGrants } from './undelivered-grants.js';
import type { Anchor, GrantTiming } from './validity.js';

/** A client counts as silent after this many heartbeat intervals without a frame. */
const SILENT_AFTER_INTERVALS = 3;
/**
 * How often other servers are told again that a session has moved here. Other servers may reconnect to the store later.
 */
const REPEATED_ANNOUNCEMENTS = 3;

/** A session's live stream, from `Open` until it ends or another takes over. */
export class Attachment {
  /** The leases that the client should believe it holds. Heartbeats are compared with this set. */
  readonly held = new HeldSet();
  /** The id of the stream's `Open` frame. */
  readonly openId: number;
  /** The newest frame received. The validity of the next grant or extension counts from when the client sent it. */
  anchor: Anchor;
  /** The requests listed so far by `Resume`; `undefined` once everything is listed. */
  resuming: Set<RequestId> | undefined;
  /** How many entries those `Resume` frames had. */
  resumedEntries = 0;
  /** The listed leases that the store is being searched for. Frames that concern one wait for its promise. */
  readonly unproven = new Map<RequestId, Promise<void>>();
  /** The grants from before a server restart that `Resume` lists as unanswered. They will be released. */
  readonly undelivered: UndeliveredGrants;
  /**
   * Set from a heartbeat with a mismatching held set until the client's full list has arrived. `pushSeen` is the number
   * of the last grant or loss that the client had processed, so later grants may be missing from its list.
   */
  listAwaitedFor:
    | { readonly heartbeatId: number; readonly pushSeen: number; readonly listed: Set<RequestId> }
    | undefined;
  /** When another server said that the session has a stream there. */
  seenElsewhereAtMs = Number.NEGATIVE_INFINITY;
  /** How often other servers are still to be told that the session has moved here, and when they were last told. */
  announcementsLeft: number;
  announcedAtMs: number;
  /** Since when a lease has been due for renewal without the store confirming any. */
  renewalDueSinceMs: number | undefined;
  /** The heartbeat interval last sent to the client. */
  sentIntervalMs: number;

  constructor(
    readonly port: StreamPort,
    opened: Anchor,
    resume: boolean,
    intervalMs: number,
    undelivered: UndeliveredGrants,
  ) {
    this.openId = opened.frameId;
    this.anchor = opened;
    this.resuming = resume ? new Set() : undefined;
    this.announcementsLeft = resume ? REPEATED_ANNOUNCEMENTS : 0;
    this.announcedAtMs = opened.receivedAtMs;
    this.sentIntervalMs = intervalMs;
    this.undelivered = undelivered;
  }

  /** Whether the client may have moved: it is silent, or another server has reported it since its last frame. */
  mayHaveMoved(nowMs: number): boolean {
    return this.isSilent(nowMs) || this.anchor.receivedAtMs <= this.seenElsewhereAtMs;
  }

  /** Whether no frame has arrived for several heartbeat intervals. */
  isSilent(nowMs: number): boolean {
    return nowMs > this.silentAfterMs;
  }

  get silentAfterMs(): number {
    return this.anchor.receivedAtMs + SILENT_AFTER_INTERVALS * this.sentIntervalMs;
  }
}

/** What a session needs to know about its requests. */
interface SessionRequest<Request> extends Renewable<Request> {
  readonly id: RequestId;
  readonly state: RequestState;
  readonly slots: readonly number[];
  /** One entry for each resource of the request. A grant repeats the lease's token for each. */
  readonly places: readonly unknown[];
  heldLease(): { readonly leaseId: LeaseId; readonly token: bigint };
}

/** What a client presents to open its session, at any server. */
export interface SessionCredentials {
  /** The id that the client chose. The session has another at a server where this one was taken. */
  readonly id: SessionId;
  readonly secretHash: Hash;
  /** The hashes that the same secret has without the identity. */
  readonly formerHashes: readonly Hash[];
}

/** What a session needs from its server. */
export interface SessionHost<Session> {
  readonly settings: CoreSettings;
  onGraceOver(session: Session): void;
  /** Called when a request has ended, so that a session that has nothing left can be closed. */
  settle(session: Session): void;
}

/**
 * The server's state for one client: its waiting requests and its leases. Outlives the client's streams. Two mechanisms
 * keep the client's and the server's views equal:
 *
 * - After a disconnect, the client opens a new stream, at any server, and *resumes* the session: it lists its requests,
 *   with a new secret for each lease. The server *adopts* each lease by asking the store to accept that secret, which
 *   stops the previous server from extending the lease.
 * - While connected, each grant and loss is sent as a numbered *push*. Each heartbeat carries the last number that the
 *   client has processed and a hash of its leases. If the hash differs from `Attachment.held`, the server asks for the
 *   full list, and stops extending the leases that the client omits.
 */
export class SessionState<Request extends SessionRequest<Request>, Resource> implements OwnerState<Request, Resource> {
  readonly rules = SESSION_RULES;
  attachment: Attachment | undefined;
  detachedAtMs: number | undefined;
  /** When another server last reported that the client has moved there. */
  movedAtMs = Number.NEGATIVE_INFINITY;
  /** How many ended leases wait for such a report. The session stays for them, because the report names it. */
  unreportedEnds = 0;
  /** Whether the client may bring requests that another server has counted: the session is new here, or has been away. */
  isArriving = true;
  /** When another server last acknowledged that the session's leases have left it. */
  moveAcknowledgedAtMs = Number.NEGATIVE_INFINITY;
  /** Whether the client has said that it has the address of another server. */
  knowsOtherServers = false;
  /** The id that the client reports for its first session, if this is a later one. Only for diagnostics. */
  firstId: string | undefined;
  /** When this server last advised the client to move. */
  advisedAtMs = Number.NEGATIVE_INFINITY;
  /** The id of the client's latest frame. Ids must increase. */
  lastFrameId = 0;
  clientName: string;
  /** The session's waiters and leases. */
  readonly requests = new IdTable<Request>();
  readonly renewals = new RenewalOrder<Request>();
  /** Resumed leases that the store could neither confirm nor reject. Each heartbeat asks again. */
  readonly unadopted = new Set<Request>();
  /** The resources whose queues passed over this client. They are served again when the client is heard from. */
  readonly skippedAt = new Set<Resource>();
  /** Ends the grace period during which a disconnected session keeps its queue positions. */
  readonly grace: Deadline<SessionState<Request, Resource>>;
  /** The `Close` frame that waits for the last release; `undefined` when it is not closing. */
  closing: { readonly frameId: number } | undefined;

  constructor(
    readonly id: SessionId,
    readonly namespace: string,
    clientName: string,
    readonly credentials: SessionCredentials,
    readonly identity: string,
    readonly quota: Quota,
    private readonly host: SessionHost<SessionState<Request, Resource>>,
  ) {
    this.clientName = clientName;
    this.grace = new Deadline<SessionState<Request, Resource>>(this, host.onGraceOver);
  }

  get recipient(): Attachment | undefined {
    return this.attachment;
  }

  /** The first millisecond at which `presence` is `silent`. */
  get silentAtMs(): number {
    return this.attachment === undefined ? Number.POSITIVE_INFINITY : this.attachment.silentAfterMs + 1;
  }

  presence(nowMs: number): Presence {
    const { attachment } = this;
    if (attachment === undefined) return 'absent';
    if (attachment.resuming !== undefined) return 'resuming';
    return attachment.isSilent(nowMs) ? 'silent' : 'listening';
  }

  mayHaveMoved(nowMs: number): boolean {
    return this.attachment?.mayHaveMoved(nowMs) ?? true;
  }

  /** Updates the session's tables after a request has changed its state or was renewed. */
  track(request: Request): void {
    const { id, state } = request;
    if (state === 'unadopted') this.unadopted.add(request);
    else if (this.unadopted.size > 0) this.unadopted.delete(request);
    // Heartbeats retry an adoption, so their interval must suit that lease's TTL too.
    if (state === 'held' || state === 'unadopted') this.renewals.renewed(request);
    else if (state === 'lapsed' || state === 'ended') this.renewals.remove(request);
    if (state === 'ended' && this.requests.get(id) === request) this.requests.delete(id);
  }

  notify(request: Request, notice: Notice): void {
    const { attachment } = this;
    const { id } = request;
    if (attachment === undefined) return;
    switch (notice.kind) {
      case 'granted':
        this.#pushGrant(attachment, request, notice.timing);
        return;
      case 'denied':
        // If a resume has replaced the request, the replacement gets the answer.
        if (this.requests.get(id) === request && this.#hasListed(id)) this.send({ ...notice, id });
        return;
      case 'lost': {
        if (!this.#hasListed(id)) return;
        const push = attachment.held.nextPush();
        attachment.held.lost(push, id);
        // The id 0 marks a frame that answers no request. `push` numbers the loss, so that a heartbeat can confirm it.
        this.send({ ...notice, id: 0, requestId: id, push });
        return;
      }
      case 'revoke_requested':
        this.send({ ...notice, id: 0, requestId: id });
        return;
      case 'queued':
      case 'failed':
        this.send({ ...notice, id });
        return;
    }
  }

  settle(): void {
    this.host.settle(this);
  }

  #pushGrant(attachment: Attachment, request: Request, { validity }: GrantTiming): void {
    const { leaseId, token } = request.heldLease();
    const push = attachment.held.nextPush();
    attachment.held.gained(push, request.id, leaseId);
    attachment.sentIntervalMs = this.heartbeatIntervalMs(this.host.settings);
    const { slots } = request;
    const [slot] = slots;
    const granted: GrantedFrame = {
      kind: 'granted',
      id: request.id,
      leaseId,
      tokens: request.places.map(() => token),
      validity,
      ttlMs: request.ttlMs,
      heartbeatIntervalMs: attachment.sentIntervalMs,
      push,
    };
    attachment.port.send(slot === undefined ? granted : { ...granted, slot, ...(slots.length > 1 && { slots }) });
  }

  /** Sends a frame, or drops it if there is no stream: the client lists what it still needs when it resumes. */
  send(frame: ServerFrame): void {
    this.attachment?.port.send(frame);
  }

  /**
   * Whether the client may be notified about a request. A resuming client must list the request first, because another
   * server may have granted, extended or released it meanwhile.
   */
  #hasListed(requestId: RequestId): boolean {
    const listed = this.attachment?.resuming;
    return listed === undefined || listed.has(requestId);
  }

  endStream(failure?: Failure): void {
    this.attachment?.port.end(failure);
    this.attachment = undefined;
  }

  /** Returns the heartbeat interval: a sixth of the session's shortest TTL, within the server's limits. */
  heartbeatIntervalMs(settings: CoreSettings, ttlMs?: number): number {
    const shortest = Math.min(this.renewals.shortestTtlMs ?? settings.limits.defaultTtlMs, ttlMs ?? Infinity);
    return Math.max(1, Math.min(settings.maxHeartbeatIntervalMs, Math.floor(shortest / 6)));
  }
}
