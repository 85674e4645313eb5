import { isDeepStrictEqual } from 'node:util';
import { EXAMPLES } from '#support/redlock/model-control.js';
import type { NodeLease } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { Answer, Keys } from './conformance-steps.js';

const TOLERANCE_MS = 50;

/** Describes how two answers differ, or returns `undefined`. */
export function answerDifference(model: Answer, real: Answer): string | undefined {
  const left = comparable(withReaderIndexes(model, real));
  const right = comparable(real);
  return near(left, right) ? undefined : `the model answers ${text(left)}, the real Redis ${text(right)}`;
}

/** Describes how two keyspaces differ, or returns `undefined`. */
export function keysDifference(model: Keys, real: Keys): string | undefined {
  for (const name of new Set([...model.keys(), ...real.keys()])) {
    // The model needs no index of readers. A wrong index shows in the answers and in the lock itself.
    if (name.endsWith('\0r')) continue;
    const left = model.get(name);
    const right = real.get(name);
    if (
      near(
        left && { value: left.value, expiresInMs: left.leftMs },
        right && { value: withoutLayout(right.value), expiresInMs: right.leftMs },
      )
    ) {
      continue;
    }
    return `the model keeps ${text(left)} under ${text(name)}, the real Redis ${text(right)}`;
  }
  return undefined;
}

/** Adds the indexes of readers that the real census found to the model's census, because the model stores none. */
function withReaderIndexes(model: Answer, real: Answer): Answer {
  if (model?.kind !== 'done' || model.outcome.kind !== 'census') return model;
  if (real?.kind !== 'done' || real.outcome.kind !== 'census') return model;
  // An index may have no lock: `forget` leaves it to expire.
  const indexes = real.outcome.found.filter((key) => key.endsWith(' r'));
  return { ...model, outcome: { kind: 'census', found: [...model.outcome.found, ...indexes].slice(0, EXAMPLES) } };
}

/** Removes error texts and example keys, which are not compared. */
function comparable(answer: Answer): unknown {
  return JSON.parse(
    JSON.stringify(answer ?? null, (name, value) => {
      if (name === 'message') return undefined;
      if (name === 'value') return withoutLayout(value);
      if (name === 'leases') return (value as NodeLease[]).toSorted((a, b) => a.value.localeCompare(b.value));
      if (name === 'keys') return value.toSorted();
      return name === 'found' ? value.length : value;
    }),
  );
}

/** Writes a read lock as the model does: sorted and without padding. */
function withoutLayout(value: string): string {
  const [header, ...readers] = value.split('\n').filter((line) => line !== '');
  return header === '~indexed' ? ['~', ...readers.sort(), ''].join('\n') : value;
}

/** Tests deep equality, with a tolerance for remaining TTLs. */
function near(left: unknown, right: unknown, name = ''): boolean {
  if ((name === 'expiresInMs' || name === 'leftMs') && typeof left === 'number' && typeof right === 'number') {
    return left === right || (left !== -1 && right !== -1 && Math.abs(left - right) <= TOLERANCE_MS);
  }
  if (typeof left !== 'object' || typeof right !== 'object' || left === null || right === null) {
    return isDeepStrictEqual(left, right);
  }
  const a = left as Readonly<Record<string, unknown>>;
  const b = right as Readonly<Record<string, unknown>>;
  const names = new Set([...Object.keys(a), ...Object.keys(b)]);
  return Array.isArray(left) === Array.isArray(right) && [...names].every((key) => near(a[key], b[key], key));
}

export function text(what: unknown): string {
  return what === undefined ? 'nothing' : JSON.stringify(what).replaceAll('\\u0000', '·');
}
