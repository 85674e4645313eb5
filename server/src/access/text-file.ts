import { isUtf8 } from 'node:buffer';
import { RuleSyntaxError } from '../core/name-range.js';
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

/** A parsed file of tokens or permissions. */
export interface ParsedLines<Line> {
  readonly valid: readonly Line[];
  /** The text of each invalid line, without its comment. */
  readonly invalid: readonly string[];
  /** Describes the first invalid line. */
  readonly problem: string | undefined;
  /** False if no line is valid, or the file may be cut off: it ends in an invalid line without a line end. */
  readonly seemsComplete: boolean;
}

/** Parses each line that is not blank; `#` begins a comment. `parse` throws a `RuleSyntaxError` for an invalid line. */
export function parseLines<Line>(path: string, content: Buffer, parse: (text: string) => Line): ParsedLines<Line> {
  const lines = decodeTextFile(path, content).split(/\r*\n|\r/);
  const [valid, invalid]: [Line[], string[]] = [[], []];
  let problem: string | undefined;
  let isCutOff = false;
  for (const [index, line] of lines.entries()) {
    const text = line.replace(/(^|\s)#.*$/s, '').trim();
    try {
      if (text !== '') valid.push(parse(text));
    } catch (error) {
      if (!(error instanceof RuleSyntaxError)) throw error;
      invalid.push(text);
      problem ??= `line ${index + 1} of ${path} ${error.message}`;
      isCutOff = index === lines.length - 1;
    }
  }
  return { valid, invalid, problem, seemsComplete: valid.length > 0 && !isCutOff };
}
