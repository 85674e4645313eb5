// The declared schedules of jobs, which are kept beside the records of their ticks. docs/internals/jobs.md has the
// format of the keys.

export const JOB_KEY_PREFIX = 'holdfast-job/';
/** The keys of ticks count down from this time, so that a listing begins with a job's newest tick. */
export const LAST_TICK_MS = 9_999_999_999_999;
const TICK_KEY = /^(holdfast-job\/[^@]+@)(\d{13})$/;
/** The fingerprint in the record of an extra run, which is no tick of a schedule. Other runs have none. */
export const EXTRA_RUN = 'extra run';

export const MAX_JOBS = 5_000;
/** Does not apply without authentication, where all callers have the empty identity. */
export const MAX_JOBS_PER_IDENTITY = 2_000;

/** A cron expression with its zone, or an interval, or neither for a retired job. Unused fields are empty or 0. */
export interface JobSchedule {
  readonly cron: string;
  readonly timeZone: string;
  readonly everyMs: number;
}

/** A job and its schedule. */
export interface JobDeclaration extends JobSchedule {
  readonly namespace: string;
  /** What the keys of all the job's records begin with. */
  readonly key: string;
  /** The start date, or the time of the retirement. Only later ticks are expected. */
  readonly sinceMs: number;
  /** The caller that created the entry, towards whose limit it counts. */
  readonly identity: string;
}

/** A stored declaration. Times are Unix milliseconds on the store's clock. */
export interface JobEntry extends JobDeclaration {
  /** When the schedule last changed. */
  readonly firstDeclaredAtMs: number;
}

/** Whether an entry only marks its job as retired. Such entries have limits of their own. */
export function isRetirement({ cron, everyMs }: JobSchedule): boolean {
  return cron === '' && everyMs === 0;
}

/** Keeps a job's zone in its retirement. 0.17.0 takes an empty expression with a valid zone for a tick every minute. */
export function retiredZone(schedule: JobSchedule | undefined): string {
  return zoneOf(schedule) && `-${zoneOf(schedule)}`;
}

/** Returns the zone in which a job's ticks are shown, also after its retirement. */
export function zoneOf(schedule: JobSchedule | undefined): string {
  return schedule?.timeZone.replace(/^-/, '') ?? '';
}

export function jobKey(name: string): string {
  return `${JOB_KEY_PREFIX}${name.replace(/[%@]/g, encodeURIComponent)}@`;
}

export function jobName(key: string): string {
  return key.slice(JOB_KEY_PREFIX.length, -1).replace(/%25|%40/g, decodeURIComponent);
}

export function tickKey(job: string, atMs: number): string {
  return job + String(LAST_TICK_MS - atMs).padStart(13, '0');
}

/** Returns the job's key and the tick's time, or `undefined` for a key that no job has written. */
export function parseTickKey(key: string): { readonly job: string; readonly atMs: number } | undefined {
  const [, job, inverted] = TICK_KEY.exec(key) ?? [];
  return job === undefined ? undefined : { job, atMs: LAST_TICK_MS - Number(inverted) };
}

/** Returns the key after which a listing continues with the next job. A tilde sorts after the digits of every tick. */
export function pastJob(key: string): string {
  return key.replace(/^(holdfast-job\/[^@]+@)(\d{13})?$/, '$1~');
}
