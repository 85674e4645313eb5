import { type DescMethod, fromBinary, type Message, toBinary } from '@bufbuild/protobuf';
import type { MethodDefinition } from '@grpc/grpc-js';
import { decodeStrictly } from '../strict-reader.js';

/** An unknown field is refused, because a misspelt `ttlMs` or `namespace` would silently change the lock. */
export const JSON_OPTIONS = { ignoreUnknownFields: false };

/** Converts the messages of one method between protobuf-es, which reads and writes JSON, and the handlers' types. */
export class MethodCodec {
  constructor(
    readonly method: DescMethod,
    readonly definition: MethodDefinition<unknown, unknown>,
  ) {}

  toRequest(request: Message): unknown {
    return decodeStrictly(toBinary(this.method.input, request), this.definition.requestDeserialize);
  }

  fromResponse(response: unknown): Message {
    return fromBinary(this.method.output, this.definition.responseSerialize(response));
  }
}
