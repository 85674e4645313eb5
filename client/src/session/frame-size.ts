import type { Acquire, ClientFrame, LeaseIds, ResumeEntry } from '@holdfast/protocol';

/** An upper bound on the encoded size of a string or bytes field, including tag and length. */
const field = (bytes: number): number => bytes + 6;
const text = (value: string): number => field(value === '' ? 0 : Buffer.byteLength(value));
/** A 64-bit varint with its tag. The small literals below allow for flags, enums and other fixed-size fields. */
const NUMBER_BYTES = 11;
/** Ids stay below 2^53, and lists of them are packed. */
const FRAME_ID_BYTES = 8;

/**
 * Returns an upper bound on the protobuf size of a frame without encoding it. `Outbox` uses the bound to decide how
 * many frames fit into one message within the server's size limit.
 */
export function frameSizeBound({ kind }: ClientFrame): number {
  return field(NUMBER_BYTES + field(kindSizeBound(kind)));
}

function kindSizeBound(kind: ClientFrame['kind']): number {
  switch (kind?.$case) {
    case 'acquire':
      return acquireSizeBound(kind.value);
    case 'resume':
      return kind.value.entries.reduce((sum, entry) => sum + resumeEntrySizeBound(entry), 2);
    case 'heldList':
      return FRAME_ID_BYTES * kind.value.requestIds.length + NUMBER_BYTES + 8;
    case 'open': {
      const { clientName, firstSessionId = '', namespace, sessionId } = kind.value;
      return text(clientName) + text(namespace) + text(sessionId) + text(firstSessionId) + 48;
    }
    case 'heartbeat':
      return 3 * NUMBER_BYTES;
    case 'release':
      return NUMBER_BYTES + 2;
    case 'cancel':
    case 'extend':
      return NUMBER_BYTES;
    case 'close':
    case undefined:
      return 0;
  }
}

function acquireSizeBound(acquire: Acquire): number {
  let bytes =
    2 * NUMBER_BYTES + 2 + field(acquire.secret.length) + text(acquire.traceparent) + text(acquire.tracestate);
  if (acquire.value !== undefined) bytes += text(acquire.value);
  for (const secret of acquire.earlierSecrets) bytes += field(secret.length);
  if (acquire.maxHoldMs !== undefined) bytes += NUMBER_BYTES;
  if (acquire.holdLeastMs !== undefined) bytes += NUMBER_BYTES;
  if (acquire.mode !== undefined) bytes += 2;
  // A weighted permit has further numeric fields, and lists one slot number for each permit.
  if (acquire.permit !== undefined)
    bytes += field((3 + (acquire.permit.weight ? 3 + acquire.permit.weight : 0)) * NUMBER_BYTES);
  if (acquire.under !== undefined) bytes += idsSizeBound(acquire.under);
  if (acquire.perhapsUnder !== undefined) bytes += idsSizeBound(acquire.perhapsUnder);
  for (const { name } of acquire.resources) bytes += field(text(name));
  return bytes;
}

function idsSizeBound({ leaseIds }: LeaseIds): number {
  return field(leaseIds.reduce((sum, id) => sum + text(id), 0));
}

/** Returns an upper bound on the encoded size of a Resume entry. */
export function resumeEntrySizeBound(entry: ResumeEntry): number {
  const acquire = entry.acquire === undefined ? 0 : field(acquireSizeBound(entry.acquire));
  return field(
    (entry.lost ? 4 : 2) +
      acquire +
      (1 + Number(entry.heldMs !== undefined) + Number(entry.waitedMs !== undefined)) * NUMBER_BYTES +
      text(entry.leaseId) +
      field(NUMBER_BYTES * entry.tokens.length),
  );
}
