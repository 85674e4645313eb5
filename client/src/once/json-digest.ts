import { createHash, type Hash, hash } from 'node:crypto';
import { bytesOf, type JsonNode } from './json-snapshot.js';

const CHUNK_BYTES = 16_384;

/** Hashes the JSON text of a node. `pending` collects the text up to the next buffer. */
export function digest(root: JsonNode): string {
  if (typeof root === 'string') return hash('sha256', root, 'base64url');
  const sha = createHash('sha256');
  let pending = '';
  const write = (node: JsonNode): void => {
    if (typeof node === 'string') pending += node;
    else if (Buffer.isBuffer(node)) {
      hashDecimals(sha.update(`${pending}[`), node);
      pending = ']';
    } else writeMembers(node);
  };
  const writeMembers = (node: JsonNode[] | Map<string, JsonNode>): void => {
    const [open, close] = Array.isArray(node) ? '[]' : '{}';
    let separator = '';
    pending += open;
    for (const [name, member] of node.entries()) {
      pending += typeof name === 'string' ? `${separator}${JSON.stringify(name)}:` : separator;
      write(member);
      separator = ',';
    }
    pending += close;
  };
  write(root);
  return sha.update(pending).digest('base64url');
}

/** The text of each byte, such as `,255`. It fits into 32 bits, so that one write stores it. */
const DECIMALS = Array.from({ length: 256 }, (_, byte) => `,${byte}`);
const DECIMAL_WORDS = Int32Array.from(DECIMALS, (text) => Buffer.from(text.padEnd(4)).readInt32LE());
const DECIMAL_LENGTHS = Uint8Array.from(DECIMALS, (text) => text.length);

/** Hashes bytes as the comma-separated numbers of a JSON array, without building an array or a string. */
function hashDecimals(sha: Hash, bytes: Buffer): void {
  const chunk = new DataView(new ArrayBuffer(4 * Math.min(bytes.length, CHUNK_BYTES)));
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    const end = Math.min(start + CHUNK_BYTES, bytes.length);
    let length = 0;
    for (let index = start; index < end; index += 1) {
      const byte = bytes[index] as number;
      chunk.setInt32(length, DECIMAL_WORDS[byte] as number, true);
      length += DECIMAL_LENGTHS[byte] as number;
    }
    // The first number has no comma before it.
    sha.update(bytesOf(chunk).subarray(start === 0 ? 1 : 0, length));
  }
}
