import { hostname } from 'node:os';
import { checkOptions, type OptionKeys } from './arguments/option-keys.js';
import { checkTargets } from './arguments/targets.js';
import { checkBoolean, checkInteger, checkName, MAX_NAME_BYTES } from './arguments/validation.js';
import { Client } from './client.js';
import { ServerRecords } from './once/server-records.js';
import { inOwnContext } from './runtime/async-context.js';
import { withCallerStack } from './runtime/caller-stack.js';
import { warnOfLoss } from './runtime/loss-warning.js';
import { KeepAlive, SystemClock } from './runtime/system-clock.js';
import { SystemRandom } from './runtime/system-random.js';
import type { SessionOptions } from './session/context.js';
import type { SessionPorts, Transport } from './session/ports.js';
import { type AccessOptions, checkAccess } from './settings/access-options.js';
import { readNamespace, readServers, readTls, readToken } from './settings/environment.js';
import { readFailure } from './transport/failure-details.js';
import { GrpcTransport } from './transport/grpc-transport.js';
import { IntentCalls } from './transport/intent-calls.js';
import type { Connected, GetTicks } from './transport/server-connection.js';

/** Options of `connect`. Durations are whole milliseconds. */
export interface ConnectOptions extends AccessOptions {
  /** The client name that waiters and operators see: 1 to 256 bytes. Default: host name and process id. */
  readonly name?: string | undefined;
  /** The namespace of all resource names: 1 to 256 bytes. Default: `default`. */
  readonly namespace?: string | undefined;
  /** The timeout of `connect`. Default 10,000. */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Resolves immediately and keeps connecting in the background, so a service can start before its lock server, or
   * before that server knows its access token. Default `false`.
   */
  readonly background?: boolean | undefined;
  /**
   * Returns to the first working target whenever a server asks the client to reconnect, as it does at
   * `--max-connection-age`. Clients with the same list then meet at one replica. Default `false`.
   */
  readonly preferFirst?: boolean | undefined;
  /** The timeout of each connection attempt. Default 3,000. */
  readonly attemptTimeoutMs?: number | undefined;
  /** The cap on the exponential backoff between reconnection attempts. Default 2,000. */
  readonly maxBackoffMs?: number | undefined;
  /**
   * How long before its deadline a lease counts as lost and its signal aborts, giving the holder time to stop. Default:
   * 5 % of the TTL, at most 500. Never more than half the TTL.
   */
  readonly abortMarginMs?: number | undefined;
  /** The reply timeout of `tryAcquire`, and of `acquire` with `waitMs: 0`. Default 5,000. */
  readonly answerTimeoutMs?: number | undefined;
  /** How long `close` waits for the server's confirmation. Default 2,000. */
  readonly closeTimeoutMs?: number | undefined;
}

/** @internal */
export const CONNECT_OPTIONS: OptionKeys<ConnectOptions> = {
  name: true,
  namespace: true,
  tls: true,
  token: true,
  connectTimeoutMs: true,
  background: true,
  preferFirst: true,
  attemptTimeoutMs: true,
  maxBackoffMs: true,
  abortMarginMs: true,
  answerTimeoutMs: true,
  closeTimeoutMs: true,
};
const MAX_MS = 2 ** 31 - 1;
const DEFAULT_CONNECT_TIMEOUT_MS = 10_000;
/** @internal */
export const DEFAULT_ATTEMPT_TIMEOUT_MS = 3_000;

/**
 * Connects to a Holdfast server, or to one of several that share their store.
 *
 * A target is `host:port`, `dns:///host:port`, `ipv4:host:port`, `ipv6:[host]:port` or `unix:/path`. With several,
 * the client fails over to the next when one stops responding, and keeps its leases.
 *
 * A connected client keeps the process alive. A disconnected one does so only while it holds a lease or has a pending
 * acquire, release or connect.
 *
 * @throws UnavailableError if no server responds within `connectTimeoutMs`.
 * @throws InvalidArgumentError, AccessDeniedError, ProtocolError if retrying cannot help.
 */
export async function connect(targets: string | readonly string[], options?: ConnectOptions): Promise<Client> {
  const addresses = checkTargets(targets);
  const settings = checkOptions('connect', options, CONNECT_OPTIONS);
  const keepAlive = new KeepAlive();
  const clock = new SystemClock();
  return connectThrough(settings, () => ({
    clock,
    random: new SystemRandom(),
    transport: new GrpcTransport(addresses, checkAccess(addresses, settings), clock),
    engaged: (engaged: boolean) => keepAlive.set(engaged),
  }));
}

/**
 * Connects with the settings that the `holdfast` command reads from the environment: `HOLDFAST_SERVER`,
 * `HOLDFAST_NAMESPACE`, `HOLDFAST_ACCESS_TOKEN` or `HOLDFAST_ACCESS_TOKEN_FILE`, and those for TLS. The options
 * `namespace`, `token` and `tls` override them.
 *
 * @throws InvalidArgumentError if a variable is invalid, and what `connect` throws.
 */
export async function connectFromEnv(options?: ConnectOptions): Promise<Client> {
  const settings = checkOptions('connectFromEnv', options, CONNECT_OPTIONS);
  const { env } = process;
  const {
    namespace = readNamespace(undefined, env, 'the option namespace'),
    tls = readTls({}, env),
    token = readToken({}, env),
  } = settings;
  return await connect(readServers(undefined, env), { ...settings, namespace, tls, token });
}

/** The clock, randomness and transport of a client, which tests can replace. @internal */
export interface ConnectionPorts extends Omit<SessionPorts, 'readFailure'> {
  readonly transport: Transport & {
    readonly connection: ReturnType<Connected>;
    readonly getTicks: GetTicks;
    readonly callElsewhere?: GrpcTransport['callElsewhere'];
  };
}

/** Validates the options and connects a client over the given ports. @internal */
export async function connectThrough(
  settings: ConnectOptions,
  portsFor: () => ConnectionPorts,
  outageWaitMs?: number,
): Promise<Client> {
  const sessionOptions = { ...checkSessionOptions(settings), outageWaitMs };
  const connectTimeoutMs = duration('connectTimeoutMs', settings.connectTimeoutMs, DEFAULT_CONNECT_TIMEOUT_MS);
  const inBackground = checkBoolean('background', settings.background ?? false);
  const ports = portsFor();
  const { clock, transport } = ports;
  const connected = (): ReturnType<Connected> => transport.connection;
  const call = transport.callElsewhere?.bind(transport);
  const elsewhere = call && new IntentCalls(() => ({ call }), clock);
  const records = new ServerRecords(new IntentCalls(connected, clock), clock, sessionOptions.clientName, elsewhere);
  const getTicks: GetTicks = (request, timeoutMs) => transport.getTicks(request, timeoutMs);
  const allPorts = { ...ports, readFailure, unobservedLoss: warnOfLoss, warn };
  const client = inOwnContext(() => new Client(allPorts, sessionOptions, records, connected, getTicks));
  try {
    await inOwnContext(() => client.open(inBackground ? undefined : connectTimeoutMs));
    return client;
  } catch (error) {
    throw withCallerStack(error);
  }
}

function checkSessionOptions(options: ConnectOptions): SessionOptions {
  const { abortMarginMs, name = `${hostname()}/${process.pid}`, namespace } = options;
  return {
    clientName: checkName('name', name, MAX_NAME_BYTES, 'the client name'),
    namespace: namespace === undefined ? '' : checkName('namespace', namespace),
    abortMarginMs: abortMarginMs === undefined ? undefined : checkInteger('abortMarginMs', abortMarginMs, 0, MAX_MS),
    preferFirst: checkBoolean('preferFirst', options.preferFirst ?? false),
    attemptTimeoutMs: duration('attemptTimeoutMs', options.attemptTimeoutMs, DEFAULT_ATTEMPT_TIMEOUT_MS),
    maxBackoffMs: duration('maxBackoffMs', options.maxBackoffMs, 2_000),
    answerTimeoutMs: duration('answerTimeoutMs', options.answerTimeoutMs, 5_000),
    closeTimeoutMs: duration('closeTimeoutMs', options.closeTimeoutMs, 2_000),
  };
}

function duration(field: string, value: number | undefined, defaultMs: number): number {
  return checkInteger(field, value ?? defaultMs, 1, MAX_MS);
}

function warn(code: string, message: string): void {
  process.emitWarning(message, { code });
}
