import type { CoreContext } from './core-context.js';
import { MAX_MESSAGE_BYTES } from './store-port.js';
import { Deadline } from './structures/timer-queue.js';

/** So many messages a second go singly, which servers of every version read. Further ones go in bundles. */
const SINGLY_A_SECOND = 500;
const MOST_BYTES_A_SECOND = 2_000_000;
const SECOND_MS = 1_000;
/** Stands before each message of a bundle. No message contains it: names have no control characters, and JSON escapes them. */
const SEPARATOR = '\u001e';

/** Says to the other servers on the store what comes up in one turn, in one call. What is too much is not said: all of it is hints. */
export class ServerMessages {
  readonly #ctx: Pick<CoreContext, 'clock' | 'nowMs' | 'ports' | 'timers'>;
  readonly #second = new Deadline<ServerMessages>(this, (messages) => messages.#secondOver());
  #said = 0;
  #saidBytes = 0;
  #unsent: string[] = [];
  /** What still fits into the last unsent message; nothing unless that is a bundle. */
  #roomBytes = 0;

  constructor(ctx: Pick<CoreContext, 'clock' | 'nowMs' | 'ports' | 'timers'>) {
    this.#ctx = ctx;
  }

  /** Whether there is anybody to talk to. */
  get areHeard(): boolean {
    return this.#ctx.ports.store.tell !== undefined;
  }

  say(text: string): void {
    const bytes = Buffer.byteLength(text);
    if (!this.areHeard || bytes > MAX_MESSAGE_BYTES || this.#saidBytes + bytes > MOST_BYTES_A_SECOND) return;
    if (this.#second.index < 0) this.#ctx.timers.set(this.#second, this.#ctx.nowMs() + SECOND_MS);
    if (this.#unsent.length === 0) this.#ctx.clock.atTurnEnd(() => this.#send());
    this.#said += 1;
    this.#saidBytes += bytes;
    if (this.#said <= SINGLY_A_SECOND || bytes === MAX_MESSAGE_BYTES) {
      this.#unsent.push(text);
      this.#roomBytes = 0;
      return;
    }
    const fits = bytes < this.#roomBytes;
    this.#unsent.push(`${fits ? this.#unsent.pop() : ''}${SEPARATOR}${text}`);
    this.#roomBytes = (fits ? this.#roomBytes : MAX_MESSAGE_BYTES) - SEPARATOR.length - bytes;
  }

  #send(): void {
    const messages = this.#unsent;
    this.#unsent = [];
    this.#roomBytes = 0;
    this.#ctx.ports.store.tell?.(messages);
  }

  #secondOver(): void {
    this.#said = 0;
    this.#saidBytes = 0;
  }
}

/** The messages in what another server has said. */
export function unbundled(text: string): readonly string[] {
  return text.startsWith(SEPARATOR) ? text.split(SEPARATOR).slice(1) : [text];
}

/** The value of a message; `undefined` for one that is no JSON, as those of a later version may be. */
export function parsedMessage(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
