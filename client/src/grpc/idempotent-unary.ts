import { Metadata, status } from '@grpc/grpc-js';
import { checkWork, invalid } from '../arguments/validation.js';
import { awaitingFirstCall } from '../middleware/hedged-calls.js';
import { checkCallbacks, IdempotentCalls, type KeyOptions, type Runner } from '../middleware/idempotent-calls.js';
import { readIdempotencyKey } from '../middleware/idempotent-route.js';
import { requestMembers } from '../middleware/request-fingerprint.js';
import type { Attempt } from '../once/attempt.js';
import { FINGERPRINT_DEFAULTS } from '../once/intent.js';
import type { OnceOptions } from '../once/options.js';
import type { Database } from '../sql/database.js';
import { managedTransaction } from '../sql/transaction.js';
import { decodeResponse, encodeResponse, encodeResponseBeforeCommit, type UnaryMethod } from './messages.js';
import { defaultsOf, fingerprintOf } from './requests.js';
import { serve, type UnaryCall, type UnaryHandler, type UnaryOptions } from './unary.js';

/** The options of `idempotentUnary`. Those that it does not use itself are passed to `once`. */
export interface IdempotentUnaryOptions<Call, Response>
  extends KeyOptions<Call>,
    Pick<UnaryOptions<Call>, 'onError'>,
    Omit<OnceOptions<Response>, 'fingerprint' | 'signal' | 'under'> {
  /** The method's definition, such as `Ledger.service.Deposit`. It encodes the response for the record. */
  readonly method: UnaryMethod<Response>;
  /** Returns the key, for example a field `request_id`; empty for none. Default: the metadata `idempotency-key`. */
  readonly key?: ((call: Call) => string | undefined) | undefined;
}

/**
 * Like `unary`, but runs `handler` once per caller and key. Retries get the same message, with the header
 * `idempotent-replayed`. Given `postgresOnce(pool)`, the handler receives a transaction, which a cancelled call rolls
 * back. Given a client, it receives an attempt. The copy of a running call waits for that call's answer.
 */
export function idempotentUnary<Call extends UnaryCall, Response, Scope = Attempt>(
  runner: Runner<Scope, unknown>,
  options: IdempotentUnaryOptions<Call, Response>,
  handler: (call: Call, scope: Scope, signal: AbortSignal) => Response | PromiseLike<Response>,
): UnaryHandler<Call, Response> {
  const { key: keyOf, method, onError } = options;
  checkCallbacks({ key: keyOf });
  checkWork('handler', handler, 'a function that returns the response');
  if (typeof method?.responseSerialize !== 'function' || typeof method.responseDeserialize !== 'function') {
    throw invalid('method', method, "the method's definition, such as Ledger.service.Deposit");
  }
  const calls: IdempotentCalls<Call, Scope, unknown> = new IdempotentCalls(
    options.waitMs === undefined ? awaitingFirstCall(runner) : runner,
    options,
    ['key', 'method', 'onError'],
    {
      encodeBeforeCommit: (response) => encodeResponseBeforeCommit(method, response),
      encode: (response, maxBytes) => encodeResponse(method, response, maxBytes),
      isSuccess: () => true,
      isServerError: () => false,
    },
  );
  // A call without a key runs again when it is retried, so it is not repeatable.
  const keyed = new WeakSet<Call>();

  const answer = async (call: Call, signal: AbortSignal): Promise<Response> => {
    // Another method's serializer would silently drop the fields of the response.
    if (call.getPath() !== method.path) throw invalid('method', method.path, `the definition of ${call.getPath()}`);
    const key = keyOf === undefined ? keyInMetadata(call) : keyOf(call) || undefined;
    if (!calls.accepts(key)) {
      const details = 'idempotency key missing or malformed: send up to 255 ASCII characters, the same for each retry';
      throw Object.assign(new Error(details), { code: status.INVALID_ARGUMENT, details });
    }
    if (key !== undefined) keyed.add(call);
    const identify = (body: unknown = fingerprintOf(call.request)): object => ({
      fingerprint: requestMembers({ headers: {}, url: method.path }, { body }),
      [FINGERPRINT_DEFAULTS]: (name: string) =>
        options.fingerprint ? [] : defaultsOf(method, name.replace(/^body\./, ''), call.request, body),
    });
    const request = { request: call, key, headers: call.metadata.getMap(), signal, identify };
    let returned: Response | undefined;
    const { result, replayed } = await calls.run(request, async (scope) => {
      managedTransaction(scope as Database)?.cancellation.watch(signal);
      returned = await handler(call, scope, signal);
      return returned;
    });
    if (replayed) call.sendMetadata(Metadata.fromHttp2Headers({ 'idempotent-replayed': 'true' }));
    return decodeResponse(method, result, returned) as Response;
  };
  return serve(answer, (call) => keyed.has(call), onError);
}

function keyInMetadata({ metadata }: UnaryCall): string | undefined {
  const values = metadata.get('idempotency-key');
  return values.length === 0 ? undefined : (readIdempotencyKey(values.join()) ?? '');
}
