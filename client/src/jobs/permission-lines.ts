import { AccessDeniedError } from '../errors.js';
import { leaseName } from '../once/once.js';
import type { JobHost } from './host.js';
import type { JobOptions } from './schedule-options.js';
import { tickKey } from './tick-key.js';

/** Adds all the rules that a job needs to a denial, which names only the first lock. Passes other errors on. @internal */
export function withPermissionLines(error: unknown, host: JobHost, name: string, { catchUp }: JobOptions): unknown {
  if (!(error instanceof AccessDeniedError && error.reason === 'NOT_PERMITTED')) return error;
  const names = [encode(name), `${encode(name)}/tick/*`];
  if (catchUp !== undefined) names.push(encode(leaseName(tickKey(name, 0))).replace(/\d+$/, '*'));
  const lines = names.map((each) => `\n<identity> acquire ${encode(host.namespace).replaceAll('/', '%2F')}/${each}`);
  const message = `${error.message}\nThe job needs these lines in the server's permissions file:${lines.join('')}`;
  return new AccessDeniedError(message, error);
}

/** Escapes the characters that have a meaning in a permissions file. */
function encode(text: string): string {
  return text.replace(/[\s#*%]/g, (character) => (character === '*' ? '%2A' : encodeURIComponent(character)));
}
