import type { Readable } from 'node:stream';
import type { ClientFrame } from '../../core/frames.js';
import type { Quota } from '../../core/model/quotas.js';
import type { Clock } from '../../core/ports/index.js';
import type { FrameSource, ReadRounds } from '../read-rounds.js';
import type { SessionStream } from './session-stream.js';

/** A message costs at least one frame per this many bytes, because one `Resume` frame can list hundreds of leases. */
const BYTES_PER_FRAME = 64;
/** Fits a heartbeat and a few other frames. */
const SMALL_MESSAGE_BYTES = 256;

/** Small messages have rounds of their own, so that a heartbeat does not wait for a large message of every stream. */
export type Lanes = Readonly<Record<'small' | 'large', ReadRounds>>;

/**
 * Passes the messages of one call to its `SessionStream`, in order, and as fast as `ReadRounds` allows. Keeps at most
 * one message, and pauses the call meanwhile, so that flow control holds back the rest.
 */
export class Inbox implements FrameSource {
  #undecoded: Buffer | undefined;
  #frames: readonly ClientFrame[] = [];
  #isHalfClosed = false;

  constructor(
    private readonly call: Readable,
    private readonly stream: SessionStream,
    private readonly quota: Pick<Quota, 'readPauseMs'>,
    private readonly clock: Pick<Clock, 'after'>,
  ) {}

  get hasInput(): boolean {
    return this.#undecoded !== undefined || this.#frames.length > 0;
  }

  /** Begins to read the call. */
  start(lanes: Lanes): void {
    this.call.on('data', (message: Buffer) => {
      this.#undecoded = message;
      lanes[message.length > SMALL_MESSAGE_BYTES ? 'large' : 'small'].add(this);
      if (this.hasInput) this.call.pause();
    });
    // Even a paused call ends once it has delivered its last message.
    this.call.on('end', () => {
      this.#isHalfClosed = true;
      if (!this.hasInput) this.stream.halfClosed();
    });
    // grpc-js itself turns an error of the call into a status; either way `cancelled` follows.
    this.call.on('cancelled', () => {
      this.#undecoded = undefined;
      this.#frames = [];
      this.stream.gone();
    });
  }

  handle(maxFrames: number): number {
    const message = this.#undecoded;
    this.#undecoded = undefined;
    const frames = message === undefined ? this.#frames : this.stream.decode(message);
    const due = frames.slice(0, maxFrames);
    this.#frames = frames.slice(maxFrames);
    this.stream.dispatch(due);
    if (this.call.isPaused()) this.stream.showProgress();
    if (!this.hasInput) this.#readOn();
    return Math.max(1, due.length, Math.floor((message?.length ?? 0) / BYTES_PER_FRAME));
  }

  #readOn(): void {
    // A client that exceeds its rate limit is read more slowly, because refusing its requests costs CPU time too.
    const pauseMs = this.quota.readPauseMs();
    if (this.#isHalfClosed) this.stream.halfClosed();
    else if (pauseMs === 0) this.call.resume();
    else {
      this.call.pause();
      this.clock.after(pauseMs, () => this.call.resume());
    }
  }
}
