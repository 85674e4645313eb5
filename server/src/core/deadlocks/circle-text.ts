import { type Failure, printable } from '../failure.js';
import type { CircularWait } from '../frames.js';

/** A refusal has a circle twice, as data and in words. This is room for a thousand waits, and far below what gRPC clients take. */
const MOST_BYTES = 200_000;

/** As much of the beginning of a circle as can be told. */
function toldPart(circle: readonly CircularWait[]): readonly CircularWait[] {
  let bytes = 0;
  return circle.filter((wait) => {
    bytes += Buffer.byteLength(JSON.stringify(wait));
    return bytes <= MOST_BYTES;
  });
}

/** Tells a client what it waited for, and who waited for it. */
export function deadlock(circle: readonly CircularWait[]): Failure {
  const told = toldPart(circle);
  const waits = told.map(({ client, waitsFor, heldBy, leaseId }, index) => {
    const who = index === 0 ? 'this request' : printable(client);
    return `${who} waits for ${printable(waitsFor)}, held by lease ${leaseId} of ${printable(heldBy)}`;
  });
  if (told.length < circle.length) waits.push(`and ${circle.length - told.length} more`);
  const again = circle.length === 1 ? ', under which it was made: leases are not reentrant' : '';
  return {
    reason: 'DEADLOCK',
    message: `a deadlock: ${waits.join('; ')}${again}. Give back what you hold, or ask for all of it in one request.`,
    cycle: JSON.stringify(told),
  };
}
