import { invalid } from '../arguments/validation.js';
import { InvalidArgumentError } from '../errors.js';
import type { Leases } from '../session/leases.js';
import type { AcquireSpec } from '../session/request-state.js';
import { Lease } from './lease.js';

/**
 * Validates the `join` option, with which a nested acquire shares a lease that its caller holds instead of waiting for
 * it. A lease id is refused: only a `Lease` object can be shared, so the request would wait for its own caller.
 */
export function checkJoin(join: unknown): readonly Lease[] {
  const leases: readonly unknown[] = join === undefined ? [] : [join].flat();
  if (leases.every((lease) => lease instanceof Lease)) return leases;
  throw invalid('join', join, 'a Lease or a list of them');
}

/**
 * Finds the lease in the `join` option that a request joins. Returns `undefined` if the request needs a lease of its own.
 *
 * @throws LeaseLostError if that lease was lost. A new lease would hide that the caller's work was unprotected.
 * @throws InvalidArgumentError if the leases overlap the request and none covers it.
 */
export function leaseToJoin(spec: AcquireSpec, join: unknown, session: Leases): Lease | undefined {
  const { holdLeastMs, isShared, names, permitsOf } = spec;
  const named = checkJoin(join);
  for (const lease of named) {
    if (!lease.belongsTo(session)) throw invalid('join', lease.name, 'a lease of this client');
    const loss = names.some((name) => lease.covers(name)) ? lease.loss : undefined;
    if (loss !== undefined) throw loss;
  }
  // Semaphore permits are never joined: neither a request for one (`permitsOf`) nor a lease that has one (`slot`).
  if (permitsOf !== undefined) return undefined;
  if (holdLeastMs) throw invalid('holdLeastMs', holdLeastMs, 'omitted with join: a joined lease keeps its terms');
  const overlapping = named.filter(
    (lease) => lease.slot === undefined && lease.isLive && names.some((name) => lease.covers(name)),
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
    field: 'join',
    resource: spec.name,
  });
}
