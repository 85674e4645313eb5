import { InvalidArgumentError } from '../errors.js';

/** The blanks and quotes that environment files leave around a value. */
const STRAY = /^[\s"']+|[\s"']+$/g;

/** Returns the namespace that was probably meant. @internal */
export function withoutStrayCharacters(namespace: string): string {
  return namespace.replace(STRAY, '');
}

/**
 * Refuses blanks or quotes around `HOLDFAST_NAMESPACE`. The client does not remove them, because it would then stop
 * sharing locks with running clients that use the namespace as written. `how` names the caller's other way to set it.
 *
 * @internal
 */
export function refuseStrayCharacters(namespace: string, how: string): void {
  const meant = withoutStrayCharacters(namespace);
  if (meant === namespace) return;
  throw new InvalidArgumentError(
    `invalid HOLDFAST_NAMESPACE: ${JSON.stringify(namespace)} has blanks or quotes around it, so it shares no locks ` +
      `with ${JSON.stringify(meant || 'default')}. To keep this namespace, pass it as ${how}. To change it, stop all ` +
      'its clients first; the new namespace does not see their records',
  );
}
