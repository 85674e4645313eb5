import type { Clock } from '../core/ports/index.js';
import { IntentsUnavailableError } from '../idempotency/intent-store.js';
import type { Reading } from '../telemetry/metric-table.js';
import type { JobCatalog, JobReport } from './job-catalog.js';
import { jobName } from './job-entry.js';

const STATES = ['overdue', 'hung', 'early'] as const;
const MAX_SERIES = 100;
const RESCAN_MS = 120_000;

/** Provides the metric of declared jobs that are in trouble. Each state also has a series that counts unnamed jobs. */
export class JobGauge {
  /** Empty until a scan has finished, and after one has failed. */
  #readings: readonly Reading[] = [];
  /** `Infinity` while a scan is running. */
  #scanAtMs = 0;

  constructor(
    private readonly catalog: Pick<JobCatalog, 'declared'>,
    private readonly showsNames: boolean,
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly reportDefect: (error: unknown) => void,
  ) {}

  /** Returns the result of the last scan, and starts one for a later scrape. */
  readings(): readonly Reading[] {
    if (this.clock.nowMs() >= this.#scanAtMs) void this.#scan();
    return this.#readings;
  }

  async #scan(): Promise<void> {
    this.#scanAtMs = Number.POSITIVE_INFINITY;
    try {
      const jobs: Pick<JobReport, 'key' | 'namespace' | 'state'>[] = [];
      for await (const { key, namespace, state } of this.catalog.declared()) jobs.push({ key, namespace, state });
      const unnamed = STATES.flatMap((state) => jobs.filter((job) => job.state === state));
      const named = unnamed.splice(0, this.showsNames ? MAX_SERIES - STATES.length : 0);
      this.#readings = [
        ...named.map(({ key, namespace, state }) => reading(state, namespace, jobName(key), 1)),
        ...STATES.map((state) => reading(state, '', '', unnamed.filter((job) => job.state === state).length)),
      ];
    } catch (error) {
      this.#readings = [];
      if (!(error instanceof IntentsUnavailableError)) this.reportDefect(error);
    }
    this.#scanAtMs = this.clock.nowMs() + RESCAN_MS;
  }
}

function reading(state: string, namespace: string, name: string, value: number): Reading {
  return { metric: 'holdfast_jobs_in_trouble', labels: { state, job_namespace: namespace, job_name: name }, value };
}
