import type { Opened } from '@holdfast/protocol';
import { type HoldfastError, ProtocolError, UnavailableError } from '../errors.js';
import { Acquisitions } from './acquisitions.js';
import { Closing } from './closing.js';
import { SessionContext, type SessionOptions } from './context.js';
import { DisconnectTimer } from './disconnect-timer.js';
import { Failover } from './failover.js';
import { errorFromEnd } from './failures.js';
import { Heartbeats } from './heartbeats.js';
import { Leases } from './leases.js';
import { Link } from './link.js';
import type { Random, SessionPorts, Stream, StreamEnd } from './ports.js';
import { Receiver } from './receiver.js';
import { Releases } from './releases.js';
import type { AcquireSink, AcquireSpec, Acquisition, ReleaseOutcome, SentRequest } from './request-state.js';
import { Resumption } from './resumption.js';
import { UnobservedLosses } from './unobserved-losses.js';

const PROTOCOL_VERSION = 1;

/**
 * The connection state of a client. `failed` and `closed` are final.
 *
 * - `connecting`: not connected yet.
 * - `connected`: ready for requests.
 * - `draining`: the server is shutting down or recycling the connection.
 * - `reconnecting`: disconnected; leases expire unless the client reconnects in time.
 * - `failed`: permanently rejected; leases will expire.
 * - `closed`: closed by the application.
 */
export type ClientState = 'connecting' | 'connected' | 'draining' | 'reconnecting' | 'failed' | 'closed';

/** Receives each state change, with the cause of `reconnecting` or `failed`. */
export type StateListener = (state: ClientState, error: HoldfastError | undefined) => void;

/**
 * The client's side of a session: the leases and pending requests of one `Client`, which survive reconnections. This
 * class wires the components together and keeps the connection state. On each new stream it sends `Open`, and then
 * resumes, which means listing its leases and requests for the server. All I/O and time come from `SessionPorts`, so
 * that tests and simulations can replace them.
 *
 * @internal
 */
export class Session {
  /** Changes whenever a stream has nothing to resume. */
  id: string;
  readonly leases: Leases;
  state: ClientState = 'connecting';
  /** Set after a permanent failure. Creates a separate error for each caller. */
  #failure: (() => HoldfastError) | undefined;
  /** Whether a refusal of the token still has to be reported, because no call of `connect` rejects with it. */
  #warnsOfToken = false;
  /** Whether the first connection is still being made, which keeps the process alive. */
  #connecting = false;
  #secret: Buffer = Buffer.alloc(0);
  #firstId: string | undefined;
  readonly #ctx: SessionContext;
  readonly #releases: Releases;
  readonly #losses: UnobservedLosses;
  readonly #acquisitions: Acquisitions;
  readonly #resumption: Resumption;
  readonly #heartbeats: Heartbeats;
  readonly #link: Link;
  readonly #failover: Failover;
  readonly #disconnectTimer: DisconnectTimer;
  /** Whether the last `Open` announced a resume. */
  #resumes = false;
  readonly #closing: Closing;

  constructor(
    ports: SessionPorts,
    options: SessionOptions,
    private readonly listener: StateListener,
    /** Called when the session has moved to a new stream without a change of state. */
    private readonly onMoved?: () => void,
  ) {
    const ctx = new SessionContext(ports, options);
    this.id = newSessionId(ports.random, ports.clock.wallMs());
    this.#ctx = ctx;
    this.#releases = new Releases(ctx);
    this.#losses = new UnobservedLosses(ctx, ports.unobservedLoss);
    this.leases = new Leases(ctx, this.#releases, this.#losses, ports.warn);
    this.#acquisitions = new Acquisitions(ctx, this.leases, this.#releases, (request) => this.#requestDue(request));
    this.#disconnectTimer = new DisconnectTimer(ctx, options.answerTimeoutMs, () =>
      this.#acquisitions.failNonWaiting(() => this.#notConnected()),
    );
    this.#closing = new Closing(ctx, this.#acquisitions, this.leases, {
      hasFailed: () => this.#failure !== undefined,
      over: (outcome) => this.#end(outcome),
    });
    // A move opens a new stream, at another server if possible, and keeps the old stream until the new one works.
    this.#failover = new Failover(ctx, () => this.#link.move());
    this.#resumption = new Resumption(ctx, this.#acquisitions, this.leases, this.#releases, this.#failover);
    this.#heartbeats = new Heartbeats(ctx, {
      beforeHeartbeat: () => this.leases.watchWallClock(),
      onTimeout: () => this.#link.drop('heartbeat timeout: the server stopped responding'),
      onSilence: () => {
        if (!ctx.isPinned) this.#link.move('unless answered');
      },
    });
    const receiver = new Receiver(
      ctx,
      {
        acquisitions: this.#acquisitions,
        leases: this.leases,
        releases: this.#releases,
        resumption: this.#resumption,
        heartbeats: this.#heartbeats,
        opened: (opened) => this.#opened(opened),
        draining: () => this.#draining(),
        failover: this.#failover,
        storeUnavailable: () => {
          // A single target may be a single server, so there the session waits for the server's advice to move.
          if (!ctx.hasOneTarget && !ctx.isPinned) this.#failover.start('failed request');
        },
        closed: () => this.#closing.end('released'),
      },
      ports.readFailure,
    );
    this.#link = new Link(ctx, ports.transport, {
      connected: (stream) => this.#sendOpen(stream),
      attached: (stream) => this.#attached(stream),
      received: (frames) => receiver.receive(frames),
      broken: (end) => this.#broken(end),
      unreachable: (end) => this.#unreachable(end, ports.warn),
      stayed: () => {
        ctx.linkError = undefined;
      },
      refused: (end) => this.#fail(() => errorFromEnd(end)),
    });
  }

  /** Begins to connect. With `waitsForToken`, a refused access token is retried even before the first connection. */
  start({ waitsForToken = false } = {}): void {
    this.#warnsOfToken = waitsForToken;
    this.#connecting = true;
    this.#ctx.engage();
    this.#disconnectTimer.begin();
    this.#link.start(waitsForToken);
  }

  /** Why there is no connection at the moment, as far as is known. */
  get linkError(): HoldfastError | undefined {
    return this.#ctx.linkError;
  }

  /** The server's limits on TTLs and names, once known. */
  get limits(): Opened['limits'] {
    return this.#ctx.limits;
  }

  /**
   * Returns the error that prevents a new acquire, if any. A long disconnection does not prevent one that `waits`, and
   * the grace period of a close does not prevent one that `continuesWork`.
   */
  refusal(waits: boolean, continuesWork = false): Error | undefined {
    if (this.#closing.hasStarted && !(continuesWork && this.#closing.isFinishing)) return this.#closing.refusal();
    if (this.#failure !== undefined) return this.#failure();
    if (waits || !this.#disconnectTimer.hasExpired) return undefined;
    return this.#notConnected();
  }

  /** Keeps the process alive until the returned function is called. */
  engage(): () => void {
    this.#ctx.engage();
    return () => this.#ctx.disengage();
  }

  /** Tries another server after a watch or `holders` call failed, but only if no lease or queue place is at stake. */
  moveIfIdle(): void {
    if (!this.#ctx.hasRequests) this.#failover.start('outage');
  }

  /** Starts an acquire. Check `refusal` first. */
  acquire(spec: AcquireSpec, waitMs: number, sink: AcquireSink): Acquisition {
    this.#dropOverdueStream();
    return this.#acquisitions.start(spec, waitMs, sink);
  }

  /** Cancels a pending acquire. */
  cancel(acquisition: Acquisition, error: unknown): void {
    this.#acquisitions.cancel(acquisition, error);
  }

  /**
   * Closes the session once all leases are released, or releases them after `finishWithinMs`. Never rejects. A second
   * call can only shorten the wait.
   */
  close(finishWithinMs = 0): Promise<void> {
    this.#endInitialConnect();
    return this.#closing.begin(finishWithinMs);
  }

  /** Completes a close by stopping all streams and timers. */
  #end(outcome: ReleaseOutcome): void {
    this.#link.stop();
    this.#detachStream();
    for (const request of this.#ctx.requests.values()) this.#releases.forget(request, outcome);
    this.#losses.flush();
    this.#ctx.alarms.stop();
    this.#setState('closed', undefined);
  }

  /** Drops an unused stream that may stem from a snapshot of this process, so that the next one has a new session. */
  #dropOverdueStream(): void {
    const { outbox, requests } = this.#ctx;
    // A pause of this process is no reason to leave a working server for one that may be down.
    const keepsTarget = !this.#heartbeats.isServerSilent;
    if (outbox.open && requests.size === 0 && this.#heartbeats.isAnswerOverdue)
      this.#link.drop('heartbeat overdue: the process was paused, or the server has not responded', { keepsTarget });
  }

  /** Starts a new session with new randomness, because the copies of a snapshot would share the old one's leases. */
  #renewIdentity(): void {
    const { clock, random, secrets } = this.#ctx;
    secrets.renew();
    this.id = newSessionId(random, clock.wallMs());
    this.#secret = secrets.next();
  }

  #sendOpen(stream: Stream): void {
    const { requests, options, outbox } = this.#ctx;
    this.#dropOverdueStream();
    // The end of the old stream may have completed a close.
    if (this.state === 'closed') return;
    // A stream that is still open may gain requests before the new one takes over.
    this.#resumes = requests.size > 0 || outbox.open;
    if (!this.#resumes) this.#renewIdentity();
    this.#firstId ??= this.id;
    const value = {
      protocolVersion: PROTOCOL_VERSION,
      sessionId: this.id,
      sessionSecret: this.#secret,
      clientName: options.clientName,
      namespace: options.namespace,
      resume: this.#resumes,
      ...(!this.#ctx.hasOneTarget && { knowsOtherServers: true }),
      ...(this.#firstId !== this.id && { firstSessionId: this.#firstId }),
    };
    outbox.offer(stream, { $case: 'open', value });
  }

  #attached(stream: Stream): void {
    this.#detachStream();
    this.#ctx.outbox.attach(stream);
    this.leases.watchWallClock();
  }

  #opened({ protocolVersion, serverId, limits, heartbeatIntervalMs, leasesPinned = false }: Opened): void {
    if (protocolVersion !== PROTOCOL_VERSION) {
      const message = `the server speaks protocol version ${protocolVersion}, not ${PROTOCOL_VERSION}`;
      this.#fail(() => new ProtocolError(message));
      return;
    }
    const ctx = this.#ctx;
    ctx.limits = limits;
    ctx.leasesPinned = leasesPinned;
    ctx.linkError = undefined;
    this.#heartbeats.updateInterval(heartbeatIntervalMs);
    ctx.outbox.opened(limits?.maxMessageBytes, limits?.maxFramesPerMessage);
    // Resume only after the server has accepted the stream, because each resume adds a secret to every request, and a
    // request can list only eight.
    if (this.#resumes) for (const frame of this.#resumption.frames()) ctx.outbox.send(frame);
    this.#link.opened(serverId);
    // A close is under way, and needs this stream only to send its Close frame.
    if (this.#closing.isReleasing) {
      this.#closing.opened();
      return;
    }
    this.#disconnectTimer.end();
    this.leases.releaseWaits.outage.end();
    this.#acquisitions.opened();
    this.#heartbeats.start();
    this.#endInitialConnect();
    if (this.state === 'connected') this.onMoved?.();
    this.#setState('connected', undefined);
  }

  #draining(): void {
    this.#setState('draining', undefined);
    this.#link.drain();
  }

  #broken(end: StreamEnd): void {
    const error = errorFromEnd(end);
    this.#ctx.linkError = error;
    this.#detachStream();
    if (this.#closing.isReleasing) {
      this.#closing.broken();
      return;
    }
    this.#disconnectTimer.begin();
    this.leases.releaseWaits.outage.begin();
    this.leases.watchWallClock();
    this.#setState(this.#connecting ? 'connecting' : 'reconnecting', error);
  }

  #unreachable(end: StreamEnd, warn: SessionPorts['warn']): void {
    if (this.#warnsOfToken && this.#connecting && end.failure?.reason === 'UNAUTHENTICATED') {
      this.#warnsOfToken = false;
      warn?.('HOLDFAST_TOKEN_REFUSED', `access token refused: the client keeps trying (${end.failure.message})`);
    }
    this.#ctx.linkError = errorFromEnd(end);
    this.leases.watchWallClock();
  }

  /** Fails the session permanently. Its leases stay valid until their deadlines. */
  #fail(makeError: () => HoldfastError): void {
    const error = makeError();
    this.#failure = makeError;
    this.#ctx.linkError = error;
    this.#link.stop();
    this.#detachStream();
    if (this.#closing.isReleasing) {
      this.#closing.broken();
      return;
    }
    this.leases.releaseWaits.outage.begin();
    this.#acquisitions.failAll(makeError);
    for (const request of this.#ctx.requests.values()) {
      // No server will confirm the pending releases and cancellations any more.
      if (request.stage.kind === 'givenUp') this.#releases.forget(request, 'unknown');
    }
    this.#endInitialConnect();
    this.#setState('failed', error);
  }

  #detachStream(): void {
    this.#heartbeats.stop();
    this.#ctx.held.clear();
    this.#ctx.replies.clear();
    this.#ctx.outbox.detach();
  }

  /** Ends the initial connection phase, whether or not it succeeded. */
  #endInitialConnect(): void {
    if (this.#connecting) this.#ctx.disengage();
    this.#connecting = false;
  }

  #requestDue(request: SentRequest): void {
    const { stage } = request;
    if (stage.kind === 'held') this.leases.due(stage.lease);
    else this.#releases.due(request);
  }

  #notConnected(): UnavailableError {
    const cause = this.#ctx.linkError;
    const why = cause === undefined ? '' : `: ${cause.message}`;
    return new UnavailableError(`not connected to a server${why}`, { cause });
  }

  #setState(state: ClientState, error: HoldfastError | undefined): void {
    if (state === this.state) return;
    this.state = state;
    this.listener(state, error);
  }
}

/** A UUID of version 7 in its canonical text form: 48 bits of wall clock, the rest random. */
function newSessionId(random: Random, wallMs: number): string {
  const bytes = Buffer.from(random.bytes(16));
  bytes.writeUIntBE(Math.floor(wallMs), 0, 6);
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x70, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  const hex = bytes.toString('hex');
  return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20)].join('-');
}
