import type { LeaseKind, Outage } from './load.js';

/** One figure of the table of outages. */
interface Column {
  readonly title: string;
  figure(outage: Outage): number | undefined;
  isClearlyWorse(current: number, previous: number): boolean;
}

export const COLUMNS: readonly Column[] = [
  seconds('No grant, s', 'gapMs'),
  seconds('Blocked name, s', 'blockedMs'),
  share('Uncontended kept, %', 'uncontended'),
  share('Contended kept, %', 'contended'),
  share('Readers kept, %', 'readers'),
];

function seconds(title: string, field: 'gapMs' | 'blockedMs'): Column {
  return {
    title,
    figure: ({ [field]: ms }) => ms && Math.round(ms / 100) / 10,
    isClearlyWorse: (current, previous) => current > Math.max(previous + 1, previous * 1.2),
  };
}

function share(title: string, kind: LeaseKind): Column {
  return {
    title,
    figure: ({ leases: { [kind]: count } }) => count && Math.floor((1_000 * count.kept) / count.all) / 10,
    isClearlyWorse: (current, previous) => current < previous - 1,
  };
}

export function cellText({ figure }: Column, current: Outage | undefined, previous?: Outage): string {
  return `${(current && figure(current)) ?? '–'}${previous ? ` (${figure(previous) ?? '–'})` : ''}`;
}

/** Describes each figure that is clearly worse than the previous release's, or that only that release has. */
export function regressions(current: Outage, previous: Outage): readonly string[] {
  return COLUMNS.flatMap((column) => {
    const [now, before] = [column.figure(current), column.figure(previous)];
    const isWorse = before !== undefined && (now === undefined || column.isClearlyWorse(now, before));
    return isWorse ? `${column.title}: ${cellText(column, current, previous)}` : [];
  });
}
