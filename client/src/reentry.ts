import { InvalidArgumentError } from './errors.js';
import type { Lease } from './lease.js';
import type { AcquireSpec } from './session/request-state.js';
import { invalid } from './validation.js';

/**
 * Finds the enclosing lease that a reentrant request joins. Returns `undefined` if the request needs a lease of its
 * own. `enclosing` lists the requesting client's leases, innermost first.
 *
 * @throws InvalidArgumentError if the enclosing leases overlap the request and none covers it.
 */
export function leaseToJoin(spec: AcquireSpec, enclosing: readonly Lease[]): Lease | undefined {
  const { holdLeastMs, isShared, names, permitsOf } = spec;
  if (permitsOf !== undefined) return undefined;
  if (holdLeastMs) throw invalid('holdLeastMs', holdLeastMs, 'omitted with reentrant: a joined lease keeps its terms');
  const overlapping = enclosing.filter(
    (lease) => lease.slot === undefined && lease.remainingMs() > 0 && names.some((name) => lease.covers(name)),
  );
  if (overlapping.length === 0) return undefined;
  const covering = overlapping.filter((lease) => names.every((name) => lease.covers(name)));
  const joinable = covering.find(({ mode }) => isShared || mode === 'exclusive');
  if (joinable !== undefined) return joinable;
  const why =
    covering.length > 0
      ? 'is held in shared mode and cannot be upgraded; take it exclusively in the outer call'
      : 'is only partly covered by an enclosing lease; take all these names in the outer call';
  throw new InvalidArgumentError(`reentry refused: ${JSON.stringify(spec.name)} ${why}`, {
    reason: 'FIELD_INVALID',
    field: 'reentrant',
    resource: spec.name,
  });
}
