import type { ClientFrame } from '@holdfast/protocol';
import { frameSizeBound } from './frame-size.js';
import type { Clock, Stream } from './ports.js';
import type { SendTimes } from './send-times.js';

/** The payload of a client frame. */
export type FrameKind = NonNullable<ClientFrame['kind']>;

/** Message limits until the server reports its own. */
const FIRST_MAX_BYTES = 65_536;
const FIRST_MAX_FRAMES = 16;
/** The maximum fraction of a message that one frame may use. */
const FRAME_SHARE = 0.9;
/** The bytes reserved for the message envelope. */
const MESSAGE_OVERHEAD_BYTES = 64;
/**
 * The gap in frame ids that an `Open` on a new stream leaves for the old stream, which is still sending. Both streams
 * may lead to one server, which refuses an `Open` whose id is not above every id that it has seen.
 */
const RESERVED_IDS = 2 ** 20;

/**
 * Queues the frames that a session sends to its server. Assigns ids that increase throughout the session, batches the
 * frames of one event loop turn into messages, and records their send times, from which lease validities count. On a
 * new stream, only `Open` may be sent until the server has answered it.
 */
export class Outbox {
  #stream: Stream | undefined;
  #open = false;
  #waiting: ClientFrame[] = [];
  #flushing = false;
  #lastId = 0;
  /** The id of the latest `Open`. A server may have seen it even if the stream was never attached. */
  #offeredId = 0;
  #epoch = 0;
  #maxBytes = FIRST_MAX_BYTES;
  #maxFrames = FIRST_MAX_FRAMES;
  /** Called for each frame other than a heartbeat. */
  onRequest: (() => void) | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly sendTimes: SendTimes,
  ) {}

  /** Whether frames can be sent. */
  get open(): boolean {
    return this.#open;
  }

  /** Increases whenever a stream is attached or detached. */
  get epoch(): number {
    return this.#epoch;
  }

  /** How large a frame may be, so that its message is not too large. */
  get maxFrameBytes(): number {
    return this.#maxBytes * FRAME_SHARE;
  }

  /** The id used last. */
  get lastId(): number {
    return this.#lastId;
  }

  /** Sends `Open` on a new stream. The present stream stays in use until `attach`. */
  offer(stream: Stream, open: FrameKind): void {
    this.#offeredId = Math.max(this.#offeredId, this.#lastId) + 1 + (this.#open ? RESERVED_IDS : 0);
    stream.send([{ id: BigInt(this.#offeredId), kind: open }]);
  }

  /** Switches to the stream that was offered last. */
  attach(stream: Stream): void {
    this.detach();
    this.#stream = stream;
    this.#lastId = Math.max(this.#offeredId, this.#lastId);
    this.sendTimes.clear();
  }

  /** Enables sending within the server's message limits, once it has answered `Open`. */
  opened(maxMessageBytes = FIRST_MAX_BYTES, maxFramesPerMessage = FIRST_MAX_FRAMES): void {
    this.#open = true;
    this.#maxBytes = Math.max(1, Math.min(maxMessageBytes, FIRST_MAX_BYTES));
    this.#maxFrames = Math.max(1, maxFramesPerMessage);
  }

  /** Detaches the stream and discards unsent frames. */
  detach(): void {
    this.#epoch += 1;
    this.#stream = undefined;
    this.#open = false;
    this.#waiting = [];
    this.#maxFrames = FIRST_MAX_FRAMES;
  }

  /** Queues a frame for the end of this event loop turn and returns its id. */
  send(kind: FrameKind): number {
    if (!this.#open) throw new Error('assertion failed: a frame without an open stream');
    this.#waiting.push(this.#frame(kind));
    this.#scheduleFlush();
    if (kind.$case !== 'heartbeat') this.onRequest?.();
    return this.#lastId;
  }

  /** Writes the queued frames now. A renewal needs this, because a long synchronous step may precede the turn's end. */
  flush(): void {
    const frames = this.#waiting;
    this.#waiting = [];
    this.#write(frames);
  }

  #frame(kind: FrameKind): ClientFrame {
    this.#lastId += 1;
    return { id: BigInt(this.#lastId), kind };
  }

  #scheduleFlush(): void {
    if (this.#flushing || this.#waiting.length === 0) return;
    this.#flushing = true;
    this.clock.atTurnEnd(() => {
      this.#flushing = false;
      this.flush();
    });
  }

  #write(frames: readonly ClientFrame[]): void {
    const at = { monotonicMs: this.clock.nowMs(), wallMs: this.clock.wallMs() };
    for (let begin = 0; begin < frames.length;) {
      const end = this.#messageEnd(frames, begin);
      const message = begin === 0 && end === frames.length ? frames : frames.slice(begin, end);
      this.sendTimes.sent(idAt(frames, begin), idAt(frames, end - 1), at);
      this.#stream?.send(message);
      begin = end;
    }
  }

  /** Returns the index after the last frame that fits into a message. A message always gets at least one frame. */
  #messageEnd(frames: readonly ClientFrame[], begin: number): number {
    let end = begin;
    let bytes = MESSAGE_OVERHEAD_BYTES;
    while (end < frames.length && end - begin < this.#maxFrames) {
      bytes += frameSizeBound(frames[end] as ClientFrame);
      if (bytes > this.#maxBytes && end > begin) break;
      end += 1;
    }
    return end;
  }
}

function idAt(frames: readonly ClientFrame[], index: number): number {
  return Number(frames[index]?.id);
}
