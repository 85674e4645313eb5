import { hash, randomBytes } from 'node:crypto';
import { RuleSyntaxError } from '../core/name-range.js';
import { type ParsedLines, parseLines } from './text-file.js';
import { InvalidFileError } from './watched-files.js';

/** Lets secret scanners recognise a leaked token. */
const PREFIX = 'hf_';
const TOKEN_BYTES = 32;
const NAME = /^[A-Za-z0-9][\w.@:/|+~-]{0,127}$/;
export const NAME_FORM = '1 to 128 of A-Z, a-z, 0-9 and _.@:/|+~-, the first a letter or digit';

/**
 * The parsed `--tokens` file: maps the hashes of access tokens to the identities that they authenticate. An identity
 * may have several tokens, for rotation without downtime.
 */
export type TokenNames = ReadonlyMap<string, string>;

/** A new token and its line for the token file. */
export interface NewToken {
  readonly token: string;
  readonly line: string;
}

export function isTokenName(text: string): boolean {
  return NAME.test(text);
}

/** Generates a token for an identity, without storing it. */
export function makeToken(name: string): NewToken {
  const token = PREFIX + randomBytes(TOKEN_BYTES).toString('base64url');
  return { token, line: `${name} sha256:${tokenHash(token)}` };
}

/** Hashes a token. Tokens have 256 random bits, so no salt or key stretching is needed. */
export function tokenHash(token: string): string {
  return hash('sha256', token, 'hex');
}

/** Parses lines like `invoicer sha256:9f86…`; `#` begins a comment. Errors never quote the content. */
export function readTokens(path: string, content: Buffer): TokenNames {
  const { valid, problem } = parseTokens(path, content);
  if (problem !== undefined) throw new InvalidFileError(problem);
  return new Map(valid);
}

/** Returns the previous tokens whose hashes an invalid file still contains, outside its comments. */
export function narrowTokens(previous: TokenNames, content: Buffer): TokenNames {
  const { valid, invalid, seemsComplete } = parseTokens('', content);
  if (!seemsComplete) return previous;
  const present = new Set(valid.map(([digits]) => digits));
  // The lookahead finds a hash that is joined to other digits, as it is after `sha256` without the colon.
  for (const [, digits = ''] of invalid.join().matchAll(/(?=([0-9a-f]{64}))/gi)) present.add(digits.toLowerCase());
  return new Map([...previous].filter(([digits]) => present.has(digits)));
}

function parseTokens(path: string, content: Buffer): ParsedLines<readonly [digits: string, name: string]> {
  const names = new Map<string, string>();
  const refuse = (problem: string): never => {
    throw new RuleSyntaxError(problem);
  };
  return parseLines(path, content, (text) => {
    const [, name = '', digits = ''] = /^(\S+)\s+sha256:([0-9a-f]{64})$/i.exec(text) ?? refuse(wrongForm(text));
    if (!isTokenName(name)) refuse(`begins with a name that is not ${NAME_FORM}`);
    if (names.getOrInsert(digits.toLowerCase(), name) !== name)
      refuse('has the token of another name: each needs its own');
    return [digits.toLowerCase(), name];
  });
}

function wrongForm(text: string): string {
  const form = 'write NAME sha256:HASH, as holdfast-server token NAME prints it';
  return text.includes(PREFIX) ? `has a token where its hash belongs; ${form}` : `is not a name and a hash; ${form}`;
}
