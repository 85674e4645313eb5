import type { Mutant } from '../mutant.js';
import { ADMIN_MUTANTS } from './admin.js';
import { CLIENT_MUTANTS } from './client.js';
import { CORE_MUTANTS } from './core.js';
import { DATABASE_FAULT_MUTANTS } from './database-faults.js';
import { EMBEDDED_MUTANTS } from './embedded.js';
import { FAILING_NODES_MUTANTS } from './failing-nodes.js';
import { GROUP_MUTANTS } from './group.js';
import { HTTP_MUTANTS } from './http.js';
import { IDEMPOTENT_ROUTES_MUTANTS } from './idempotent-routes.js';
import { INTENTS_MUTANTS } from './intents.js';
import { JOBS_MUTANTS } from './jobs.js';
import { LOCK_HANDLES_MUTANTS } from './lock-handles.js';
import { NODE_COPY_MUTANTS } from './node-copy.js';
import { ONCE_MUTANTS } from './once.js';
import { OVERLOAD_MUTANTS } from './overload.js';
import { POSTGRES_MUTANTS } from './postgres.js';
import { REDIS_SCRIPTS_MUTANTS } from './redis-scripts.js';
import { REDLOCK_MUTANTS } from './redlock.js';
import { RPC_AND_CONFIG_MUTANTS } from './rpc-and-config.js';
import { SERVICES_MUTANTS } from './services.js';
import { withSweepMutants } from './sweep.js';
import { SWEEP_TICKS_MUTANTS } from './sweep-ticks.js';
import { TRUST_MUTANTS } from './trust.js';
import { UNDONE_GRANTS_MUTANTS } from './undone-grants.js';

export const MUTANTS: readonly Mutant[] = withSweepMutants([
  ...ADMIN_MUTANTS,
  ...CLIENT_MUTANTS,
  ...CORE_MUTANTS,
  ...TRUST_MUTANTS,
  ...UNDONE_GRANTS_MUTANTS,
  ...EMBEDDED_MUTANTS,
  ...REDLOCK_MUTANTS,
  ...REDIS_SCRIPTS_MUTANTS,
  ...FAILING_NODES_MUTANTS,
  ...GROUP_MUTANTS,
  ...NODE_COPY_MUTANTS,
  ...POSTGRES_MUTANTS,
  ...DATABASE_FAULT_MUTANTS,
  ...ONCE_MUTANTS,
  ...INTENTS_MUTANTS,
  ...RPC_AND_CONFIG_MUTANTS,
  ...HTTP_MUTANTS,
  ...IDEMPOTENT_ROUTES_MUTANTS,
  ...LOCK_HANDLES_MUTANTS,
  ...SERVICES_MUTANTS,
  ...JOBS_MUTANTS,
  ...SWEEP_TICKS_MUTANTS,
  ...OVERLOAD_MUTANTS,
]);

export function findMutant(id: string): Mutant {
  const mutant = MUTANTS.find((each) => each.id === id);
  if (mutant === undefined) throw new RangeError(`unknown mutant: ${id}`);
  return mutant;
}
