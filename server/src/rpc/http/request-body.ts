import { isUtf8 } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { contentTypeStreamRegExp, contentTypeUnaryRegExp } from '@connectrpc/connect/protocol-connect';
import { printable } from '../../core/failure.js';
import type { Clock } from '../../core/ports/index.js';
import { decodeStrictly, undecodable } from '../strict-reader.js';
import type { HttpRefusal } from './connect-errors.js';
import type { MethodCodec } from './method-codec.js';

export interface BodyLimits {
  readonly maxBytes: number;
  readonly withinMs: number;
  readonly clock: Pick<Clock, 'after'>;
}

/** The flags and length that precede each message of a streaming call. */
const ENVELOPE_BYTES = 5;
const COMPRESSED_FLAG = 1;

/**
 * Reads, decompresses and checks the body of a call. The content types that are accepted need a CORS preflight, which
 * this server never allows, so no page of another origin can send them.
 */
export async function readCallBody(
  request: IncomingMessage,
  { definition, method }: MethodCodec,
  limits: BodyLimits,
): Promise<Buffer | HttpRefusal> {
  const type = request.headers['content-type'] ?? '';
  if (!(definition.responseStream ? contentTypeStreamRegExp : contentTypeUnaryRegExp).test(type)) {
    const limit = definition.responseStream ? 'application/connect+json' : 'application/json';
    const message = `unsupported content type ${printable(type)}: send the header Content-Type: ${limit}`;
    return { status: 415, reason: 'MESSAGE_UNDECODABLE', message, field: 'content-type', limit };
  }
  const field = definition.responseStream ? 'connect-content-encoding' : 'content-encoding';
  const encoding = String(request.headers[field] || 'identity').toLowerCase();
  if (encoding !== 'identity' && encoding !== 'gzip') {
    const message = `unsupported compression ${printable(encoding)}: use gzip or none`;
    return { reason: 'UNKNOWN_FRAME', message, field, limit: 'gzip' };
  }
  const sent = receivedBody(request, limits.maxBytes) ?? (await readBody(request, limits));
  const decompress = definition.responseStream ? gunzipEnvelope : gunzip;
  const body = encoding === 'gzip' && Buffer.isBuffer(sent) ? decompress(sent, limits.maxBytes) : sent;
  if (!Buffer.isBuffer(body)) return body;
  // Decoding would replace invalid UTF-8 in JSON, merging different names, and report bad protobuf as a server fault.
  const message = definition.responseStream ? body.subarray(ENVELOPE_BYTES) : body;
  if (!/json/i.test(type)) {
    return decodeStrictly(message, definition.requestDeserialize) === undefined ? undecodable(method.name) : body;
  }
  return isUtf8(message) ? body : { reason: 'MESSAGE_UNDECODABLE', message: 'malformed request: send JSON in UTF-8' };
}

/** Returns the body if all of it arrived with the headers, as it usually does. It then needs no timer or listeners. */
function receivedBody(request: IncomingMessage, maxBytes: number): Buffer | undefined {
  const size = request.readableLength;
  if (size === 0 || size > maxBytes || size !== Number(request.headers['content-length'])) return undefined;
  // Without a size, Node.js returns only the first of the buffered chunks.
  const body = request.read(size) as Buffer;
  request.resume();
  return body;
}

function readBody(request: IncomingMessage, { clock, maxBytes, withinMs }: BodyLimits): Promise<Buffer | HttpRefusal> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let size = 0;
    const settle = (result: Buffer | HttpRefusal): void => {
      timer.cancel();
      request.off('data', onData);
      resolve(result);
    };
    const onData = (chunk: Buffer): void => {
      size += chunk.length;
      if (size > maxBytes) settle(tooLarge(maxBytes));
      else chunks.push(chunk);
    };
    const timer = clock.after(withinMs, () => settle(tooSlow(withinMs)));
    if (Number(request.headers['content-length']) > maxBytes) settle(tooLarge(maxBytes));
    else request.on('data', onData).once('end', () => settle(Buffer.concat(chunks)));
  });
}

function gunzip(bytes: Buffer, maxBytes: number): Buffer | HttpRefusal {
  try {
    // Connect sends an empty message uncompressed.
    return bytes.length === 0 ? bytes : gunzipSync(bytes, { maxOutputLength: maxBytes });
  } catch (error) {
    if (error instanceof RangeError) return tooLarge(maxBytes);
    return { reason: 'MESSAGE_UNDECODABLE', message: 'malformed request: the body is not valid gzip' };
  }
}

/** Decompresses the one message of a streaming call, if its envelope marks it as compressed. */
function gunzipEnvelope(body: Buffer, maxBytes: number): Buffer | HttpRefusal {
  if (body[0] !== COMPRESSED_FLAG) return body;
  const message = gunzip(body.subarray(ENVELOPE_BYTES), maxBytes);
  if (!Buffer.isBuffer(message)) return message;
  const envelope = Buffer.alloc(ENVELOPE_BYTES);
  envelope.writeUInt32BE(message.length, 1);
  return Buffer.concat([envelope, message]);
}

function tooLarge(maxBytes: number): HttpRefusal {
  const message = `request too large: the body may have at most ${maxBytes} bytes, also after decompression`;
  return { status: 413, reason: 'LIMIT_REACHED', message, field: 'body', limit: `at most ${maxBytes} bytes` };
}

function tooSlow(withinMs: number): HttpRefusal {
  const message = `request too slow: the body must arrive within ${withinMs} ms of the headers`;
  return { status: 408, reason: 'LIMIT_REACHED', message, field: 'body', retryAfterMs: 0 };
}
