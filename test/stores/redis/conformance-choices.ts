import * as fc from 'fast-check';
import type { BatchOperation, ControlCommand } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { type Scene, SERVERS, type Step } from './conformance-steps.js';

/** Random numbers that become an entry once the node's state is known. Smaller numbers give simpler entries. */
export interface EntryChoice {
  readonly name: number;
  readonly secret: number;
  readonly token: number;
  readonly value: number;
  readonly expiry: number;
  readonly more: number;
  /** 2 selects a read lock, if the operation supports one. */
  readonly beside: number;
}

type StepKind = Step['kind'] | BatchOperation | ControlCommand['kind'];

export interface Choice {
  readonly kind: Exclude<StepKind, 'batch' | 'control'>;
  readonly server: number;
  /** 7 runs the batch while the node is out of memory. */
  readonly memory: number;
  readonly entries: readonly EntryChoice[];
}

export interface Sequence {
  readonly scene: Scene;
  readonly choices: readonly Choice[];
}

const WEIGHTS: Readonly<Record<Choice['kind'], number>> = {
  acquire: 16,
  hand_off: 8,
  release: 8,
  extend: 5,
  adopt: 5,
  repair: 6,
  forget: 3,
  read: 4,
  scan: 1,
  free_slots: 1,
  pulse: 2,
  poll: 3,
  prepare: 4,
  accept: 4,
  install: 4,
  copy: 5,
  retag: 1,
  census: 2,
  reset: 1,
  time: 14,
  plant: 4,
  vanish: 3,
  flush: 1,
  restart: 1,
  'new history': 1,
  verified: 1,
  'script flush': 1,
};

const entry: fc.Arbitrary<EntryChoice> = fc.record({
  name: fc.nat(2),
  secret: fc.nat(3),
  token: fc.nat(23),
  value: fc.nat(7),
  expiry: fc.nat(7),
  more: fc.nat(63),
  beside: fc.nat(2),
});

const choice: fc.Arbitrary<Choice> = fc.record({
  kind: fc.oneof(
    ...Object.entries(WEIGHTS).map(([kind, weight]) => ({ arbitrary: fc.constant(kind as Choice['kind']), weight })),
  ),
  server: fc.nat(SERVERS.length - 1),
  memory: fc.nat(7),
  entries: fc.array(entry, { minLength: 1, maxLength: 4 }),
});

/** The values of `expiry` that select a step of a copy. All others select a write. */
export const COPY_STEPS = { note: 4, read: 5, scan: 6, begin: 7 };

/** Puts most steps of a copy after those that they need, and before calls that meet what they have written. */
function withContext(chosen: Choice): readonly Choice[] {
  if (chosen.kind !== 'copy' || chosen.memory >= 6) return [chosen];
  const step = (expiry: number): Choice => ({
    ...chosen,
    entries: chosen.entries.map((each) => ({ ...each, expiry })),
  });
  const before = chosen.memory === 5 ? [COPY_STEPS.begin] : [COPY_STEPS.begin, COPY_STEPS.note];
  const after = ['extend', 'adopt', chosen.server === 0 ? 'release' : 'hand_off'] as const;
  return [...before.map(step), chosen, ...after.map((kind) => ({ ...chosen, kind }))];
}

const rarely = fc.nat(3).map((one) => one === 3);

export const sequences: fc.Arbitrary<Sequence> = fc.record({
  scene: fc.record({ sharedKeys: rarely, stranger: rarely }),
  choices: fc.array(choice, { minLength: 5, maxLength: 50, size: 'max' }).map((all) => all.flatMap(withContext)),
});
