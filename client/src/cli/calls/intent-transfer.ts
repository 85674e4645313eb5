import { BinaryReader } from '@bufbuild/protobuf/wire';
import {
  ExportResponse,
  IdempotencyServiceService,
  ImportRequest,
  ImportResponse,
  ImportResponse_Outcome as Outcome,
} from '@holdfast/protocol';
import { HoldfastError, UnavailableError } from '../../errors.js';
import type { Clock } from '../../session/ports.js';
import { AdminClient, type Destination } from '../../transport/admin-client.js';
import { type ServerIntent, serverIntent, wireIntent } from '../../transport/intent-calls.js';

/**
 * `present`: the store has this record already. `conflict`: it keeps another record for the key. `expired`: too old.
 */
export type ImportOutcome = 'imported' | 'present' | 'conflict' | 'expired';

const OUTCOMES: ReadonlyMap<Outcome | undefined, ImportOutcome> = new Map([
  [Outcome.OUTCOME_IMPORTED, 'imported'],
  [Outcome.OUTCOME_PRESENT, 'present'],
  [Outcome.OUTCOME_EXPIRED, 'expired'],
]);
const MAX_REQUEST_BYTES = 64 * 1_024;
const CALL_TIMEOUT_MS = 30_000;
const RETRY_FOR_MS = 20_000;
const RETRY_PAUSE_MS = 250;
/** The default decoder drops a leading U+FEFF, which would change a key. */
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/**
 * Exports and imports a server's idempotency records (intents) over one connection, for `holdfast intents export` and
 * `import`, which move them to another store. Methods reject with a `HoldfastError`.
 */
export class IntentTransfer {
  #hasAnswered = false;

  private constructor(
    private readonly client: AdminClient,
    private readonly clock: Pick<Clock, 'after' | 'nowMs' | 'wallMs'>,
  ) {}

  /** Connects, and makes a call without effect to check that the server is reachable and allows the operation. */
  static async open(server: Destination, clock: Clock, operation: 'export' | 'import'): Promise<IntentTransfer> {
    const transfer = new IntentTransfer(await AdminClient.open(server), clock);
    try {
      await (operation === 'export' ? transfer.exportPages().next() : transfer.#importBatch([]));
      return transfer;
    } catch (error) {
      transfer.close();
      throw error;
    }
  }

  /** Yields every record, page by page. */
  async *exportPages(): AsyncGenerator<readonly ServerIntent[], void, undefined> {
    let pageToken = '';
    do {
      const page: ExportResponse = await this.#call(IdempotencyServiceService.export, { pageToken }, ExportResponse);
      yield page.intents.flatMap((intent) => serverIntent(intent) ?? []);
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  }

  /** Sends records in batches, and yields the outcome of each. */
  async *importRecords(
    intents: AsyncIterable<ServerIntent>,
  ): AsyncGenerator<[ServerIntent, ImportOutcome], void, undefined> {
    const batch: ServerIntent[] = [];
    let batchBytes = 0;
    for await (const intent of intents) {
      const bytes = ImportRequest.encode({ intents: [wireIntent(intent)] }).finish().length;
      if (batchBytes + bytes > MAX_REQUEST_BYTES) {
        yield* await this.#importBatch(batch.splice(0));
        batchBytes = 0;
      }
      batch.push(intent);
      batchBytes += bytes;
    }
    if (batch.length > 0) yield* await this.#importBatch(batch);
  }

  close(): void {
    this.client.close();
  }

  async #importBatch(batch: readonly ServerIntent[]): Promise<[ServerIntent, ImportOutcome][]> {
    const { outcomes } = await this.#call(
      IdempotencyServiceService.import,
      { intents: batch.map(wireIntent) },
      ImportResponse,
    );
    return batch.map((intent, index) => [intent, OUTCOMES.get(outcomes[index]) ?? 'conflict']);
  }

  /** Makes an Export or Import call. Both are idempotent, so it retries through rate limits and short outages. */
  async #call<Request, Response>(
    { path, requestSerialize }: { readonly path: string; requestSerialize(request: Request): Buffer },
    request: Request,
    codec: { decode(reader: BinaryReader): Response },
  ): Promise<Response> {
    const { clock } = this;
    const decode = (bytes: Buffer): Response => codec.decode(new BinaryReader(bytes, (text) => utf8.decode(text)));
    const untilMs = clock.nowMs() + RETRY_FOR_MS;
    for (;;) {
      try {
        return await this.client.call<Response>(clock.wallMs() + CALL_TIMEOUT_MS, (client, metadata, options, done) =>
          client.makeUnaryRequest(path, requestSerialize, decode, request, metadata, options, (error, response) => {
            this.#hasAnswered ||= error === null;
            done(error, response as Response);
          }),
        );
      } catch (error) {
        if (!(error instanceof HoldfastError)) throw error;
        // A server that has never answered may be a wrong address, so that failure is not retried.
        const isTransient =
          error.reason === 'LIMIT_REACHED' || (this.#hasAnswered && error instanceof UnavailableError);
        if (!isTransient || clock.nowMs() > untilMs) throw error;
      }
      await new Promise<void>((resolve) => void clock.after(RETRY_PAUSE_MS, resolve));
    }
  }
}
