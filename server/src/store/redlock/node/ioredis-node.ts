import type { Clock, Random, Timer } from '../../../core/ports/index.js';
import { reconnectDelayMs } from '../../../core/time/backoff.js';
import { replyTimeout } from '../../../core/time/reply-timeout.js';
import {
  type BatchOperation,
  type BatchReply,
  type ControlCommand,
  type ControlReply,
  isSameProcess,
  MAX_ENTRIES,
  type NodeBatch,
  type NodeFacts,
  type NodeFault,
  type NodeId,
  type NodeListener,
  type RedisNode,
} from '../coordinator/nodes/redis-node.js';
import { type RedlockSettings, sharesKeys } from '../coordinator/settings.js';
import { Connection, type Endpoint, type Outcome } from './connection.js';
import { HintListener, MESSAGE } from './hints.js';
import type { NodeAddress, NodeTls } from './node-address.js';
import { type Inspection, inspect } from './node-info.js';
import { lockPattern, nodeKeys } from './node-keys.js';
import { payloadOf, readBatchReply } from './scripts/batch-scripts.js';
import { configurationText, runControlCommand } from './scripts/control-scripts.js';
import { type ScriptConstants, type ScriptName, type ScriptShas, scriptTexts } from './scripts/script-texts.js';

/** How long connecting, and each verification, may take. */
const VERIFY_DEADLINE_MS = 3_000;
const CHECK_EVERY_MS = 5_000;
/** The shorter check interval for an unusable node, and the longest delay before reconnecting. */
const RECHECK_EVERY_MS = 1_000;
/** Messages between servers are dropped while this many commands are unanswered, because extensions queue behind them. */
const MAX_MESSAGE_BACKLOG = 4_096;

const MOVED: NodeFault = { kind: 'unreachable', message: 'has moved: its address now leads to another Redis' };

export interface IoredisNodeOptions {
  readonly id: NodeId;
  readonly address: NodeAddress;
  readonly tls: NodeTls | undefined;
  readonly clusterId: string;
  /** Identifies this server process in the nodes' waiter lists. */
  readonly serverId: string;
  readonly settings: Pick<RedlockSettings, 'windowMs' | 'ballotMs' | 'stampTtlMs' | 'keyTemplate' | 'configuration'>;
  readonly clock: Clock;
  readonly random: Random;
}

/** A verified Redis process, and the scripts that are bound to it. */
interface Verified {
  /** Changes when Redis restarts. `promotion` changes when a replica becomes the primary. */
  readonly identity: string;
  readonly promotion: string;
  readonly shas: ScriptShas;
}

/**
 * Runs the Redlock store's Lua scripts on one Redis through ioredis, and reconnects when needed. Calls fail until the
 * node is verified: `INFO` shows a suitable Redis, and the scripts are loaded. Verification is repeated periodically,
 * to notice a restart or promotion. Every call is answered exactly once, at the latest on `reconnect` or `close`.
 */
export class IoredisNode implements RedisNode {
  readonly id: NodeId;
  readonly #options: IoredisNodeOptions;
  readonly #endpoint: Endpoint;
  #listener: NodeListener | undefined;
  #hints: HintListener | undefined;
  #connection: Connection | undefined;
  #verified: Verified | undefined;
  /** The fault that calls get while the node is unverified. */
  #fault: NodeFault = { kind: 'unreachable', message: 'is not connected yet' };
  #reportedFault: NodeFault | undefined;
  /** Numbers the verifications, so that results of superseded ones are ignored. */
  #round = 0;
  #failures = 0;
  /** The single timer for the next deadline, check or reconnect. */
  #timer: Timer | undefined;
  /** Set while `reconnectIfMoved` has a connection open, and closes it. */
  #endAddressCheck: (() => void) | undefined;

  constructor(options: IoredisNodeOptions) {
    this.id = options.id;
    this.#options = options;
    this.#endpoint = { address: options.address, tls: options.tls };
  }

  open(listener: NodeListener): void {
    if (this.#listener !== undefined) throw new Error(`node ${this.id} is open already`);
    this.#listener = listener;
    const ports = { ...this.#options, publish: (text: string) => this.#publish(text) };
    this.#hints = new HintListener(this.#endpoint, nodeKeys(ports.clusterId).hints, listener, ports);
    this.#connect();
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    if (batch.entries.length > MAX_ENTRIES) {
      const message = `was given ${batch.entries.length} entries at once; at most ${MAX_ENTRIES}`;
      answered({ kind: 'fault', fault: { kind: 'overloaded', message } });
      return;
    }
    const payload = tryCodec(() => payloadOf(batch));
    if (payload.kind === 'fault') {
      answered(payload);
      return;
    }
    const { entries, longestMs } = payload.value;
    // The stamp names the membership and data that the node needs to vote. `longestMs` is the longest expiry.
    const args = [entries, this.#options.serverId, batch.expectedStamps?.[this.id] ?? '', longestMs];
    if (batch.notAfterUs !== undefined) args.push(String(batch.notAfterUs));
    this.#run(batch.operation, args, (outcome) => {
      answered(outcome.kind === 'fault' ? outcome : flat(tryCodec(() => readBatchReply(batch, outcome.reply))));
    });
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    void runControlCommand(command, (name, args) => new Promise((resolve) => this.#run(name, args, resolve))).then(
      answered,
    );
  }

  get messagingFault(): string | undefined {
    return this.#hints?.fault;
  }

  broadcast(message: string): void {
    if ((this.#connection?.backlog ?? 0) < MAX_MESSAGE_BACKLOG) this.#publish(`${MESSAGE}${message}`);
  }

  #publish(text: string): void {
    if (this.#verified === undefined) return;
    const { hints } = nodeKeys(this.#options.clusterId);
    this.#connection?.send('publish', [hints, text], () => undefined);
  }

  reconnect(): void {
    const connection = this.#connection;
    if (connection !== undefined) this.#lost({ kind: 'timed_out', message: 'did not answer; reconnecting' });
  }

  reconnectIfMoved(): void {
    const verified = this.#verified;
    if (verified === undefined || this.#endAddressCheck !== undefined) return;
    const end = (): void => {
      if (this.#endAddressCheck === end) this.#endAddressCheck = undefined;
      deadline.cancel();
      second.drop(MOVED);
    };
    const compare = async (): Promise<void> => {
      const found = (await second.introduce()) === undefined ? await verify(second) : undefined;
      end();
      const hasMoved = found?.kind === 'fit' && found.facts.identity !== verified.identity;
      if (hasMoved && this.#verified === verified) this.#lost(MOVED);
    };
    const deadline = replyTimeout(this.#options.clock, VERIFY_DEADLINE_MS, end);
    const second = new Connection(this.#endpoint, { opened: () => void compare(), closed: end });
    this.#endAddressCheck = end;
  }

  async close(): Promise<void> {
    this.#end({ kind: 'unreachable', message: 'is disconnected' });
  }

  #run(name: ScriptName, args: readonly (string | Buffer)[], settle: (outcome: Outcome) => void): void {
    const verified = this.#verified;
    const connection = this.#connection;
    if (verified === undefined || connection === undefined) {
      settle({ kind: 'fault', fault: this.#fault });
      return;
    }
    connection.send('evalsha', [verified.shas[name], '0', ...args], (outcome) => {
      if (outcome.kind === 'fault') this.#suspect(verified, outcome.fault);
      // A vote does not count if the verification was invalidated meanwhile, although the node did run the script.
      const stale = outcome.kind === 'reply' && this.#verified !== verified;
      settle(stale ? uncertainOutcome(this.#fault) : outcome);
    });
  }

  /** Verifies the node again after a fault that suggests a restart or role change. */
  #suspect(verified: Verified, fault: NodeFault): void {
    const doubtful = fault.kind === 'read_only' || fault.kind === 'unverified' || fault.kind === 'loading';
    if (!doubtful || this.#verified !== verified || this.#connection === undefined) return;
    this.#down(fault);
    void this.#verify(this.#connection);
  }

  #connect(): void {
    const connection: Connection = new Connection(this.#endpoint, {
      opened: () => void this.#introduce(connection),
      closed: (fault) => {
        if (this.#connection === connection) this.#lost(fault);
      },
    });
    this.#connection = connection;
    this.#watch('could not be connected to');
  }

  /** Logs in on a new connection, and then verifies the node. */
  async #introduce(connection: Connection): Promise<void> {
    this.#watch('could not be verified');
    const refused = await connection.introduce();
    if (this.#connection !== connection) return;
    if (refused === undefined) await this.#verify(connection);
    else this.#lost(refused);
  }

  async #verify(connection: Connection): Promise<void> {
    this.#round += 1;
    const round = this.#round;
    const superseded = (): boolean => this.#round !== round || this.#connection !== connection;
    this.#watch('could not be verified');
    const inspection = await verify(connection);
    if (superseded()) return;
    if (inspection.kind === 'unfit') return this.#unfit(inspection.fault);
    const { facts } = inspection;
    if (this.#verified !== undefined && isSameProcess(this.#verified, facts)) return this.#passed(facts);
    if (this.#verified !== undefined) {
      this.#down({ kind: 'unverified', message: 'has restarted or changed its role' });
    }
    const loaded = await loadScripts(connection, scriptConstants(this.#options, facts.identity));
    if (superseded()) return;
    if (loaded.kind === 'fault') return this.#unfit(loaded.fault);
    this.#verified = { identity: facts.identity, promotion: facts.promotion, shas: loaded.shas };
    this.#passed(facts);
    // The listener may have rejected the node in `#passed`.
    if (this.#verified === undefined) return;
    this.#failures = 0;
    this.#hints?.start();
  }

  #passed(facts: NodeFacts): void {
    this.#next(CHECK_EVERY_MS, () => this.#check());
    const unwanted = this.#listener?.verified(facts);
    if (unwanted !== undefined) this.#unfit(unwanted);
    else this.#reportedFault = undefined;
  }

  /** Retries an unsuitable node over a new connection, because after a failover its address leads to another Redis. */
  #unfit(fault: NodeFault): void {
    this.#next(RECHECK_EVERY_MS, () => {
      this.#end(fault);
      this.#connect();
    });
    this.#down(fault);
  }

  #check(): void {
    if (this.#connection !== undefined) void this.#verify(this.#connection);
  }

  /** Drops the connection and reconnects after a backoff. */
  #lost(fault: NodeFault): void {
    this.#end(fault);
    this.#next(reconnectDelayMs(this.#failures, this.#options.random, RECHECK_EVERY_MS), () => this.#connect());
    this.#failures += 1;
    this.#down(fault);
  }

  /** Closes all connections, and fails pending calls with `fault`. */
  #end(fault: NodeFault): void {
    this.#timer?.cancel();
    this.#verified = undefined;
    this.#fault = fault;
    const connection = this.#connection;
    this.#connection = undefined;
    this.#hints?.stop();
    this.#endAddressCheck?.();
    connection?.drop(fault);
  }

  /** Makes calls fail with `fault`, and tells the listener unless the same fault was already reported. */
  #down(fault: NodeFault): void {
    this.#verified = undefined;
    this.#fault = fault;
    const reported = this.#reportedFault;
    if (reported?.kind === fault.kind && reported.message === fault.message) return;
    this.#reportedFault = fault;
    this.#listener?.down(fault);
  }

  /** Drops the connection unless the current step ends, and so replaces the timer, before the deadline. */
  #watch(what: string): void {
    const message = `${what} within ${VERIFY_DEADLINE_MS} ms`;
    this.#timer?.cancel();
    this.#timer = replyTimeout(this.#options.clock, VERIFY_DEADLINE_MS, () =>
      this.#lost({ kind: 'timed_out', message: `${message}${this.#connection?.timeoutHint ?? ''}` }),
    );
  }

  #next(delayMs: number, action: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#options.clock.after(delayMs, action);
  }
}

/** Returns the constants that bind scripts to one Redis process. */
export function scriptConstants(options: IoredisNodeOptions, identity: string): ScriptConstants {
  const { address, clusterId, settings } = options;
  const { windowMs, ballotMs, stampTtlMs, keyTemplate } = settings;
  return {
    identity,
    database: address.database,
    clusterId,
    configuration: configurationText(settings.configuration),
    windowMs,
    ballotMs,
    stampTtlMs,
    sharedKeys: sharesKeys(settings),
    lockPattern: lockPattern(keyTemplate),
  };
}

/** Wraps the fault as `error`, because its own kind could imply that the node ran nothing. */
function uncertainOutcome({ message }: NodeFault): Outcome {
  return { kind: 'fault', fault: { kind: 'error', message: `answered while unverified: ${message}` } };
}

type CodecResult<T> =
  { readonly kind: 'value'; readonly value: T } | { readonly kind: 'fault'; readonly fault: NodeFault };

function tryCodec<T>(act: () => T): CodecResult<T> {
  try {
    return { kind: 'value', value: act() };
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    return { kind: 'fault', fault: { kind: 'error', message: `had a protocol error: ${message}` } };
  }
}

function flat<V extends BatchOperation>(read: CodecResult<BatchReply<V>>): BatchReply<V> {
  return read.kind === 'value' ? read.value : read;
}

/** Reads `INFO` and checks that the node is suitable. */
async function verify(connection: Connection): Promise<Inspection> {
  const outcome = await connection.ask('info');
  if (outcome.kind === 'fault') return { kind: 'unfit', fault: outcome.fault };
  return inspect(String(outcome.reply));
}

type Loaded =
  { readonly kind: 'loaded'; readonly shas: ScriptShas } | { readonly kind: 'fault'; readonly fault: NodeFault };

/**
 * Loads all Lua scripts into the node. Their text includes the id of the verified Redis process, so any other process
 * does not know their SHAs and runs nothing.
 */
async function loadScripts(connection: Connection, constants: ScriptConstants): Promise<Loaded> {
  const loading = scriptTexts(constants).map(async ([name, text]) => {
    const outcome = await connection.ask('script', 'load', text);
    return { name, outcome };
  });
  const shas: Record<string, string> = {};
  for (const { name, outcome } of await Promise.all(loading)) {
    if (outcome.kind === 'fault') return outcome;
    shas[name] = String(outcome.reply);
  }
  return { kind: 'loaded', shas: shas as ScriptShas };
}
