import { fileURLToPath } from 'node:url';
import type { ConnectOptions } from '@holdfast/client';
import { Child } from '#support/child.js';
import type { CrowdCommand, CrowdCount, CrowdEvent, Line, LineMove } from './crowd-protocol.js';

const MAIN = fileURLToPath(new URL('./crowd-main.ts', import.meta.url));

/** Many clients in one process, for scale scenarios. They are not recorded in the history. */
export class CrowdProcess {
  private constructor(private readonly child: Child) {}

  static async start(): Promise<CrowdProcess> {
    const crowd = new CrowdProcess(Child.fork(MAIN));
    await crowd.#answer();
    return crowd;
  }

  /** Connects `count` more clients, and resolves when all sessions are open. */
  async join(targets: readonly string[], count: number, options: ConnectOptions = {}): Promise<void> {
    await this.#request({ kind: 'join', targets, count, options });
  }

  /** Resolves when each client holds a lease. */
  async hold(ttlMs: number): Promise<void> {
    await this.#request({ kind: 'hold', ttlMs });
  }

  /** Resolves when all requests have been sent. */
  async flood(flood: Omit<Extract<CrowdCommand, { kind: 'flood' }>, 'kind'>): Promise<void> {
    await this.#request({ kind: 'flood', ...flood });
  }

  /** Makes each client acquire leases until `enough` is called. */
  async gather(ttlMs: number): Promise<void> {
    await this.#request({ kind: 'gather', ttlMs });
  }

  async enough(): Promise<void> {
    await this.#request({ kind: 'enough' });
  }

  /** Enqueues waiters one after another. */
  async lineUp(line: Line): Promise<void> {
    await this.#request({ kind: 'line_up', ...line });
  }

  /** Resolves to the queue's events once it is empty. */
  async dissolved(): Promise<readonly LineMove[]> {
    const answer = await this.#request({ kind: 'dissolve' });
    if (answer.kind !== 'dissolved') throw new Error(`the crowd answered ${answer.kind}`);
    return answer.moves;
  }

  async count(): Promise<CrowdCount> {
    const answer = await this.#request({ kind: 'count' });
    if (answer.kind !== 'counted') throw new Error(`the crowd answered ${answer.kind}`);
    return answer;
  }

  kill(): Promise<void> {
    return this.child.kill();
  }

  #request(order: CrowdCommand): Promise<CrowdEvent> {
    const answer = this.#answer();
    this.child.send(order);
    return answer;
  }

  async #answer(): Promise<CrowdEvent> {
    const event = await this.child.nextMessage<CrowdEvent>('an answer of the crowd');
    if (event.kind === 'failed') throw new Error(`the crowd failed: ${event.why}`);
    return event;
  }
}
