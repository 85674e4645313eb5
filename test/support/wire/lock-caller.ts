import { type Client, type ServiceError, status } from '@grpc/grpc-js';
import { Status } from '@holdfast/protocol';
import { anyClient } from './any-client.js';
import { detailsOf } from './wire-client.js';

type Answer = Readonly<Record<string, string>>;
type Call = (
  request: object,
  options: { readonly deadline: number },
  done: (error: ServiceError | null, answer: Answer) => void,
) => { cancel(): void };

type Method = 'Acquire' | 'Extend' | 'Move' | 'Release';
type LockClient = Client & Readonly<Record<Method, Call>>;

/** The status of a failed call. */
export interface Refusal {
  readonly code: string;
  readonly reason: string | undefined;
  readonly message: string;
}

/** Calls `LockService` using only generated stubs. */
export class LockCaller {
  readonly #client: LockClient;

  constructor(target: string) {
    const made: unknown = anyClient('proto/holdfast/v1/lock_service.proto', 'holdfast.v1.LockService', target);
    this.#client = made as LockClient;
  }

  /** Returns the response, or a status with a `code` if the call fails. */
  call(operation: Method, request: object, withinMs = 10_000): Promise<Answer & Partial<Refusal>> {
    return new Promise((resolve) => {
      this.#client[operation](request, { deadline: Date.now() + withinMs }, (error, answer) => {
        if (error === null) resolve(answer);
        else resolve({ code: status[error.code] ?? '', message: error.details, ...reasonOf(error) });
      });
    });
  }

  close(): void {
    this.#client.close();
  }
}

function reasonOf({ metadata }: ServiceError): { readonly reason?: string } {
  const [bytes] = metadata.get('grpc-status-details-bin');
  const reason = bytes && detailsOf(Status.decode(bytes as Buffer)).infos[0]?.reason;
  return reason === undefined || reason === '' ? {} : { reason: String(reason) };
}
