import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { SessionRequest } from '@holdfast/protocol';

/** The writer of the last message, which has grown to the room that messages need. One that failed half-way is not kept. */
let spare: BinaryWriter | undefined;

/** As the generated encoder, without a new writer for each message. */
export function encodeRequest(request: SessionRequest): Buffer {
  const writer = spare ?? new BinaryWriter();
  spare = undefined;
  const bytes = SessionRequest.encode(request, writer).finish();
  spare = writer;
  return Buffer.from(bytes);
}
