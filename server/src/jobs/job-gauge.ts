import type { Clock } from '../core/ports/index.js';
import type { IntentId } from '../idempotency/intent.js';
import { IntentsUnavailableError } from '../idempotency/intent-store.js';
import { jobName, MAX_JOBS, parseTickKey } from '../idempotency/job-entry.js';
import type { Reading } from '../telemetry/metric-table.js';
import type { JobCatalog, JobReport } from './job-catalog.js';
import { JOB_PROBLEMS, type JobProblem } from './job-state.js';

const MAX_SERIES = 100;
const RESCAN_MS = 120_000;
/** A job that fails after a success twice within this time counts as failed, whatever its latest run did. */
const RELAPSE_MS = 3_600_000;

/** Provides the metric of jobs that are in trouble. Each state also has a series that counts unnamed jobs. */
export class JobGauge {
  /** Empty until a scan has finished, and after one has failed. */
  #readings: readonly Reading[] = [];
  /** `Infinity` while a scan is running. */
  #scanAtMs = 0;
  /** For each job, its latest tick that failed here after a success, and when this server saw the last two of those. */
  readonly #relapses = new Map<string, { readonly tickMs: number; readonly seenMs: readonly number[] }>();

  constructor(
    private readonly catalog: Pick<JobCatalog, 'followsSuccess' | 'scan'>,
    private readonly showsNames: boolean,
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly reportDefect: (error: unknown) => void,
  ) {}

  /** Returns the result of the last scan, and starts one for a later scrape. */
  readings(): readonly Reading[] {
    if (this.clock.nowMs() >= this.#scanAtMs) void this.#scan();
    return this.#readings;
  }

  /** Takes note of a tick that has failed or was interrupted. Scans would miss most failures of a frequent job. */
  async recordFailure({ key, namespace }: IntentId): Promise<void> {
    const tick = parseTickKey(key);
    const id = { namespace, key: tick?.job ?? '' };
    if (!(tick && (await this.catalog.followsSuccess(id, tick.atMs).catch((error) => this.#report(error))))) return;
    const known = this.#relapses.get(nameOf(id));
    if (known?.tickMs === tick.atMs) return;
    this.#relapses.delete(nameOf(id));
    this.#relapses.set(nameOf(id), {
      tickMs: tick.atMs,
      seenMs: [this.clock.nowMs(), ...(known?.seenMs ?? []).slice(0, 1)],
    });
    if (this.#relapses.size > MAX_JOBS) this.#relapses.delete(this.#relapses.keys().next().value ?? '');
  }

  async #scan(): Promise<void> {
    this.#scanAtMs = Number.POSITIVE_INFINITY;
    try {
      const named: Reading[] = [];
      const unnamed = new Map(JOB_PROBLEMS.map((problem) => [problem, 0]));
      for await (const job of this.catalog.scan()) {
        for (const problem of this.#problemsOf(job)) {
          if (this.showsNames && named.length < MAX_SERIES - unnamed.size)
            named.push(reading(problem, job.namespace, jobName(job.key), 1));
          else unnamed.set(problem, (unnamed.get(problem) ?? 0) + 1);
        }
      }
      this.#readings = [...named, ...[...unnamed].map(([problem, count]) => reading(problem, '', '', count))];
    } catch (error) {
      this.#readings = [];
      this.#report(error);
    }
    this.#scanAtMs = this.clock.nowMs() + RESCAN_MS;
  }

  #problemsOf(job: JobReport): ReadonlySet<JobProblem> {
    // Without a schedule, the caller picks the time of a tick, so an early one may be intended.
    const problems = new Set(job.problems.filter((problem) => problem !== 'early' || job.ticks !== undefined));
    const [, earlierMs = -Infinity] = this.#relapses.get(nameOf(job))?.seenMs ?? [];
    return job.state !== 'retired' && this.clock.nowMs() - earlierMs < RELAPSE_MS ? problems.add('failed') : problems;
  }

  #report(error: unknown): void {
    if (!(error instanceof IntentsUnavailableError)) this.reportDefect(error);
  }
}

function nameOf({ key, namespace }: IntentId): string {
  return `${namespace}\u0000${key}`;
}

function reading(state: string, namespace: string, name: string, value: number): Reading {
  return { metric: 'holdfast_jobs_in_trouble', labels: { state, job_namespace: namespace, job_name: name }, value };
}
