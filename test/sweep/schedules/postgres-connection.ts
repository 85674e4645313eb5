import { fixedAnswerTo, notificationsOf } from '#support/postgres/virtual/connection-statements.js';
import type { SqlResult } from '#support/postgres/virtual/sql-engine.js';
import type { ConnectionOptions } from '../../../server/src/store/postgres/connection/connection.js';
import { ConnectionError, connectionError } from '../../../server/src/store/postgres/connection/connection-error.js';
import type { Row, SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import { ANSWER_FAULTS, breaks, type Fault, type Pipe, REQUEST_FAULTS, type Run } from './run.js';
import { type Host, isAlive } from './servers.js';

/** The database host at the other end of a connection. */
export interface Peer {
  readonly name: string;
  execute(call: SqlCall, done: (result: SqlResult) => void): void;
  notify(payloads: readonly string[]): void;
  /** Called when the host notices the end of the connection. */
  closed(): void;
}

/** Stands in for the store's `Connection`. Each call about leases, and its answer, is a point. */
export class ScheduledConnection {
  onNotification: ((payload: string) => void) | undefined;
  isOver = false;
  #reject: ((error: ConnectionError) => void) | undefined;
  readonly #up: Pipe;

  constructor(
    private readonly run: Run,
    readonly id: string,
    readonly server: Host,
    private readonly peer: Peer,
    readonly options: ConnectionOptions,
    private readonly onClosed: (error: ConnectionError) => void,
  ) {
    this.#up = run.newPipe();
    server.onExit.add(() => this.drop('the server has died'));
  }

  isProcess(): boolean {
    return true;
  }

  async ask(call: SqlCall): Promise<readonly Row[]> {
    if (this.isOver) throw new ConnectionError('the connection was closed', undefined);
    const payloads = notificationsOf(call);
    if (payloads === undefined) return fixedAnswerTo(call, this.id) ?? (await this.#exchange(call));
    this.peer.notify(payloads);
    return [];
  }

  /** A call that is under way still runs, as if the request to cancel it were lost. */
  drop(why: string): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#up(() => this.peer.closed());
    if (!isAlive(this.server)) return;
    const error = new ConnectionError(why, undefined);
    this.#reject?.(error);
    this.onClosed(error);
  }

  #exchange(call: SqlCall): Promise<readonly Row[]> {
    const { run, peer } = this;
    const { clock } = this.server;
    const name = nameOf(call);
    const pass = (pipe: Pipe, label: string, faults: readonly Fault[], deliver: () => void): void => {
      const fault = name === undefined ? undefined : run.choose(label, faults);
      if (fault !== 'reset') pipe(deliver, fault);
      if (breaks(fault)) run.send(() => this.drop('the connection was reset'));
    };
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      const overdue = clock.after(this.options.deadlineMs, () => {
        if (!this.isOver) run.choose(`${clock.name} gives up ${name}`);
        this.drop('it does not answer');
      });
      const answer = (result: SqlResult): void => {
        const said = `${name}: ${summaryOf(result)}`;
        if (this.isOver) return void (name && run.choose(`${peer.name} runs a late ${said}`));
        pass(run.newPipe(), `${peer.name} > ${clock.name} ${said}`, ANSWER_FAULTS, () => {
          if (this.isOver) return;
          overdue.cancel();
          if (result instanceof Error) reject(connectionError(result));
          else resolve(result);
        });
      };
      pass(this.#up, `${clock.name} > ${peer.name} ${name}`, REQUEST_FAULTS, () => peer.execute(call, answer));
    });
  }
}

/** Names a call that is a point, which logins, checks of hosts, heartbeats and pings are not. */
function nameOf({ plan, text, values }: SqlCall): string | undefined {
  if (values.every((value) => value === '{}') || plan?.startsWith('heartbeat')) return undefined;
  return plan?.split(' ', 1)[0] ?? /holdfast\.(\w+)/.exec(text)?.[1];
}

function summaryOf(result: SqlResult): string {
  if (result instanceof Error) return 'error';
  return result.map(([, outcome]) => (/^[a-z]{4,}$/.test(outcome ?? '') ? outcome : 'row')).join() || 'nothing';
}
