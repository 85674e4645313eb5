import type { BatchAnswer, BatchCall, BatchRequest, BatchResponse } from '@holdfast/protocol';
import { HoldfastError } from '../errors.js';
import { errorFromFailure } from '../session/failures.js';
import type { Clock } from '../session/ports.js';
import { readFailure } from './failure-details.js';

/** The protocol's maximum batch size. */
const MAX_CALLS = 50;
/** Keeps a batch within the 64 KiB message limit. A call with a maximum-size result is sent alone. */
const MAX_BYTES = 60 * 1_024;
/** The fixed overhead of a call: ids, tokens and length prefixes. */
const CALL_OVERHEAD_BYTES = 160;
/** The timeout of each batch. */
const CALL_TIMEOUT_MS = 5_000;

type Call = NonNullable<BatchCall['call']>;
type Answer = Exclude<NonNullable<BatchAnswer['answer']>, { readonly $case: 'failed' }>;

interface Entry {
  readonly call: Call;
  readonly bytes: number;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Sends the calls that `client.once` makes on idempotency records (intents) in one event loop turn as `Batch` RPCs,
 * which is much cheaper than one RPC each. Each call still succeeds or fails on its own.
 */
export class IntentBatches {
  #entries: Entry[] = [];

  constructor(
    private readonly clock: Pick<Clock, 'wallMs' | 'atTurnEnd'>,
    private readonly send: (request: BatchRequest, deadline: number) => Promise<BatchResponse>,
  ) {}

  enqueue(call: Call): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (this.#entries.length === 0) this.clock.atTurnEnd(() => this.#sendAll());
      this.#entries.push({ call, bytes: bytesOf(call), resolve, reject });
    });
  }

  #sendAll(): void {
    const entries = this.#entries;
    this.#entries = [];
    for (let start = 0; start < entries.length;) {
      let [end, bytes] = [start, 0];
      do {
        bytes += entries[end]?.bytes ?? 0;
        end += 1;
      } while (end < entries.length && end - start < MAX_CALLS && bytes + (entries[end]?.bytes ?? 0) <= MAX_BYTES);
      void this.#sendBatch(entries.slice(start, end));
      start = end;
    }
  }

  async #sendBatch(entries: readonly Entry[]): Promise<void> {
    try {
      const request = { calls: entries.map(({ call }) => ({ call })) };
      const { answers } = await this.send(request, this.clock.wallMs() + CALL_TIMEOUT_MS);
      for (const [index, entry] of entries.entries()) settle(entry, answers[index]?.answer);
    } catch (error) {
      for (const { reject } of entries) reject(error);
    }
  }
}

function settle({ resolve, reject }: Entry, answer: BatchAnswer['answer']): void {
  if (answer === undefined)
    reject(new HoldfastError('SERVER', 'invalid response: the batch is missing a result', true));
  else if (answer.$case === 'failed') reject(errorFromFailure(readFailure(answer.value)));
  else resolve(answer);
}

/** Returns an upper bound on the encoded size of a call. */
function bytesOf({ $case, value }: Call): number {
  const length = (text: string | undefined): number => Buffer.byteLength(text ?? '');
  if ($case === 'get')
    return CALL_OVERHEAD_BYTES + length(value.namespace) + length(value.key) + length(value.reusedBy);
  const bytes = CALL_OVERHEAD_BYTES + length(value.attempt?.namespace) + length(value.attempt?.key);
  switch ($case) {
    case 'begin':
      return bytes + length(value.fingerprint) + length(value.clientName);
    case 'complete':
      return bytes + length(value.result?.result?.value);
    case 'fail':
      return bytes + length(value.failure?.message) + length(value.failure?.json);
  }
}
