import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { ServerFrame as WireServerFrame } from '@holdfast/protocol';
import type { ServerFrame } from '../core/frames.js';
import { wireFrame } from './wire-frame.js';

/** Field 1 of `SessionResponse`, length-delimited. */
const FRAMES_TAG = (1 << 3) | 2;

/** One for all messages: `finish` empties it, and it keeps the room that it has grown to. */
let writer = new BinaryWriter();

/** Frames as one encoded `SessionResponse`. Frame by frame, without the array of wire frames in between. */
export function encodeMessage(frames: readonly ServerFrame[]): Buffer {
  try {
    for (const frame of frames) {
      WireServerFrame.encode(wireFrame(frame), writer.uint32(FRAMES_TAG).fork()).join();
    }
  } catch (error) {
    // It has half a message.
    writer = new BinaryWriter();
    throw error;
  }
  // A copy: V8 keeps short arrays in its heap, and moving one out to share it takes longer than copying a long one.
  return Buffer.from(writer.finish());
}
