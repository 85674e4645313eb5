import { AccessDeniedError } from '../errors.js';

/** Adds the rule that a job needs to a denial, which names only the first lock. Passes other errors on. @internal */
export function withPermissionLine(error: unknown, namespace: string, name: string): unknown {
  if (!(error instanceof AccessDeniedError && error.reason === 'NOT_PERMITTED')) return error;
  const line = `<identity> schedule ${encode(namespace).replaceAll('/', '%2F')}/${encode(name)}`;
  const message = `${error.message}\nThe job needs this line in the server's permissions file:\n${line}`;
  return new AccessDeniedError(message, error);
}

/** Escapes the characters that have a meaning in a permissions file. */
function encode(text: string): string {
  return text.replace(/[\s#*%]/g, (character) => (character === '*' ? '%2A' : encodeURIComponent(character)));
}
