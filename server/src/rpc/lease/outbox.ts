import type { ExtendedFrame, ServerFrame } from '../../core/frames.js';
import type { RequestId } from '../../core/names.js';
import { EXTENDED_GROUP_BYTES, EXTENDED_LEASE_BYTES, encodeMessage, frameSizeBound } from './frame-encoder.js';

/** The limits of one message to a client. */
export const MAX_OUT_MESSAGE_BYTES = 64 * 1_024;
export const MAX_OUT_MESSAGE_FRAMES = 4_096;
/** An upper bound on the size of an `Extended` frame without its groups. */
const EXTENDED_OVERHEAD_BYTES = 64;

/**
 * The FIFO queue of frames that wait to be sent on one session stream. Packs them into messages. `Extended` frames,
 * which report extended leases, can be split and coalesced. `SessionStream` enforces the queue's size limits.
 */
export class Outbox {
  /** A frame removed by coalescing leaves `undefined`. */
  #frames: (ServerFrame | undefined)[] = [];
  /** The index of the next frame to send. The entries before it have been dequeued. */
  #head = 0;
  /** The indexes of `Extended` frames that newer ones may supersede. */
  #extended: number[] = [];
  #count = 0;
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  get frames(): number {
    return this.#count;
  }

  /** An upper bound on the encoded size of the queued frames. */
  get bytes(): number {
    return this.#bytes;
  }

  push(frame: ServerFrame): void {
    if (frame.kind !== 'extended') {
      this.#append(frame);
      return;
    }
    for (const part of splitExtended(frame, MAX_OUT_MESSAGE_BYTES - EXTENDED_OVERHEAD_BYTES)) {
      if (part.groups.length > 0) this.#extended.push(this.#frames.length);
      this.#append(part);
    }
  }

  /**
   * Like `push`, but keeps only the newest extension of each lease. Used under backpressure. Dropping an extension is
   * safe, because that never lengthens the client's deadline.
   */
  pushCoalescing(frame: ServerFrame): void {
    if (frame.kind === 'extended' && this.#extended.length > 0) this.#supersede(extendedLeases(frame));
    this.push(frame);
  }

  /** Dequeues and encodes the next message. Returns `undefined` if the queue is empty. */
  takeMessage(): Buffer | undefined {
    if (this.#count === 0) return undefined;
    const taken: ServerFrame[] = [];
    let takenBytes = 0;
    while (this.#head < this.#frames.length && taken.length < MAX_OUT_MESSAGE_FRAMES) {
      const frame = this.#frames[this.#head];
      if (frame !== undefined) {
        const bytes = frameSizeBound(frame);
        if (taken.length > 0 && takenBytes + bytes > MAX_OUT_MESSAGE_BYTES) break;
        taken.push(frame);
        takenBytes += bytes;
      }
      this.#frames[this.#head] = undefined;
      this.#head += 1;
    }
    this.#count -= taken.length;
    this.#bytes -= takenBytes;
    this.#compact();
    return taken.length > 0 ? encodeMessage(taken) : undefined;
  }

  clear(): void {
    this.#frames = [];
    this.#extended = [];
    this.#head = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #append(frame: ServerFrame): void {
    this.#frames.push(frame);
    this.#count += 1;
    this.#bytes += frameSizeBound(frame);
  }

  /** Removes these leases from the queued `Extended` frames, and drops the frames that become redundant. */
  #supersede(leases: ReadonlySet<RequestId>): void {
    const remaining: number[] = [];
    for (const at of this.#extended) {
      const frame = this.#frames[at];
      if (frame?.kind !== 'extended') continue;
      const left = withoutLeases(frame, leases);
      if (left === frame) {
        remaining.push(at);
        continue;
      }
      this.#frames[at] = left;
      this.#bytes += (left === undefined ? 0 : frameSizeBound(left)) - frameSizeBound(frame);
      if (left === undefined) this.#count -= 1;
      else if (left.groups.length > 0) remaining.push(at);
    }
    this.#extended = remaining;
  }

  /** Frees dequeued slots when the queue is empty or they fill more than half of the array. */
  #compact(): void {
    if (this.#count === 0) {
      this.clear();
    } else if (this.#head > 1_024 && this.#head * 2 > this.#frames.length) {
      this.#frames.splice(0, this.#head);
      this.#extended = this.#extended.map((at) => at - this.#head).filter((at) => at >= 0);
      this.#head = 0;
    }
  }
}

// Helpers with which a stream's send queue trims and splits `Extended` frames. Such a frame tells a client that its
// leases were extended. It groups the leases by their new validity, which counts from when the client sent the frame
// whose id is `anchor`. An `Extended` frame either answers a client frame or, with id 0, is pushed unasked.

type Group = ExtendedFrame['groups'][number];

/**
 * Removes leases from an `Extended` frame. Returns `undefined` if the frame is then redundant: it extends no lease,
 * answers no request and sets no heartbeat interval.
 */
function withoutLeases(frame: ExtendedFrame, leases: ReadonlySet<RequestId>): ExtendedFrame | undefined {
  if (!frame.groups.some(({ requestIds }) => requestIds.some((each) => leases.has(each)))) return frame;
  const groups: Group[] = [];
  for (const { durationMs, requestIds } of frame.groups) {
    const left = requestIds.filter((each) => !leases.has(each));
    if (left.length > 0) groups.push({ durationMs, requestIds: left });
  }
  const isAnswer = frame.id !== 0;
  if (groups.length === 0 && !isAnswer && frame.heartbeatIntervalMs === 0) return undefined;
  return { ...frame, anchor: groups.length === 0 ? 0 : frame.anchor, groups };
}

/** The leases a frame extends. */
function extendedLeases(frame: ExtendedFrame): ReadonlySet<RequestId> {
  const leases = new Set<RequestId>();
  for (const { requestIds } of frame.groups) for (const each of requestIds) leases.add(each);
  return leases;
}

/**
 * Cuts a frame that would not fit a message of `maxBytes` into several: the first is the answer, the rest are pushes
 * that extend from the same anchor.
 */
function splitExtended(frame: ExtendedFrame, maxBytes: number): readonly ExtendedFrame[] {
  const parts: Group[][] = [];
  let part: Group[] = [];
  let freeBytes = 0;
  for (const { durationMs, requestIds } of frame.groups) {
    for (let from = 0; from < requestIds.length;) {
      if (freeBytes < EXTENDED_GROUP_BYTES + EXTENDED_LEASE_BYTES) {
        part = [];
        parts.push(part);
        freeBytes = maxBytes;
      }
      const fitting = Math.floor((freeBytes - EXTENDED_GROUP_BYTES) / EXTENDED_LEASE_BYTES);
      const ids = requestIds.slice(from, from + fitting);
      part.push({ durationMs, requestIds: ids });
      freeBytes -= EXTENDED_GROUP_BYTES + ids.length * EXTENDED_LEASE_BYTES;
      from += ids.length;
    }
  }
  if (parts.length <= 1) return [frame];
  return parts.map((groups, index) =>
    index === 0 ? { ...frame, groups } : { ...frame, id: 0, groups, heartbeatIntervalMs: 0 },
  );
}
