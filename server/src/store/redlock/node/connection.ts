import { isIP } from 'node:net';
import { Command, Redis, type RedisOptions } from 'ioredis';
import type { NodeFault } from '../coordinator/nodes/redis-node.js';
import type { NodeAddress, NodeTls } from './node-address.js';
import { CLOSED, FULL, nodeFault, withTlsHint } from './node-fault.js';
import { isSentinel, SENTINEL } from './node-info.js';

// ioredis subclasses String, which makes V8 switch String.prototype to slow dictionary mode for the whole process. That
// costs a busy server a tenth of its time. Enumerating an object that inherits from it restores fast mode.
for (const _ in Object.create(String.prototype)) break;

/** The result of a Redis command. */
export type Outcome =
  { readonly kind: 'reply'; readonly reply: unknown } | { readonly kind: 'fault'; readonly fault: NodeFault };

export interface ConnectionEvents {
  /** Called when the connection is ready for commands. */
  opened(): void;
  /** Called when the connection ends, except through `drop`. */
  closed(fault: NodeFault): void;
  /** Called for each pub/sub message. */
  message?(text: string): void;
}

export interface Endpoint {
  readonly address: NodeAddress;
  readonly tls: NodeTls | undefined;
}

/** The endpoints that this process has connected to, whose scheme is therefore right. */
const OPENED = new WeakSet<NodeAddress['endpoint']>();

/**
 * One connection to Redis, which never reconnects. Each command is answered once, in order. No command is queued
 * offline, resent, or answered after the connection has ended.
 */
export class Connection {
  readonly #redis: Redis;
  readonly #events: ConnectionEvents;
  readonly #address: NodeAddress;
  readonly #unanswered = new Set<(outcome: Outcome) => void>();
  #over = false;
  #isOpen = false;
  #hasAnswered = false;
  #fault: NodeFault | undefined;

  constructor({ address, tls }: Endpoint, events: ConnectionEvents) {
    this.#events = events;
    this.#address = address;
    this.#redis = new Redis(optionsFor(address, tls));
    this.#redis.on('ready', () => {
      this.#isOpen = true;
      OPENED.add(address.endpoint);
      if (!this.#over) events.opened();
    });
    this.#redis.on('error', (error: unknown) => {
      this.#fault ??= nodeFault(error);
    });
    this.#redis.on('end', () => this.#ended());
    this.#redis.on('message', (_channel, text) => events.message?.(text));
    // The events above report any failure.
    this.#redis.connect().catch(() => undefined);
  }

  /** The number of commands that wait for their replies. */
  get backlog(): number {
    return this.#unanswered.size;
  }

  /** Follows the message of a timeout. A Redis without TLS takes the handshake for an unfinished command, and waits. */
  get timeoutHint(): string {
    const isInHandshake = this.#address.endpoint.encrypted && !this.#isOpen && this.#redis.stream?.connecting === false;
    const advice = OPENED.has(this.#address.endpoint) ? '' : '; if the port does not use TLS, write redis://';
    return isInHandshake ? `: the TLS handshake got no reply${advice}` : '';
  }

  send(name: string, args: readonly (string | Buffer)[], settle: (outcome: Outcome) => void): void {
    const once = (outcome: Outcome): void => {
      if (outcome.kind === 'reply' || outcome.fault.kind !== 'unreachable') this.#hasAnswered = true;
      if (this.#unanswered.delete(once)) settle(outcome);
    };
    this.#unanswered.add(once);
    const failed = (error: unknown): void => once({ kind: 'fault', fault: this.#faultOf(error) });
    try {
      const command = new Command(name, [...args], { replyEncoding: 'utf8' });
      command.promise.then((reply: unknown) => once({ kind: 'reply', reply }), failed);
      this.#redis.sendCommand(command);
    } catch (error) {
      failed(error);
    }
  }

  ask(name: string, ...args: readonly string[]): Promise<Outcome> {
    return new Promise((resolve) => this.send(name, args, resolve));
  }

  /** Authenticates with the current credentials and selects the database. */
  async logIn(): Promise<NodeFault | undefined> {
    const { database, rereadLogin } = this.#address;
    const { username, password } = rereadLogin?.() ?? this.#address;
    const steps: string[][] = [];
    if (password !== undefined) steps.push(['auth', ...(username === undefined ? [] : [username]), password]);
    if (database !== 0) steps.push(['select', String(database)]);
    const outcomes = await Promise.all(steps.map(([name = '', ...args]) => this.ask(name, ...args)));
    return outcomes.find((outcome) => outcome.kind === 'fault')?.fault;
  }

  /** Logs in to a node, which must not be a Sentinel. */
  async introduce(): Promise<NodeFault | undefined> {
    const fault = await this.logIn();
    if (fault === undefined) return undefined;
    // A Sentinel has no SELECT and often no password, and those errors would hide the real mistake.
    const info = await this.ask('info', 'server');
    return info.kind === 'reply' && isSentinel(String(info.reply)) ? SENTINEL : fault;
  }

  /** Closes the connection immediately and fails pending commands with `fault`. */
  drop(fault: NodeFault): void {
    if (this.#over) return;
    this.#over = true;
    this.#redis.disconnect();
    // A hung node would never complete a graceful close.
    this.#redis.stream?.destroy();
    this.#settleAll(fault);
  }

  /** Prefers the cause of a disconnect to the generic "closed" fault. */
  #faultOf(error: unknown): NodeFault {
    const fault = nodeFault(error);
    // `FULL` (too many clients) is the reply to one command, but also the cause of the disconnect that follows.
    if (fault === FULL) this.#fault = fault;
    return this.#explained(fault === CLOSED ? (this.#fault ?? fault) : fault);
  }

  #explained(fault: NodeFault): NodeFault {
    return this.#hasAnswered ? fault : withTlsHint(fault, this.#address.endpoint.encrypted);
  }

  #ended(): void {
    if (this.#over) return;
    this.#over = true;
    const fault = this.#explained(this.#fault ?? CLOSED);
    this.#settleAll(fault);
    this.#events.closed(fault);
  }

  #settleAll(fault: NodeFault): void {
    for (const once of [...this.#unanswered]) once({ kind: 'fault', fault });
  }
}

type ConnectionOptions = RedisOptions & { readonly replyMapping: 'legacy' };

/**
 * Disables reconnects, ready checks, client info and authentication in ioredis. This module must see those failures
 * itself, without a password in the error or output on the console.
 */
function optionsFor({ endpoint }: NodeAddress, tls: NodeTls | undefined): ConnectionOptions {
  const common: ConnectionOptions = {
    replyMapping: 'legacy',
    lazyConnect: true,
    retryStrategy: null,
    enableOfflineQueue: false,
    autoResendUnfulfilledCommands: false,
    autoResubscribe: false,
    maxRetriesPerRequest: 0,
    enableReadyCheck: false,
    disableClientInfo: true,
    connectTimeout: 0,
    protocol: 2,
  };
  const { host, port, encrypted, serverName } = endpoint;
  if (!encrypted) return { ...common, host, port };
  // A host with several names selects its certificate by SNI, which does not allow IP addresses.
  const servername = serverName ?? (isIP(host) === 0 ? host : undefined);
  return {
    ...common,
    host,
    port,
    tls: { ...(tls?.reread?.() ?? tls), ...(servername === undefined ? {} : { servername }) },
  };
}
