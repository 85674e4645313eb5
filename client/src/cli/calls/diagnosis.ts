import { type DiagnoseResponse, Symptom_Severity, type Symptom as WireSymptom } from '@holdfast/protocol';
import type { Destination } from '../../transport/admin-client.js';
import { queryServer } from './query-server.js';

/** A finding of `holdfast doctor`. */
export interface Symptom {
  /** `error`: something is broken; `warning`: it may break soon; `note`: a suggestion. */
  readonly severity: 'error' | 'warning' | 'note';
  readonly subject: string;
  /** The namespace of the subject `job NAME`. */
  readonly namespace?: string;
  /** A stable name for the kind of problem, such as `past_outage`. Only some findings have one. */
  readonly cause?: string;
  readonly finding: string;
  readonly remedy: string;
  /** Set if a server grants no leases because of the problem. */
  readonly preventsGrants?: true;
  /** The affected servers; missing if it affects all. */
  readonly servers?: readonly string[];
}

const SEVERITIES: ReadonlyMap<Symptom_Severity, Symptom['severity']> = new Map([
  [Symptom_Severity.SEVERITY_ERROR, 'error'],
  [Symptom_Severity.SEVERITY_WARNING, 'warning'],
]);

/**
 * Runs a server's diagnostics. `deadline` limits connecting, in wall-clock milliseconds.
 *
 * @throws HoldfastError; an `UnavailableError` on timeout.
 */
export async function diagnose(server: Destination, deadline: number): Promise<readonly Symptom[]> {
  const { symptoms } = await queryServer<DiagnoseResponse>(server, deadline, (service, metadata, options, done) =>
    service.diagnose({ allowPartial: true }, metadata, options, done),
  );
  return symptoms.map(symptom);
}

function symptom({ severity, servers, preventsGrants, cause, namespace, ...rest }: WireSymptom): Symptom {
  return {
    severity: SEVERITIES.get(severity) ?? 'note',
    ...rest,
    ...(namespace && { namespace }),
    ...(cause && { cause }),
    ...(preventsGrants && { preventsGrants: true }),
    ...(servers.length > 0 && { servers }),
  };
}
