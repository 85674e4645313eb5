import assert from 'node:assert/strict';
import type { SeededRandom } from '#support/seeded-random.js';
import type { Run, Schedule } from './run.js';
import type { Scenario } from './scenarios.js';

export type Play = (schedule: Schedule) => Promise<Run>;

const MOST_SAMPLED = 10;

/** The faults and events that one deviation can be, and at most how many points it comes after the one before. */
export interface Choice {
  readonly among: RegExp;
  /** Background points do not count. */
  readonly within?: number;
  /** Selects points by their label. */
  readonly at?: RegExp;
}

/** Plays every schedule whose deviations fit these choices in turn, and their beginnings. Returns the most reached. */
export async function enumerate(play: Play, [choice, ...rest]: readonly Choice[], from?: Run): Promise<number> {
  const run = from ?? (await play(new Map()));
  let deepest = run.schedule.size;
  if (choice === undefined) return deepest;
  for (const [at, option] of nextDeviations(run, choice.within)) {
    if (!choice.among.test(option) || choice.at?.test(run.points[at]?.label ?? '') === false) continue;
    deepest = Math.max(deepest, await enumerate(play, rest, await deviate(play, run, at, option)));
  }
  return deepest;
}

/** Plays random schedules. Each adds one deviation to an earlier schedule that did something new. */
export async function sample(play: Play, count: number, random: SeededRandom): Promise<void> {
  const parents = [await play(new Map())];
  const seen = new Set<string>();
  for (let played = 1; played < count; played += 1) {
    const parent = random.pick(random.chance(0.5) ? parents.slice(-3) : parents);
    const all = nextDeviations(parent);
    // Events are possible at every point, and would crowd out the faults of messages.
    const faults = all.filter(([, option]) => /reset|delay|slow|hold|stray|last|flush/.test(option));
    const choices = faults.length > 0 && random.chance(0.5) ? faults : all;
    // Deviations that are close together interact most, and leave room for more.
    const [at, option] = choices[Math.floor(random.unit() ** 2 * choices.length)] as [number, string];
    const run = await deviate(play, parent, at, option);
    const known = seen.size;
    for (const [index, { label }] of run.points.entries()) seen.add(`${run.points[index - 1]?.label} ${label}`);
    if (seen.size > known && run.schedule.size < MOST_SAMPLED && nextDeviations(run).length > 0) parents.push(run);
  }
}

function nextDeviations(
  { points, schedule, violation }: Run,
  within = Infinity,
): readonly (readonly [at: number, option: string])[] {
  const last = violation === undefined ? Math.max(-1, ...schedule.keys()) : Infinity;
  let distance = 0;
  return points.flatMap(({ isBackground, options }, at) => {
    if (at <= last) return [];
    if (!isBackground) distance += 1;
    return distance > within ? [] : options.map((option) => [at, option] as const);
  });
}

async function deviate(play: Play, parent: Run, at: number, option: string): Promise<Run> {
  const run = await play(new Map(parent.schedule).set(at, option));
  assert.equal(run.points[at]?.label, parent.points[at]?.label, 'a schedule does not repeat itself');
  return run;
}

/** Returns a text such as `postgres lock session/1/brief 3:reset 7:hold`. */
export function formatReplay({ clients, kind, store }: Scenario, schedule: Schedule): string {
  return [store, kind, clients, ...[...schedule].map((deviation) => deviation.join(':'))].join(' ');
}

export function parseReplay(text: string): readonly [Scenario, Schedule] {
  const [store, kind, clients = '', ...deviations] = text.split(' ');
  const schedule = new Map(deviations.map((each) => [Number.parseInt(each, 10), each.replace(/^\d+:/, '')]));
  return [{ store, kind, clients: clients.split(',') } as Scenario, schedule];
}

export function traceOf({ world }: Run): string {
  return world.trace
    .map(({ atMs, who, what }) => `${atMs.toFixed().padStart(6)} ${who && `${who} `}${what}`)
    .join('\n');
}
