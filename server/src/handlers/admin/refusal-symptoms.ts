// Turns the requests that this server recently refused or delayed into findings (symptoms) for `holdfast doctor`.
import { printable } from '../../core/failure.js';
import type { ServerCoreApi } from '../../core/session-api.js';
import type { Symptom } from '../../core/symptom.js';

const MAX_SYMPTOMS = 5;
/** Invalid requests are reported from this count on. Fewer are probably a person's typing mistakes. */
const REPEATED = 3;

/** Reports a full session table, and the limits that have recently refused requests at this server. */
export function limitSymptoms(core: Pick<ServerCoreApi, 'recent' | 'settings' | 'sizes'>): readonly Symptom[] {
  const { sessionsAttached, sessionsDetached } = core.sizes();
  const { maxSessions } = core.settings;
  const full: Symptom = {
    severity: 'error',
    subject: '--max-sessions',
    finding: `all ${maxSessions} sessions are in use, so new clients are refused`,
    remedy: 'find who opens so many with holdfast sessions, or raise the limit',
  };
  const refusals = core.recent.refusals().slice(-MAX_SYMPTOMS);
  return [
    ...(sessionsAttached + sessionsDetached >= maxSessions ? [full] : []),
    ...refusals.map(
      ({ agoMs, count, latest }): Symptom => ({
        severity: 'warning',
        subject: 'limit',
        finding: `refused ${count === 1 ? 'a request' : `${count} requests`}, the last ${Math.round(agoMs / 1_000)} s ago: ${latest.message}`,
        remedy: 'find the clients with holdfast top and holdfast sessions, or raise the limit',
      }),
    ),
  ];
}

/** Reports the queues of new work that were recently slow or full, and the clients that filled them. */
export function overloadSymptoms(core: Pick<ServerCoreApi, 'admission'>): readonly Symptom[] {
  return core.admission.overloads().map(({ agoMs, busiest, calls, delayMs, queue }) => ({
    severity: 'warning',
    subject: 'overload',
    finding:
      `the ${queue} queue had ${calls} calls, which waited for up to ${(delayMs / 1_000).toFixed(1)} s, ` +
      `${Math.round(agoMs / 1_000)} s ago; the busiest clients: ` +
      busiest.map(([name, count]) => `${printable(name)} (${count})`).join(', '),
    remedy: 'slow those clients down, or give the server and its store more CPU',
  }));
}

/** Reports the clients whose requests this server keeps refusing as invalid. Such a client never gets its work done. */
export function invalidRequestSymptoms(core: Pick<ServerCoreApi, 'recent'>): readonly Symptom[] {
  const repeated = core.recent.invalidRequests().filter(({ count }) => count >= REPEATED);
  return repeated.slice(-MAX_SYMPTOMS).map(({ agoMs, count, latest: { clientName, failure } }) => ({
    severity: 'warning',
    subject: `client ${printable(clientName)}`,
    finding: `sent ${count} invalid requests, the last ${Math.round(agoMs / 1_000)} s ago: ${failure.message}`,
    remedy: 'correct the client, or the setting that the message names',
  }));
}
