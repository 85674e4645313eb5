import {
  type Acquire,
  type Extended,
  type Granted,
  type Heartbeat,
  type Open,
  type Resumed,
  ResumedLease_Outcome,
  type ServerFrame,
  type Validity,
} from '@holdfast/protocol';
import type { Beliefs } from './beliefs.js';
import {
  describeExpected,
  type ExpectedResponse,
  expectedResponse,
  PendingResponses,
  Violation,
} from './pending-responses.js';

/** The state of a session, derived from its frames. */
export class ModelSession {
  readonly id: string;
  readonly secret: string;
  readonly namespace: string;
  stream: ModelStream | undefined;
  /** The most recently opened stream, which may have ended. */
  newest: ModelStream | undefined;
  /** Whether a Close is awaiting its response. */
  hasSentClose = false;
  /** The requests that the previous stream left unanswered. */
  pendingResponses = new PendingResponses();
  lastFrameId = 0;
  /** The resource and TTL of each request. */
  readonly requests = new Map<number, { readonly resource: string | undefined; readonly ttlMs: number | undefined }>();
  readonly #secrets: Set<string>;

  /** @param before An earlier session with this id, whose leases may still be in the store. */
  constructor(open: Open, before?: ModelSession) {
    this.#secrets = new Set(before === undefined ? [] : before.#secrets);
    this.id = open.sessionId;
    this.secret = open.sessionSecret.toString('hex');
    this.namespace = open.namespace;
  }

  /** A server may forget a disconnected session that has no leases or requests. */
  get mayBeKnown(): boolean {
    return this.requests.size > 0;
  }

  asks(id: number, { earlierSecrets, resources, secret, ttlMs }: Acquire): void {
    const resource = `${this.namespace}\u0000${resources[0]?.name}`;
    const known = this.requests.get(id);
    // If one id was used for two resources, the model cannot know which the server accepted.
    const same = known === undefined || known.resource === resource;
    const asked = ttlMs === undefined ? undefined : Number(ttlMs);
    this.requests.set(id, { resource: same ? resource : undefined, ttlMs: known?.ttlMs ?? asked });
    for (const each of [secret, ...earlierSecrets]) this.#secrets.add(each.toString('hex'));
  }

  /** Whether one of the secrets has been used by this session before. */
  knowsSecretOf({ earlierSecrets, secret }: Acquire): boolean {
    return [secret, ...earlierSecrets].some((each) => this.#secrets.has(each.toString('hex')));
  }
}

/** Models one stream: its pending responses, and whether it must end. */
export class ModelStream {
  stage: 'new' | 'resuming' | 'open' | 'closing' | 'ending' | 'over' = 'new';
  session: ModelSession | undefined;
  readonly pendingResponses = new PendingResponses();
  /** The session sent Close on an earlier stream. This stream ends when that completes. */
  mayClose = false;
  /** A newer stream may have taken over before the server read the last message. */
  mayBeSuperseded = false;
  /** The stream must end with one of these reasons. */
  endsWith: readonly string[] | undefined;
  readonly listedIds = new Set<number>();
  #opened = false;
  #lastPush = 0n;
  readonly #sentAtMs = new Map<number, number>();
  /** The leases that the client holds according to the protocol, and whether it always reported them correctly. */
  readonly #held = new Map<number, string>();
  #isHonest = true;
  /** The requests released on this stream. The client ignores a grant that raced with the release. */
  readonly #givenBack = new Set<number>();
  readonly #resumes = new Map<number, readonly number[]>();
  readonly #entries = new Map<number, { readonly leaseId: string | undefined; readonly mayBeHeld: boolean }>();

  constructor(
    private readonly beliefs: Beliefs,
    private readonly nowMs: () => number,
  ) {}

  get takesFrames(): boolean {
    return this.stage === 'new' || this.stage === 'resuming' || this.stage === 'open';
  }

  get isClosing(): boolean {
    return this.stage === 'closing';
  }

  /** The stream was expected to fail, but its session is closing and reads no more frames. */
  get mayBeUnread(): boolean {
    return this.mayClose && this.stage === 'ending';
  }

  get listedEntries(): number {
    return this.listedIds.size;
  }

  sent(id: number, atMs: number): void {
    this.#sentAtMs.set(id, atMs);
  }

  heartbeat(id: number, { heldCount, heldHash, pushSeen }: Heartbeat): void {
    let hash = 0n;
    for (const leaseId of this.#held.values()) hash ^= lastEightBytes(leaseId);
    const isRight = pushSeen === this.#lastPush && heldCount === this.#held.size && heldHash === hash;
    if (!isRight) this.#isHonest = false;
    const answers = this.#isHonest ? (['extended'] as const) : (['extended', 'heldListRequested'] as const);
    // A push number far ahead must be refused. One slightly ahead may refer to pushes still in flight.
    if (pushSeen >= this.#lastPush + 1_000n) this.pendingResponses.owe(id, expectedResponse([], 'FIELD_INVALID'));
    else
      this.pendingResponses.owe(id, expectedResponse(answers, ...(pushSeen > this.#lastPush ? ['FIELD_INVALID'] : [])));
  }

  /** An unsolicited or mismatched list may make client and server disagree on the held leases. */
  hasListed(): void {
    this.#isHonest = false;
  }

  released(session: ModelSession, requestId: number): void {
    this.#held.delete(requestId);
    this.#givenBack.add(requestId);
    this.beliefs.over(session.id, requestId);
  }

  /** Registers a Resume entry for a pending request. */
  reopened(requestId: number, what: ExpectedResponse): void {
    // A request that is wrongly listed twice may be answered twice.
    if (this.pendingResponses.owes(requestId)) this.pendingResponses.mayAnswer(requestId, what);
    else this.pendingResponses.owe(requestId, what);
  }

  lists(requestId: number, leaseId: string | undefined, mayBeHeld: boolean): void {
    if (this.listedIds.has(requestId)) this.#isHonest = false;
    this.listedIds.add(requestId);
    // The server may use either of two entries for one request.
    const before = this.#entries.get(requestId);
    this.#entries.set(requestId, {
      leaseId: leaseId ?? before?.leaseId,
      mayBeHeld: mayBeHeld || before?.mayBeHeld === true,
    });
  }

  owesResumed(id: number, results: readonly number[]): void {
    this.pendingResponses.owe(id, expectedResponse(['resumed']));
    this.#resumes.set(id, results);
  }

  heard(frame: ServerFrame): void {
    const { id, kind } = frame;
    if (this.stage === 'over') throw new Violation(`${kind?.$case} on a stream that is over`);
    if (kind?.$case === 'opened') this.#opened = true;
    else if (!this.#opened) throw new Violation(`${kind?.$case} on a stream that is not open`);
    if (kind?.$case === 'queued') {
      if (!this.pendingResponses.waitsFor(Number(id))) throw new Violation(`queued for ${id}, which does not wait`);
      if (kind.value.position < 1) throw new Violation(`place ${kind.value.position} in a queue`);
      return;
    }
    if (kind?.$case === 'closed' && this.session !== undefined) this.session.hasSentClose = false;
    if (id !== 0n) this.pendingResponses.answered(frame);
    else if (kind?.$case !== 'lost' && kind?.$case !== 'draining' && kind?.$case !== 'extended') {
      throw new Violation(`${kind?.$case} as a push`);
    }
    // The client ignores further frames on a superseded stream.
    if (this.session?.stream === this) this.#take(this.session, frame);
  }

  ended(reason: string): void {
    if (this.stage === 'over') throw new Violation(`ended again, with ${reason}`);
    const superseded = this.mayClose || this.mayBeSuperseded ? ['SESSION_SUPERSEDED'] : [];
    const allowed = [...(this.endsWith ?? []), ...(this.mayClose ? ['OK'] : []), ...superseded];
    if (!allowed.includes(reason)) {
      throw new Violation(`the stream ended with ${reason}, where ${allowed.join(' or ') || 'nothing ends it'}`);
    }
    if (this.isClosing && !this.mayClose) this.#allAnswered('at its close', (what) => what.answers.includes('granted'));
    if (this.session?.stream === this) {
      this.session.stream = undefined;
      this.session.pendingResponses = this.pendingResponses;
    }
    this.stage = 'over';
  }

  /** Throws if a required response is still missing. */
  assertComplete(): void {
    if (this.stage === 'over') return;
    if (this.endsWith !== undefined)
      throw new Violation(`the stream should have ended with ${this.endsWith.join(' or ')}`);
    // No response is due until the Resume is complete.
    const resuming = this.stage === 'resuming';
    this.#allAnswered('at rest', ({ answers }) => !(resuming && answers.includes('granted')));
  }

  #allAnswered(when: string, which: (what: ExpectedResponse) => boolean = () => true): void {
    for (const [id, what] of this.pendingResponses.owed()) {
      if (which(what)) throw new Violation(`${when} frame ${id} has no answer: ${describeExpected(what)}`);
    }
  }

  #take(session: ModelSession, { id, kind }: ServerFrame): void {
    switch (kind?.$case) {
      case 'granted':
        this.#granted(session, Number(id), kind.value);
        return;
      case 'lost': {
        const requestId = Number(kind.value.requestId);
        this.#pushed(kind.value.push);
        this.#held.delete(requestId);
        this.beliefs.over(session.id, requestId);
        return;
      }
      case 'resumed':
        this.#resumed(session, Number(id), kind.value);
        return;
      case 'extended':
        this.#extended(session, kind.value);
        return;
      default:
        return;
    }
  }

  #granted(session: ModelSession, id: number, { leaseId, push, tokens, ttlMs, validity }: Granted): void {
    this.#pushed(push);
    const [token] = tokens;
    const request = session.requests.get(id);
    if (token === undefined || tokens.length > 1) throw new Violation(`a grant with ${tokens.length} tokens`);
    if (request === undefined) throw new Violation(`a grant for ${id}, which asked for nothing`);
    if (request.ttlMs !== undefined && ttlMs > Math.max(request.ttlMs, 0) && this.#entries.get(id) === undefined) {
      throw new Violation(`granted for ${ttlMs} ms, asked for ${request.ttlMs}`);
    }
    this.#held.set(id, leaseId);
    const untilMs = this.#until(validity, ttlMs);
    // The client counts this lease as held, but the server does not.
    if (this.#givenBack.has(id)) this.#isHonest = false;
    else if (request.resource !== undefined) this.beliefs.granted(session.id, id, request.resource, token, untilMs);
    // Close releases a lease whose grant is still on its way, so its client cannot rely on that lease.
    if (this.isClosing) this.beliefs.over(session.id, id);
  }

  #resumed(session: ModelSession, id: number, { leases, push }: Resumed): void {
    this.#pushed(push);
    const wanted = [...(this.#resumes.get(id) ?? [])].sort((one, other) => one - other);
    const got = leases.map(({ requestId }) => Number(requestId)).sort((one, other) => one - other);
    if (wanted.join() !== got.join()) throw new Violation(`resumed ${got.join()}, asked for ${wanted.join()}`);
    for (const { outcome, requestId: wireId, validity } of leases) {
      const requestId = Number(wireId);
      const entry = this.#entries.get(requestId);
      switch (outcome) {
        case ResumedLease_Outcome.OUTCOME_HELD:
          if (entry?.mayBeHeld !== true)
            throw new Violation(`request ${requestId} is held by a secret nobody has used`);
          this.beliefs.raise(session.id, requestId, this.#until(validity, Infinity));
          break;
        case ResumedLease_Outcome.OUTCOME_UNKNOWN:
          break;
        default:
          this.beliefs.over(session.id, requestId);
          continue;
      }
      // A lease that was lost or released before the response is not held.
      if (entry?.leaseId !== undefined) this.#held.set(requestId, entry.leaseId);
      this.#isHonest = false;
    }
  }

  #extended(session: ModelSession, { anchor, groups }: Extended): void {
    for (const { durationMs, requestIds } of groups) {
      for (const requestId of requestIds) {
        if (!session.requests.has(Number(requestId)))
          throw new Violation(`${requestId} is extended, which asked for nothing`);
        this.beliefs.raise(session.id, Number(requestId), this.#until({ anchor, durationMs }, Infinity));
      }
    }
  }

  #until(validity: Validity | undefined, mostMs: number): number {
    const sentAtMs = this.#sentAtMs.get(Number(validity?.anchor ?? 0n));
    if (validity === undefined || sentAtMs === undefined)
      throw new Violation('a validity anchored at no frame of the stream');
    const untilMs = sentAtMs + validity.durationMs;
    if (untilMs > this.nowMs() + mostMs)
      throw new Violation(`valid until ${untilMs}, later than ${mostMs} ms from now`);
    return untilMs;
  }

  #pushed(push: bigint): void {
    if (push <= this.#lastPush) throw new Violation(`push ${push} after ${this.#lastPush}`);
    this.#lastPush = push;
  }
}

function lastEightBytes(leaseId: string): bigint {
  return BigInt(`0x${leaseId.replaceAll('-', '').slice(16)}`);
}
