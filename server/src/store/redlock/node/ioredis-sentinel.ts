import type { MasterEntry, Sentinel, SentinelAnswer } from '../coordinator/group/primary-watch.js';
import type { HostPort, NodeFault } from '../coordinator/nodes/node-state.js';
import { Connection, type Endpoint, type Outcome } from './connection.js';
import { asSentinelFault, CLOSED } from './node-fault.js';

const MALFORMED: NodeFault = { kind: 'error', message: 'sent a malformed reply' };
/** A host name or an IP address. Other text must not reach a tag or a message. */
const HOST = /^[\w.:%-]{1,255}$/;

/** Asks one Sentinel for the primary of a group. Keeps its connection until a question fails. */
export class IoredisSentinel implements Sentinel {
  #connection: Connection | undefined;
  /** Resolves when the connection is ready for questions, or to the reason why it is not. */
  #ready: Promise<NodeFault | undefined> | undefined;

  constructor(
    readonly name: string,
    private readonly group: string,
    private readonly endpoint: Endpoint,
  ) {}

  ask(answered: (answer: SentinelAnswer) => void): void {
    const connection = this.#connection ?? this.#connect();
    void this.#question(connection).then((answer) => {
      // A new connection looks up the host again, and uses the current credentials.
      if (answer.kind === 'fault' && this.#connection === connection) this.disconnect();
      if (answer.kind === 'replies') answered(answer);
      else answered({ ...answer, fault: { ...answer.fault, message: asSentinelFault(answer.fault.message) } });
    });
  }

  disconnect(): void {
    this.#connection?.drop(CLOSED);
    this.#connection = undefined;
  }

  #connect(): Connection {
    const { promise, resolve: settle } = Promise.withResolvers<NodeFault | undefined>();
    this.#ready = promise;
    const connection: Connection = new Connection(this.endpoint, {
      opened: () => settle(connection.logIn()),
      closed: (fault) => {
        if (this.#connection === connection) this.#connection = undefined;
        settle(fault);
      },
    });
    this.#connection = connection;
    return connection;
  }

  async #question(connection: Connection): Promise<SentinelAnswer> {
    const fault = await this.#ready;
    return fault === undefined ? askForPrimary(connection, this.group) : { kind: 'fault', fault };
  }
}

/** Asks a Sentinel for a group's primary, over a connection that has logged in. */
export async function askForPrimary(connection: Connection, group: string): Promise<SentinelAnswer> {
  const commands = [['myid'], ['master', group], ['get-master-addr-by-name', group], ['master', group]];
  return readAnswer(await Promise.all(commands.map((args) => connection.ask('sentinel', ...args))));
}

function readAnswer(outcomes: readonly Outcome[]): SentinelAnswer {
  const failed = outcomes.find((outcome) => outcome.kind === 'fault');
  if (failed !== undefined) return failed;
  const [id, first, pair, last] = outcomes.map((outcome) => (outcome.kind === 'reply' ? outcome.reply : undefined));
  const [host, port] = Array.isArray(pair) ? pair : [];
  const [before, address, after] = [readMaster(first), readAddress(host, port), readMaster(last)];
  if (typeof id !== 'string' || !before || !address || !after) return { kind: 'fault', fault: MALFORMED };
  return { kind: 'replies', id, before, address, after };
}

/** Reads a reply that alternates names and values, as that of `SENTINEL MASTER` does. */
export function readFields(reply: unknown): ReadonlyMap<string, string> {
  const parts = Array.isArray(reply) ? reply.map(String) : [];
  return new Map(parts.flatMap((name, at) => (at % 2 === 0 ? [[name, parts[at + 1] ?? ''] as const] : [])));
}

function readMaster(reply: unknown): MasterEntry | undefined {
  const fields = readFields(reply);
  const address = readAddress(fields.get('ip'), fields.get('port'));
  const [epoch = '', identity] = [fields.get('config-epoch'), fields.get('runid')];
  // The age is negative if the Sentinel's clock was set back.
  const ageMs = Math.max(0, Number(fields.get('role-reported-time')));
  const isValid = /^\d+$/.test(epoch) && identity !== undefined && Number.isFinite(ageMs);
  return address && isValid ? { ...address, epoch, identity, ageMs } : undefined;
}

function readAddress(host: unknown, portText: unknown): HostPort | undefined {
  const port = Number(portText);
  const isPort = Number.isInteger(port) && port > 0 && port < 65_536;
  return typeof host === 'string' && HOST.test(host) && isPort ? { host, port } : undefined;
}
