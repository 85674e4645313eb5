import { isUtf8 } from 'node:buffer';
import { InvalidFileError } from './watched-files.js';

/**
 * Decodes a file of tokens, permissions or signing keys. Requires UTF-8, because a name in another encoding would
 * silently match nothing.
 */
export function decodeTextFile(path: string, content: Buffer): string {
  // A zero byte is valid UTF-8, but suggests that the file is in UTF-16. The decoder drops a byte order mark.
  if (isUtf8(content) && !content.includes(0)) return new TextDecoder().decode(content);
  throw new InvalidFileError(`${path} is not text in UTF-8: save it in that encoding`);
}
