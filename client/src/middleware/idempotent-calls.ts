import { checkBoolean, invalid } from '../arguments/validation.js';
import { InvalidArgumentError } from '../errors.js';
import { callerKey } from '../once/key.js';
import { checkKeep, checkKindOfWork } from '../once/options.js';
import { RESULT_FORMAT, type ResultFormat } from '../once/result.js';
import { randomId } from '../runtime/system-random.js';

/** A `Client`, whose handlers receive an attempt, or `postgresOnce(pool)`, whose handlers receive a transaction. */
export interface Runner<Scope, Answer> {
  /** Runs `work` once per key, and replays its result. */
  once(
    key: string,
    options: { readonly fingerprint?: unknown },
    work: (scope: Scope) => Answer | PromiseLike<Answer>,
  ): Promise<{ readonly result: unknown; readonly replayed: boolean }>;
}

/** The options that all idempotent handlers have. */
export interface KeyOptions<Request> {
  /** Returns the stable id of the authenticated user, never a credential. Each caller has its own keys. */
  readonly caller: (request: Request) => string;
  /** If false, a request without a key runs every time, under a random key. Default: true. */
  readonly keyRequired?: boolean | undefined;
  /** Returns, or resolves to, the value to compare instead of the body. Method and path are always compared. */
  readonly fingerprint?: ((request: Request) => unknown) | undefined;
}

/** One request, as its adapter has read it. */
interface KeyedRequest<Request> {
  readonly request: Request;
  /** `undefined` if the request has none. */
  readonly key: string | undefined;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly signal?: AbortSignal;
  /** Returns the options of `once` that identify the request. `chosen` is the result of the `fingerprint` option. */
  identify(chosen: unknown): object | Promise<object>;
}

/** The size limit of a response that is recorded inside the work's transaction. */
export const MAX_TRANSACTIONAL_BYTES = 8 * 1_024 * 1_024;
/** An `Authorization` header, a JWT or an API key. A word of letters is no token, so `Basic Foods` can be a caller. */
const CREDENTIAL =
  /^(?:bearer|dpop) \S+$|^basic (?![a-z]{1,15}$)\S+$|^digest \w+=|\beyJ[\w-]+\.[\w-]+\.|^[sr]k_(?:live|test)_/i;
const CALLER_IS_CREDENTIAL =
  'caller is a credential: it would be stored, and a retry with a refreshed one would repeat the work. ' +
  'Return a stable user id, and move existing records with renameCallers()';
const WARNINGS = {
  HOLDFAST_PROPERTY_IGNORED: 'property ignored: a handler returned more than { status, headers, body }',
  HOLDFAST_RESPONSE_IGNORED:
    'response ignored: a handler changed its response after the commit, and the committed one was sent. ' +
    'Build the whole response inside the transaction',
};

/** What the HTTP and gRPC adapters share: runs a handler through `once`, with separate keys for each caller. */
export class IdempotentCalls<Request, Scope, Answer> {
  readonly #onceOptions: object;
  readonly #warned = new Set<string>();

  /** Further options, except the adapter's own, are passed to `once`. `format` tells it how to record a response. */
  constructor(
    private readonly runner: Runner<Scope, Answer>,
    private readonly options: KeyOptions<Request> & { readonly waitMs?: number | undefined },
    adapterOptions: readonly string[],
    format: ResultFormat,
  ) {
    const { caller, keyRequired = true, fingerprint, waitMs = 0, ...rest } = options;
    if (caller === undefined) throw invalid('caller', caller, 'a function');
    checkCallbacks({ caller, fingerprint });
    checkBoolean('keyRequired', keyRequired);
    checkKindOfWork(rest);
    checkKeep(rest);
    for (const name of adapterOptions) Reflect.deleteProperty(rest, name);
    this.#onceOptions = { ...rest, waitMs, [RESULT_FORMAT]: format };
  }

  /** Whether a request with this key, or without one, may run. */
  accepts(key: unknown): key is string | undefined {
    if (key === undefined) return this.options.keyRequired === false;
    return typeof key === 'string' && /^[ -~]{1,255}$/.test(key);
  }

  /** Runs `work` once per caller and key. */
  async run(
    { headers, identify, key, request, signal }: KeyedRequest<Request>,
    work: (scope: Scope) => Answer | PromiseLike<Answer>,
  ): ReturnType<Runner<Scope, Answer>['once']> {
    const caller = this.options.caller(request);
    const stored = callerKey(caller, key ?? randomId());
    if (isCredential(caller, headers)) throw new InvalidArgumentError(CALLER_IS_CREDENTIAL, { field: 'caller' });
    const fingerprint = key === undefined ? {} : await identify(await this.#chosenFingerprint(request));
    const options: object = { ...this.#onceOptions, ...fingerprint, ...(signal && { signal }) };
    return await this.runner.once(stored, options, work);
  }

  /** Emits each warning once per handler. */
  warn(code: keyof typeof WARNINGS): void {
    if (!this.#warned.has(code)) process.emitWarning(WARNINGS[code], { code });
    this.#warned.add(code);
  }

  async #chosenFingerprint(request: Request): Promise<unknown> {
    const { fingerprint } = this.options;
    const chosen = await fingerprint?.(request);
    if (fingerprint === undefined || chosen !== undefined) return chosen;
    throw invalid('fingerprint', undefined, 'JSON or bytes', 'the result of fingerprint()');
  }
}

/** Validates options that are functions if they are given. */
export function checkCallbacks(options: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && typeof value !== 'function') throw invalid(name, value, 'a function');
  }
}

function isCredential(caller: string, headers: Readonly<Record<string, unknown>>): boolean {
  const { authorization = '', cookie, 'x-api-key': apiKey } = headers;
  const secrets = [authorization, String(authorization).split(' ')[1], cookie, apiKey];
  return caller !== '' && (secrets.includes(caller) || CREDENTIAL.test(caller));
}
