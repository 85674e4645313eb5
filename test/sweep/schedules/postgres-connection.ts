import { fixedAnswerTo, notificationsOf } from '#support/postgres/virtual/connection-statements.js';
import type { SqlResult } from '#support/postgres/virtual/sql-engine.js';
import type { ConnectionOptions } from '../../../server/src/store/postgres/connection/connection.js';
import { ConnectionError, connectionError } from '../../../server/src/store/postgres/connection/connection-error.js';
import type { Row, SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import { ANSWER_FAULTS, breaks, type Fault, type Pipe, REQUEST_FAULTS, type Run } from './run.js';
import { type Host, isAlive } from './servers.js';

const DOWN_FAULTS: readonly Fault[] = [...ANSWER_FAULTS, 'last'];

/** The database host at the other end of a connection. */
export interface Peer {
  readonly name: string;
  /** Whether the path to this host can be slow. */
  readonly lags: boolean;
  chooseBackground(label: string, faults: readonly Fault[]): Fault | undefined;
  execute(call: SqlCall, done: (result: SqlResult) => void): void;
  notify(payloads: readonly string[]): void;
  /** Called when the host notices the end of the connection. */
  closed(): void;
}

/** Stands in for the store's `Connection`. The login, each call and each answer are points. */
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
    this.#up = run.newPipe({ lags: peer.lags });
    server.onExit.add(() => this.drop('the server has died'));
  }

  async logIn(): Promise<void> {
    await this.#exchange('login', (answer) => answer([]));
  }

  isProcess(): boolean {
    return true;
  }

  async ask(call: SqlCall): Promise<readonly Row[]> {
    if (this.isOver) throw new ConnectionError('the connection was closed', undefined);
    const payloads = notificationsOf(call);
    if (payloads !== undefined) this.peer.notify(payloads);
    const fixed = payloads === undefined ? fixedAnswerTo(call, this.id) : [];
    if (fixed === undefined) return await this.#exchange(nameOf(call), (answer) => this.peer.execute(call, answer));
    return this.run.lagMs === 0 ? fixed : await this.#exchange('check', (answer) => answer(fixed));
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

  #exchange(name: string, serve: (answer: (result: SqlResult) => void) => void): Promise<readonly Row[]> {
    const { run, peer } = this;
    const { clock } = this.server;
    const isBackground = /^(login|check|heartbeat)$/.test(name);
    const reset = (): void => this.drop('the connection was reset');
    const pass = (pipe: Pipe, label: string, faults: readonly Fault[], deliver: () => void): void => {
      const fault = isBackground ? peer.chooseBackground(label, faults) : run.choose(label, faults);
      const arrive = (): void => {
        deliver();
        if (fault === 'last') reset();
      };
      if (fault !== 'reset') pipe(arrive, fault);
      if (breaks(fault)) run.newPipe({ to: clock })(reset);
    };
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      const overdue = clock.after(this.options.deadlineMs, () => {
        if (!this.isOver) run.choose(`${clock.name} gives up ${name}`);
        this.drop('it does not answer');
      });
      const answer = (result: SqlResult): void => {
        const said = `${name}: ${summaryOf(result)}`;
        if (this.isOver) return void (isBackground || run.choose(`${peer.name} runs a late ${said}`));
        pass(run.newPipe({ lags: peer.lags, to: clock }), `${peer.name} > ${clock.name} ${said}`, DOWN_FAULTS, () => {
          if (this.isOver) return;
          overdue.cancel();
          if (result instanceof Error) reject(connectionError(result));
          else resolve(result);
        });
      };
      pass(this.#up, `${clock.name} > ${peer.name} ${name}`, REQUEST_FAULTS, () => serve(answer));
    });
  }
}

/** Names a call. Checks of hosts, pings and the statements after a login are all a `check`. */
function nameOf({ plan, text, values }: SqlCall): string {
  if (values.every((value) => value === '{}')) return 'check';
  return plan?.split(' ', 1)[0] ?? /holdfast\.(\w+)/.exec(text)?.[1] ?? 'check';
}

function summaryOf(result: SqlResult): string {
  if (result instanceof Error) return 'error';
  return result.map(([, outcome]) => (/^[a-z]{4,}$/.test(outcome ?? '') ? outcome : 'row')).join() || 'nothing';
}
