import { AccessDeniedError, HoldfastError, UnavailableError } from '../../errors.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { diagnose, type Symptom } from '../calls/diagnosis.js';
import { firstServer } from '../first-server.js';
import { escaped } from '../output/escape.js';
import { surveyService } from './service-survey.js';

const WORST_FIRST: readonly Symptom['severity'][] = ['error', 'warning', 'note'];
const MARGIN = ' '.repeat(9);

/**
 * Runs `holdfast doctor`: prints the problems that the servers and this command find, as text or a JSON array. Then
 * rejects if the caller may not check the servers, if one cannot grant leases, or if they seem to use different stores.
 */
export async function doctorCommand(options: ServerOptions, { json, output }: Io): Promise<void> {
  const clock = new SystemClock();
  const reported = await firstServer(options, (server) => diagnose(server, clock.wallMs() + options.connectTimeoutMs));
  // `split` reports servers that seem to use different stores, which none of them can see.
  const { split, isCertain, silent } = await surveyService(options);
  // Servers that cannot reach their store do not hear each other, so the outage explains a suspected split.
  const outages = isCertain ? [] : reported.filter(({ preventsGrants }) => preventsGrants);
  const symptoms = [...new Set([...outages, ...(split ? [split] : []), ...silent, ...reported])].sort(
    (one, other) => WORST_FIRST.indexOf(one.severity) - WORST_FIRST.indexOf(other.severity),
  );
  output.write(json ? `${JSON.stringify(symptoms, null, 2)}\n` : `${symptomLines(symptoms).join('\n')}\n`);
  const denial = symptoms.find(({ cause }) => cause === 'not_permitted');
  if (denial !== undefined) throw new AccessDeniedError(denial.remedy);
  if (symptoms.some(({ preventsGrants }) => preventsGrants))
    throw new UnavailableError('store unavailable: a server cannot grant leases');
  if (split !== undefined)
    throw new HoldfastError('REFUSED', 'not one service: the servers do not list each other', false);
}

export function symptomLines(symptoms: readonly Symptom[]): readonly string[] {
  if (symptoms.length === 0) return ['nothing is wrong with the servers, their store and their settings'];
  // Findings that differ only in their subject, such as a node, are printed once.
  const merged = new Map<string, { readonly symptom: Symptom; readonly subjects: readonly string[] }>();
  for (const symptom of symptoms) {
    const key = JSON.stringify({ ...symptom, subject: '' });
    merged.set(key, { symptom, subjects: [...(merged.get(key)?.subjects ?? []), symptom.subject] });
  }
  return [...merged.values()].map(({ symptom: { severity, finding, remedy, servers }, subjects }) => {
    const where = servers === undefined ? '' : ` (on ${servers.map(escaped).join(', ')})`;
    const what = `${subjects.map(escaped).join(', ')}: ${escaped(finding)}${where}`;
    return `${severity.padEnd(MARGIN.length)}${what}\n${MARGIN}→ ${escaped(remedy)}`;
  });
}
