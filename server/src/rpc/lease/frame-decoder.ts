import { WireType } from '@bufbuild/protobuf/wire';
import {
  LockMode,
  type Acquire as WireAcquire,
  ResumeEntry_Claim as WireClaim,
  ClientFrame as WireFrame,
  type ResumeEntry as WireResumeEntry,
} from '@holdfast/protocol';
import { type Failure, printable } from '../../core/failure.js';
import type { AcquireRequest, ClientFrame, ResumeEntry } from '../../core/frames.js';
import type { LeaseId } from '../../core/names.js';
import { isUuidV7 } from '../../core/uuid.js';
import { ANONYMOUS_CALLER, type Caller } from '../../handlers/caller.js';
import { readPermitSize } from '../../handlers/wire-permit.js';
import { strictReader } from '../strict-reader.js';

/** The frames of a client message, or the failure that ends the stream. */
export type DecodedMessage =
  | { readonly kind: 'frames'; readonly frames: readonly ClientFrame[] }
  | { readonly kind: 'refused'; readonly failure: Failure };

/** The field of `SessionRequest` that holds the frames. */
const FRAMES_FIELD = 1;
const MAX_FRAME_ID = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * Decodes one client message of a session stream into the core's frames (`Acquire`, `Heartbeat` and so on), or rejects
 * the whole message. Frames are decoded one by one to enforce `maxFrames` before all are in memory, and to verify their
 * lengths: generated decoders stop early at a zero tag and read past the end of a truncated frame. The secrets with
 * which a client proves that it owns a session or lease are hashed for `caller`, so the core never sees them.
 */
export function decodeMessage(message: Uint8Array, maxFrames: number, caller = ANONYMOUS_CALLER): DecodedMessage {
  let wires: readonly WireFrame[] | undefined;
  try {
    wires = decodeWireFrames(message, maxFrames);
  } catch (error) {
    return refused({
      reason: 'MESSAGE_UNDECODABLE',
      message: `malformed message: ${undecodable(error)}. Send protobuf of SessionRequest with text in UTF-8.`,
    });
  }
  if (wires === undefined) {
    return refused({
      reason: 'TOO_MANY_FRAMES',
      message: `too many frames: a message has more than ${maxFrames}; split it, or raise --max-frames-per-message`,
      field: 'frames',
      value: `more than ${maxFrames}`,
      limit: `at most ${maxFrames}`,
    });
  }
  const frames: ClientFrame[] = [];
  for (const wire of wires) {
    if (wire.id > MAX_FRAME_ID) return refused(frameIdTooLarge(wire.id));
    const frame = coreFrame(wire, Number(wire.id), caller);
    // An invalid Open ends the stream, because there is no session to continue.
    if (frame.kind === 'invalid' && wire.kind?.$case === 'open') return refused(frame.failure);
    frames.push(frame);
  }
  return { kind: 'frames', frames };
}

/** Returns the frames of a message, or `undefined` if there are too many. Throws on malformed protobuf. */
function decodeWireFrames(message: Uint8Array, maxFrames: number): readonly WireFrame[] | undefined {
  const reader = strictReader(message);
  const frames: WireFrame[] = [];
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    if (field !== FRAMES_FIELD || wireType !== WireType.LengthDelimited) {
      reader.skip(wireType, field);
      continue;
    }
    const length = reader.uint32();
    const end = reader.pos + length;
    if (end > reader.len) throw new RangeError('a frame is cut off');
    if (frames.length === maxFrames) return undefined;
    frames.push(WireFrame.decode(reader, length));
    if (reader.pos !== end) throw new RangeError('a frame is not as long as it says');
  }
  return frames;
}

function undecodable(error: unknown): string {
  return error instanceof TypeError ? 'text is not valid UTF-8' : 'it is not valid protobuf';
}

function frameIdTooLarge(id: bigint): Failure {
  return {
    reason: 'FRAME_ID_NOT_RISING',
    message: `frame id out of range: ${id}; ids must increase from 1 to ${MAX_FRAME_ID}`,
    field: 'frame.id',
    value: String(id),
    limit: `1 to ${MAX_FRAME_ID}`,
  };
}

function refused(failure: Failure): DecodedMessage {
  return { kind: 'refused', failure };
}

const SECRET_BYTES = 16;
const MAX_EARLIER_SECRETS = 7;
const MAX_SAFE = BigInt(Number.MAX_SAFE_INTEGER);

/** A frame has an invalid field. Never escapes this file. */
class InvalidFieldError extends Error {
  constructor(
    /** The field's name within its frame. */
    readonly field: string,
    readonly value: string,
    readonly limit: string,
  ) {
    super(`${field} is ${value}`);
  }

  /** Converts the error to a failure with the full field path, in the core's format. */
  failureOf(frame: WireFrame): Failure {
    const { field: within, value, limit } = this;
    const field = `${frameName(frame)}.${within}`;
    return { reason: 'FIELD_INVALID', message: `${field} is ${value}; allowed: ${limit}`, field, value, limit };
  }
}

/** Returns a frame's name for errors: its field name in `ClientFrame`. */
function frameName({ kind }: WireFrame): string {
  if (kind === undefined) return 'frame';
  switch (kind.$case) {
    case 'heldList':
      return 'held_list';
    case 'resume':
      return 'resume.entries';
    default:
      return kind.$case;
  }
}

/** Converts a wire frame for the core: hashes secrets and narrows ids. A bad field yields an `invalid` frame. */
function coreFrame(wire: WireFrame, id: number, caller: Caller): ClientFrame {
  try {
    return convertFrame(wire, id, caller);
  } catch (error) {
    if (error instanceof InvalidFieldError) return { kind: 'invalid', id, failure: error.failureOf(wire) };
    throw error;
  }
}

function convertFrame({ kind }: WireFrame, id: number, caller: Caller): ClientFrame {
  switch (kind?.$case) {
    case 'acquire':
      return { kind: 'acquire', id, request: acquireRequest(kind.value, caller) };
    case 'release': {
      const frame = { kind: 'release', id, requestId: safeNumber(kind.value.requestId, 'request_id') } as const;
      return kind.value.lost ? { ...frame, isLost: true } : frame;
    }
    // A heartbeat has the number of the last grant, loss or resume result (push) that the client has processed, and the
    // count and a hash of its leases. With these, the server checks that both sides agree on what is held.
    case 'heartbeat':
      return {
        kind: 'heartbeat',
        id,
        pushSeen: safeNumber(kind.value.pushSeen, 'push_seen'),
        heldCount: kind.value.heldCount,
        heldHash: kind.value.heldHash,
      };
    case 'cancel':
      return { kind: 'cancel', id, requestId: safeNumber(kind.value.requestId, 'request_id') };
    case 'extend':
      return { kind: 'extend', id, requestId: safeNumber(kind.value.requestId, 'request_id') };
    case 'open': {
      const secret = secretOf(kind.value.sessionSecret, 'session_secret');
      const { firstSessionId = '' } = kind.value;
      return {
        kind: 'open',
        id,
        protocolVersion: kind.value.protocolVersion,
        sessionId: kind.value.sessionId,
        secretHash: caller.hashOf(secret),
        clientName: kind.value.clientName,
        ...(caller.identity !== '' && { identity: caller.identity, formerHashes: caller.earlierHashesOf(secret) }),
        namespace: kind.value.namespace,
        resume: kind.value.resume,
        ...(kind.value.knowsOtherServers && { knowsOtherServers: true }),
        ...(isUuidV7(firstSessionId) && { firstSessionId }),
      };
    }
    case 'resume':
      return {
        kind: 'resume',
        id,
        entries: kind.value.entries.map((entry) => resumeEntry(entry, caller)),
        last: kind.value.last,
      };
    case 'heldList':
      return {
        kind: 'held_list',
        id,
        heartbeatId: safeNumber(kind.value.heartbeatId, 'heartbeat_id'),
        requestIds: kind.value.requestIds.map((requestId) => safeNumber(requestId, 'request_ids')),
        last: kind.value.last,
      };
    case 'close':
      return { kind: 'close', id };
    case undefined:
      return { kind: 'invalid', id, failure: unknownFrame() };
  }
}

/**
 * Converts an `Acquire`. A resumed request has a new secret, and lists its earlier ones so that a grant made under one
 * of them is found. `under` names the leases that the client holds while it waits, for deadlock detection, and
 * `perhapsUnder` those that it may hold.
 */
function acquireRequest(wire: WireAcquire, caller: Caller): AcquireRequest {
  if (wire.earlierSecrets.length > MAX_EARLIER_SECRETS) {
    const count = wire.earlierSecrets.length;
    throw new InvalidFieldError('earlier_secrets', `${count} secrets`, `at most ${MAX_EARLIER_SECRETS} secrets`);
  }
  const { traceparent, tracestate, under, perhapsUnder, maxHoldMs, holdLeastMs, mode, permit, value } = wire;
  const request = {
    names: wire.resources.map(({ name }) => name),
    // Values beyond 2^53 lose precision, but exceed every limit anyway.
    ttlMs: wire.ttlMs === undefined ? undefined : Number(wire.ttlMs),
    waitMs: Number(wire.waitMs),
    hash: caller.hashOf(secretOf(wire.secret, 'secret')),
    earlierHashes:
      wire.earlierSecrets.length === 0
        ? []
        : wire.earlierSecrets.flatMap((secret) => caller.earlierHashesOf(secretOf(secret, 'earlier_secrets'))),
    manualExtension: wire.manualExtension,
    trace: traceparent === '' ? undefined : { traceparent, tracestate },
  };
  // Fast path: most requests have none of these fields, and spreading is slow.
  const isPlain = maxHoldMs === undefined && holdLeastMs === undefined && mode === undefined;
  if (isPlain && !(under || perhapsUnder || permit || value)) return request;
  return {
    ...request,
    ...(under && { under: under.leaseIds.map((id) => leaseId(id, 'under')) }),
    ...(perhapsUnder && { perhapsUnder: perhapsUnder.leaseIds.map((id) => leaseId(id, 'perhaps_under')) }),
    ...(maxHoldMs !== undefined && { maxHoldMs: Number(maxHoldMs) }),
    ...(holdLeastMs !== undefined && { holdLeastMs: Number(holdLeastMs) }),
    ...(mode !== undefined && isShared(mode) && { isShared: true }),
    ...(permit && { permit: permitRequest(permit) }),
    ...(value && { value }),
  };
}

function permitRequest(wire: NonNullable<WireAcquire['permit']>): NonNullable<AcquireRequest['permit']> {
  const size = readPermitSize(wire);
  if ('failure' in size) throw new InvalidFieldError('permit.of', String(wire.of), 'nothing if weight is set');
  const slots = wire.slots?.indexes ?? (wire.slot === undefined ? [] : [wire.slot]);
  return { ...size, slots, isResizable: wire.resizable === true };
}

function isShared(mode: LockMode): boolean {
  if (mode > LockMode.LOCK_MODE_SHARED || mode < 0) {
    throw new InvalidFieldError('mode', String(mode), 'LOCK_MODE_EXCLUSIVE or LOCK_MODE_SHARED');
  }
  return mode === LockMode.LOCK_MODE_SHARED;
}

/** Converts what a reconnecting client says about one request: it is held, still waiting (`open`), or given up. */
function resumeEntry(wire: WireResumeEntry, caller: Caller): ResumeEntry {
  const requestId = safeNumber(wire.requestId, 'request_id');
  if (wire.acquire === undefined) throw new InvalidFieldError('acquire', 'nothing', 'the request as it was made');
  const request = acquireRequest(wire.acquire, caller);
  switch (wire.claim) {
    case WireClaim.CLAIM_HELD:
      return {
        stage: 'held',
        requestId,
        request,
        leaseId: leaseId(wire.leaseId, 'lease_id'),
        token: commonToken(wire.tokens, request.names.length),
        heldMs: Math.max(0, Number(wire.heldMs ?? 0n)),
      };
    case WireClaim.CLAIM_OPEN:
      return { stage: 'open', requestId, request: { ...request, waitedMs: Math.max(0, Number(wire.waitedMs ?? 0n)) } };
    case WireClaim.CLAIM_GIVEN_UP:
      return {
        stage: 'given_up',
        requestId,
        request,
        ...(wire.lost && { isLost: true }),
        ...(wire.heldMs !== undefined && { heldMs: Math.max(0, Number(wire.heldMs)) }),
      };
    default:
      throw new InvalidFieldError('claim', String(wire.claim), 'CLAIM_HELD, CLAIM_OPEN or CLAIM_GIVEN_UP');
  }
}

function secretOf(secret: Uint8Array, field: string): Uint8Array {
  if (secret.length !== SECRET_BYTES) {
    throw new InvalidFieldError(field, `${secret.length} bytes`, `exactly ${SECRET_BYTES} bytes`);
  }
  return secret;
}

function leaseId(text: string, field: string): LeaseId {
  if (!isUuidV7(text)) throw new InvalidFieldError(field, printable(text), 'a UUIDv7 in canonical text form');
  return text as LeaseId;
}

/** Returns a lease's single fencing token, which the protocol repeats for each resource. */
function commonToken(tokens: readonly bigint[], resources: number): bigint {
  const [token] = tokens;
  if (token === undefined || tokens.length !== resources || tokens.some((other) => other !== token)) {
    throw new InvalidFieldError('tokens', `${tokens.length} tokens`, 'the token of the lease, once for each resource');
  }
  return token;
}

function safeNumber(value: bigint, field: string): number {
  if (value > MAX_SAFE) throw new InvalidFieldError(field, String(value), `at most ${MAX_SAFE}`);
  return Number(value);
}

function unknownFrame(): Failure {
  return {
    reason: 'UNKNOWN_FRAME',
    message: 'unknown frame kind: this server supports protocol version 1',
    field: 'frame.kind',
    value: 'unknown',
    limit: 'the kinds of ClientFrame in protocol version 1',
  };
}
