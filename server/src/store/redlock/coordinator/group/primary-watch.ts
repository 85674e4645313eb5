import type { Clock, Timer } from '../../../../core/ports/index.js';
import { type HostPort, hostPortText, type NodeFault, type Primary } from '../nodes/node-state.js';

/** How many times each Sentinel is asked while one confirmation lasts. */
const QUESTIONS_PER_CONFIRMATION = 6;

/** The fields of `SENTINEL MASTER` that identify a primary. */
export interface MasterEntry extends HostPort {
  /** The `config-epoch`, which every failover raises. */
  readonly epoch: string;
  /** The primary's `run_id`. Empty for up to ten seconds after a failover. */
  readonly identity: string;
}

/** A Sentinel's replies to `MYID`, `MASTER`, `GET-MASTER-ADDR-BY-NAME` and `MASTER`, sent in that order. */
export interface SentinelReplies {
  readonly kind: 'replies';
  readonly id: string;
  readonly before: MasterEntry;
  readonly address: HostPort;
  readonly after: MasterEntry;
}

export type SentinelAnswer = SentinelReplies | { readonly kind: 'fault'; readonly fault: NodeFault };

/** The interface to one Sentinel. */
export interface Sentinel {
  /** Its name in messages. */
  readonly name: string;
  /** Asks for the group's primary, and connects first if necessary. Only one question is open at a time. */
  ask(answered: (answer: SentinelAnswer) => void): void;
  /** Drops the connection. The open question may then go unanswered. */
  disconnect(): void;
}

export interface Confirmation {
  readonly primary: Primary;
  /** On this server's monotonic clock. */
  readonly untilMs: number;
}

/** What one Sentinel has said. */
export interface Opinion {
  readonly sentinelId: string;
  readonly primary: Primary;
  /** Empty if the Sentinel does not know the process yet. */
  readonly identity: string;
  /** When the opinion stops counting. */
  readonly untilMs: number;
}

/**
 * Reads a Sentinel's replies. While a Sentinel leads a failover, its `MASTER` pairs the new epoch with the old primary,
 * so the address must come from the other command. Returns `undefined` if the epoch changed between the commands.
 */
export function opinionOf({ id, before, address, after }: SentinelReplies, untilMs: number): Opinion | undefined {
  if (before.epoch !== after.epoch) return undefined;
  const { host, port } = address;
  const identity = host === after.host && port === after.port ? after.identity : '';
  const term = encodeURIComponent(`${after.epoch}-${host}-${port}`);
  return { sentinelId: id, primary: { host, port, term }, identity, untilMs };
}

/**
 * Finds the primary that a majority of the listed Sentinels names. `opinions` has one entry for each of them. With an
 * `identity`, a Sentinel that knows another process at that address does not count.
 */
export function confirmationOf(
  opinions: readonly (Opinion | undefined)[],
  identity?: string,
): Confirmation | undefined {
  const fitting = opinions
    .flatMap((each) => (each !== undefined && [identity ?? each.identity, ''].includes(each.identity) ? each : []))
    .sort((one, other) => other.untilMs - one.untilMs);
  // Two listed addresses may lead to one Sentinel, which must count once.
  const idsByTerm = new Map<string, Set<string>>();
  for (const { primary, sentinelId, untilMs } of fitting) {
    const ids = (idsByTerm.get(primary.term) ?? new Set()).add(sentinelId);
    if (2 * ids.size > opinions.length) return { primary, untilMs };
    idsByTerm.set(primary.term, ids);
  }
  return undefined;
}

interface Watched {
  readonly sentinel: Sentinel;
  /** The open question. */
  question?: { readonly askedMs: number } | undefined;
  opinion?: Opinion | undefined;
  /** The outcome of the last question, as a phrase that follows the Sentinel's name. */
  status: string;
}

/**
 * Keeps asking all Sentinels for the primary of their group.
 *
 * An opinion counts for `confirmedMs` from when it was asked for. Majorities intersect, and a Sentinel never returns to
 * an earlier epoch. So `confirmedMs` after one server has confirmed a new primary, no server confirms the old one.
 */
export class PrimaryWatch {
  readonly #watched: readonly Watched[];
  #timer: Timer | undefined;

  constructor(
    sentinels: readonly Sentinel[],
    private readonly confirmedMs: number,
    private readonly clock: Pick<Clock, 'nowMs' | 'after'>,
    /** Called after each answer, and regularly without one. */
    private readonly changed: () => void,
  ) {
    this.#watched = sentinels.map((sentinel) => ({ sentinel, status: 'has not answered yet' }));
  }

  /** Returns the current confirmation, if any. `identity` is the `run_id` of the process that must be the primary. */
  confirmation(identity?: string): Confirmation | undefined {
    const opinions = this.#watched.map(({ opinion }) => opinion);
    const confirmation = confirmationOf(opinions, identity);
    return confirmation !== undefined && this.clock.nowMs() < confirmation.untilMs ? confirmation : undefined;
  }

  /** Lists what each Sentinel last said: "s1 names 10.0.0.1:6379 in epoch 3, s2 refused the connection". */
  statuses(): string {
    return this.#watched.map(({ sentinel, status }) => `${sentinel.name} ${status}`).join(', ');
  }

  start(): void {
    this.#timer = this.clock.after(this.confirmedMs / QUESTIONS_PER_CONFIRMATION, () => {
      this.start();
      this.changed();
    });
    for (const watched of this.#watched) this.#ask(watched);
  }

  stop(): void {
    this.#timer?.cancel();
    for (const watched of this.#watched) {
      watched.question = undefined;
      watched.sentinel.disconnect();
    }
  }

  #ask(watched: Watched): void {
    const question = { askedMs: this.clock.nowMs() };
    const open = watched.question;
    if (open !== undefined && question.askedMs < open.askedMs + this.confirmedMs) return;
    watched.question = question;
    if (open !== undefined) {
      watched.status = 'does not answer';
      watched.sentinel.disconnect();
    }
    watched.sentinel.ask((answer) => {
      if (watched.question !== question) return;
      watched.question = undefined;
      if (answer.kind === 'fault') watched.status = answer.fault.message;
      else this.#record(watched, answer, question.askedMs);
      this.changed();
    });
  }

  #record(watched: Watched, replies: SentinelReplies, askedMs: number): void {
    watched.opinion = opinionOf(replies, askedMs + this.confirmedMs);
    const { id, address, after } = replies;
    const twin = this.#watched.find((other) => other.opinion?.sentinelId === id) ?? watched;
    watched.status =
      twin === watched
        ? `names ${hostPortText(address)} in epoch ${after.epoch}`
        : `is the same Sentinel as ${twin.sentinel.name}`;
  }
}
