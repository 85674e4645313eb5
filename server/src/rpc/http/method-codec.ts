import {
  type DescMethod,
  fromBinary,
  fromJsonString,
  type JsonObject,
  type Message,
  type Registry,
  toBinary,
  toJson,
} from '@bufbuild/protobuf';
import type { MethodDefinition } from '@grpc/grpc-js';
import { decodeStrictly } from '../strict-reader.js';

/** An unknown field is refused, because a misspelt `ttlMs` or `namespace` would silently change the lock. */
export const JSON_OPTIONS = { ignoreUnknownFields: false };

/** Converts the messages of one method between protobuf-es, which reads and writes JSON, and the handlers' types. */
export class MethodCodec {
  constructor(
    readonly method: DescMethod,
    readonly definition: MethodDefinition<unknown, unknown>,
    /** Has the types of the error details, which the answer to a batch can contain. */
    private readonly registry?: Registry,
  ) {}

  /** Throws if the text is not a valid request. */
  requestFromJson(json: string): unknown {
    return this.toRequest(fromJsonString(this.method.input, json, JSON_OPTIONS));
  }

  responseToJson(response: unknown): JsonObject {
    const { method, registry } = this;
    return toJson(method.output, this.fromResponse(response), registry && { registry }) as JsonObject;
  }

  /** The two libraries' types differ, so this method and `fromResponse` convert through the binary format. */
  toRequest(request: Message): unknown {
    return decodeStrictly(toBinary(this.method.input, request), this.definition.requestDeserialize);
  }

  fromResponse(response: unknown): Message {
    return fromBinary(this.method.output, this.definition.responseSerialize(response));
  }
}
