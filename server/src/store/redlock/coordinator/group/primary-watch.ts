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
  /** The `role-reported-time`. A restart of the Sentinel, a reset and a change of the address all set it to zero. */
  readonly ageMs: number;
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

export interface WatchTiming {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** How long a Sentinel's answer counts (T). */
  readonly confirmedMs: number;
  readonly clockRateDrift: number;
}

/** What one majority has said. Times are on this server's monotonic clock. */
export interface Confirmation {
  readonly primary: Primary;
  /** Since when each Sentinel of the majority has named the primary without a break. */
  readonly sinceMs: number;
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
export function opinionOf(replies: SentinelReplies, untilMs: number): Opinion | undefined {
  const { id, before, address, after } = replies;
  if (before.epoch !== after.epoch) return undefined;
  const { host, port } = address;
  const identity = isLeading(replies) ? '' : after.identity;
  const term = encodeURIComponent(`${after.epoch}-${host}-${port}`);
  return { sentinelId: id, primary: { host, port, term }, identity, untilMs };
}

function isLeading({ address, after }: SentinelReplies): boolean {
  return address.host !== after.host || address.port !== after.port;
}

/**
 * Finds the primary that a majority of the listed Sentinels names. `opinions` has one entry for each of them. With an
 * `identity`, a Sentinel that knows another process at that address does not count.
 */
export function confirmationOf(
  opinions: readonly (Opinion | undefined)[],
  identity?: string,
): Omit<Confirmation, 'sinceMs'> | undefined {
  const fitting = opinions
    .flatMap((each) => (each !== undefined && [identity ?? each.identity, ''].includes(each.identity) ? each : []))
    .sort((one, other) => other.untilMs - one.untilMs);
  // Two listed addresses may lead to one Sentinel, which must count once.
  const idsByTerm = new Map<string, Set<string>>();
  for (const { primary, sentinelId, untilMs } of fitting) {
    const ids = idsByTerm.getOrInsertComputed(primary.term, () => new Set()).add(sentinelId);
    if (2 * ids.size > opinions.length) return { primary, untilMs };
  }
  return undefined;
}

interface Watched {
  readonly sentinel: Sentinel;
  /** The open question. */
  question?: { readonly askedMs: number } | undefined;
  opinion?: Opinion | undefined;
  /** Since when the Sentinel has had that opinion. */
  sinceMs: number;
  /** The outcome of the last question, as a phrase that follows the Sentinel's name. */
  status: string;
}

/**
 * Keeps asking all Sentinels for the primary of their group.
 *
 * An opinion counts for `confirmedMs` from when it was asked for. Majorities intersect, so while a majority names a new
 * primary, no server gets a new confirmation of the old one.
 */
export class PrimaryWatch {
  readonly #watched: readonly Watched[];
  #timer: Timer | undefined;

  constructor(
    sentinels: readonly Sentinel[],
    private readonly timing: WatchTiming,
    /** Called after each answer, and regularly without one. */
    private readonly changed: () => void,
  ) {
    this.#watched = sentinels.map((sentinel) => ({ sentinel, sinceMs: Infinity, status: 'has not answered yet' }));
  }

  /**
   * Returns the current confirmations, which all have one term, with the earliest start first. There can be several,
   * because the majority that has named the primary longest need not be the one that answered last. `identity` is the
   * `run_id` of the process that must be the primary.
   */
  confirmations(identity?: string): readonly Confirmation[] {
    const starts = this.#watched.flatMap(({ opinion, sinceMs }) => (opinion === undefined ? [] : sinceMs));
    return starts
      .sort((one, other) => one - other)
      .flatMap((sinceMs) => {
        const opinions = this.#watched.map((each) => (each.sinceMs <= sinceMs ? each.opinion : undefined));
        const found = confirmationOf(opinions, identity);
        return found !== undefined && this.timing.clock.nowMs() < found.untilMs ? { ...found, sinceMs } : [];
      });
  }

  /** Lists what each Sentinel last said: "s1 names 10.0.0.1:6379 in epoch 3, s2 refused the connection". */
  statuses(): string {
    return this.#watched.map(({ sentinel, status }) => `${sentinel.name} ${status}`).join(', ');
  }

  start(): void {
    this.#timer = this.timing.clock.after(this.timing.confirmedMs / QUESTIONS_PER_CONFIRMATION, () => {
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
    const question = { askedMs: this.timing.clock.nowMs() };
    const open = watched.question;
    if (open !== undefined && question.askedMs < open.askedMs + this.timing.confirmedMs) return;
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

  #namedSinceMs({ opinion: previous, sinceMs }: Watched, replies: SentinelReplies, opinion?: Opinion): number {
    const { clock, clockRateDrift, confirmedMs } = this.timing;
    const resetMs = clock.nowMs() - replies.after.ageMs * (1 - clockRateDrift);
    if (!isLeading(replies)) return resetMs;
    // A leader's age is still that of the old primary. It only shows that nothing was forgotten since the last question.
    const isSame = previous !== undefined && previous.primary.term === opinion?.primary.term;
    return isSame && resetMs <= previous.untilMs - confirmedMs ? sinceMs : clock.nowMs();
  }

  #record(watched: Watched, replies: SentinelReplies, askedMs: number): void {
    const opinion = opinionOf(replies, askedMs + this.timing.confirmedMs);
    watched.sinceMs = this.#namedSinceMs(watched, replies, opinion);
    watched.opinion = opinion;
    const { id, address, after } = replies;
    const twin = this.#watched.find((other) => other.opinion?.sentinelId === id) ?? watched;
    watched.status =
      twin === watched
        ? `names ${hostPortText(address)} in epoch ${after.epoch}`
        : `is the same Sentinel as ${twin.sentinel.name}`;
  }
}
