import type { ServerResponse } from 'node:http';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { ConnectError } from '@connectrpc/connect';
import type { Failure } from '../../core/failure.js';
import type { StreamingHandler, UnaryHandler } from '../../handlers/handler.js';
import { INTERNAL_ERROR, withoutMiddle } from '../failure-status.js';
import { readDescriptorSet } from '../package-files.js';
import { decodeStrictly } from '../strict-reader.js';
import type { UnaryService } from '../unary-services.js';
import { refuse } from './connect-errors.js';
import { type CallParts, type HttpCall, HttpCallContext } from './http-call.js';
import { MethodCodec } from './method-codec.js';
import { streamRoute } from './stream-route.js';

/** One method of the Connect protocol. */
export interface ConnectRoute {
  readonly codec: MethodCodec;
  /** Runs the method's handler and sends the response. */
  readonly serve: (call: HttpCall) => Promise<void>;
}

/** Returns the routes of all methods by URL path. */
export async function connectRoutes(
  services: readonly UnaryService[],
  parts: CallParts,
): Promise<ReadonlyMap<string, ConnectRoute>> {
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, await readDescriptorSet()));
  const routes = new Map<string, ConnectRoute>();
  for (const service of services) {
    for (const [key, definition] of Object.entries(service.definition)) {
      const [, serviceName = '', methodName] = definition.path.split('/');
      const method = registry.getService(serviceName)?.methods.find(({ name }) => name === methodName);
      if (method === undefined) throw new Error(`internal error: ${definition.path} has no descriptor`);
      const codec = new MethodCodec(method, definition, registry);
      const serve = definition.responseStream
        ? streamRoute(codec, service.handlers[key] as StreamingHandler<unknown, unknown>, parts)
        : unaryRoute(codec, service.handlers[key] as UnaryHandler<unknown, unknown>, parts);
      routes.set(definition.path, { codec, serve });
    }
  }
  return routes;
}

/** Drops a byte order mark. */
const utf8 = new TextDecoder();

/**
 * Serves a unary method, whose request and response are each one whole body. connect-es is not used for this, because
 * its web headers, abort signals and iterators cost more than the rest of the call.
 */
function unaryRoute(
  codec: MethodCodec,
  handler: UnaryHandler<unknown, unknown>,
  parts: CallParts,
): (call: HttpCall) => Promise<void> {
  return async (call) => {
    const { body, response } = call;
    const isJson = /json/i.test(response.req.headers['content-type'] ?? '');
    let request: unknown;
    try {
      request = isJson
        ? codec.requestFromJson(utf8.decode(body))
        : decodeStrictly(body, codec.definition.requestDeserialize);
    } catch (error) {
      // Without a reason, clients would take the answer for a proxy's, and repeat the call.
      refuse(response, { reason: 'MESSAGE_UNDECODABLE', message: withoutMiddle(ConnectError.from(error).rawMessage) });
      return;
    }
    // A withdrawn credential ends the call while its handler is still running.
    const fail = (failure: Failure): void => void (response.headersSent || refuse(response, failure));
    try {
      const answer = await handler(request, new HttpCallContext(call, parts, fail));
      if ('failure' in answer) fail(answer.failure);
      else if (response.headersSent) return;
      else if (isJson) send(response, 'application/json', jsonOf(codec, answer.response, response));
      else send(response, 'application/proto', codec.definition.responseSerialize(answer.response));
    } catch (error) {
      parts.reportInternalError(codec.method.name, error);
      fail(INTERNAL_ERROR);
    }
  };
}

/**
 * Copies the request's `Holdfast-Nonce` into the JSON, so that the client can recognise a replayed response. The nonce
 * goes into the body because caches and `fetch` adapters may drop response headers.
 */
function jsonOf(codec: MethodCodec, answer: unknown, { req }: ServerResponse): string {
  const fields = codec.responseToJson(answer);
  const nonce = req.headers['holdfast-nonce'];
  return JSON.stringify(nonce === undefined ? fields : { nonce, ...fields });
}

function send(response: ServerResponse, type: string, body: string | Buffer): void {
  response.writeHead(200, { 'content-type': type, 'content-length': Buffer.byteLength(body) }).end(body);
}
