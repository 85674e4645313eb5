import type { Random } from '../../../../core/ports/index.js';
import type { ControlCommand, ControlOutcome, PollResult } from '../nodes/control-command.js';
import type { NodeFacts, NodeReplyStatus } from '../nodes/redis-node.js';
import { type MembershipStamp, type NodeTag, nodeTag, tagOf } from './cluster-record.js';

/** A node is polled at least this often, and at least `POLLS_PER_STAMP_TTL` times before its stamp would expire. */
const POLL_MS = 2_000;
const POLLS_PER_STAMP_TTL = 4;
/** The minimum interval between polls, for example after one that got no answer. */
const POLL_RETRY_MS = 100;
const NONCE_BYTES = 6;
/** How many of a node's tags are remembered. */
const MAX_KNOWN = 16;

/** What a server reports in each poll: its longest TTL, its id, and the voting members that it reaches (`sees`). */
export type PollReport = Pick<
  Extract<ControlCommand, { readonly kind: 'poll' }>,
  'maxTtlMs' | 'server' | 'sees' | 'sentinels' | 'keyTemplate'
>;

/**
 * Tracks whether the Redis at one node's address still has its data, and decides when to poll or retag it.
 *
 * A tag is a random id of the node's data, replaced whenever that data may be incomplete. A stamp is the tag plus the
 * key of the cluster record (membership) that the node stores; every reply carries it. A poll reads that record, renews
 * the stamp's TTL, and tags data that has no valid tag.
 */
export class TagTracker {
  #facts: NodeFacts | undefined;
  #stamp: MembershipStamp | undefined;
  /** The tag in the current stamp. */
  #tag: NodeTag | undefined;
  #lastPoll: PollResult | undefined;
  #polledStamp: MembershipStamp | undefined;
  /** The stamp that was known when the last poll was sent. */
  #askedStamp: MembershipStamp | undefined;
  /** When the last poll was answered. `#askedMs` is when the last poll was sent. */
  #polledMs = Number.NEGATIVE_INFINITY;
  #askedMs = Number.NEGATIVE_INFINITY;
  /** A poll is due until one has been answered at or after this time. */
  #neededMs = Number.NEGATIVE_INFINITY;
  /** The maximum TTL in the last poll that was sent. `#reportedTtlMs` is that of the last one that was answered. */
  #sentTtlMs = 0;
  #reportedTtlMs = 0;
  #sinceMs = Number.POSITIVE_INFINITY;
  /** Whether the node must be retagged before its stamp is trusted again. */
  #distrusted = false;
  #known: readonly NodeTag[] = [];

  readonly #pollEveryMs: number;

  constructor(
    private readonly random: Pick<Random, 'bytes'>,
    stampTtlMs: number,
  ) {
    this.#pollEveryMs = Math.min(POLL_MS, stampTtlMs / POLLS_PER_STAMP_TTL);
  }

  /** The current tag; `undefined` until the connected process has been polled, and while it is distrusted. */
  get tag(): NodeTag | undefined {
    return this.#lastPoll === undefined || this.#distrusted ? undefined : this.#tag;
  }

  get stamp(): MembershipStamp | undefined {
    return this.tag === undefined ? undefined : this.#stamp;
  }

  /**
   * When waits for lost leases begin: when this server first saw the current tag, or later if another primary of a group
   * may have been confirmed since. Infinity if there is no tag.
   */
  get sinceMs(): number {
    if (this.tag === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(this.#sinceMs, this.#facts?.tenure?.waitsFromMs() ?? this.#sinceMs);
  }

  get lastPoll(): PollResult | undefined {
    return this.#lastPoll;
  }

  /** Whether the last poll has read the record that the current stamp names. Any reply can change the stamp. */
  get isRecordRead(): boolean {
    return this.#polledStamp === this.#stamp;
  }

  /** The maximum TTL that the last poll has stored on the node. */
  get reportedTtlMs(): number {
    return this.#reportedTtlMs;
  }

  /** Makes a poll due at once, unless the last one has carried at least this maximum TTL. Returns whether it did so. */
  requestTtlReport(ttlMs: number): boolean {
    if (this.#sentTtlMs >= ttlMs) return false;
    this.#askedMs = Number.NEGATIVE_INFINITY;
    return true;
  }

  /** Whether this server has seen the tag at this address. */
  has(tag: NodeTag): boolean {
    return this.#known.includes(tag);
  }

  /** Starts over after a restart or promotion, when the node's data may be outdated or copied from another node. */
  begin(facts: NodeFacts): void {
    this.#facts = facts;
    this.#distrusted = false;
    this.#lastPoll = undefined;
    this.#askedMs = Number.NEGATIVE_INFINITY;
  }

  /** Forces a new tag, because the node may have lost data without its stamp changing. */
  distrust(): void {
    this.#distrusted = true;
  }

  /** Whether the node has been polled since `neededMs`. If not, requests a poll. */
  polledSince(neededMs: number): boolean {
    if (this.#polledMs < neededMs) this.#neededMs = Math.max(this.#neededMs, neededMs);
    return this.#polledMs >= neededMs;
  }

  /** Records the stamp of any reply, and returns true if it changed. For control replies, call `done` first. */
  seen({ stamp }: NodeReplyStatus, receivedMs: number): boolean {
    if (this.#stamp === stamp) return false;
    const [before, now] = [this.#tag, tagOf(stamp)];
    this.#stamp = stamp;
    this.#tag = now;
    // A changed stamp may name a new record, which only a poll can read.
    this.#neededMs = receivedMs;
    if (before === now || now === undefined) return true;
    this.#sinceMs = receivedMs;
    if (!this.#known.includes(now)) this.#known = [...this.#known, now].slice(-MAX_KNOWN);
    return true;
  }

  /** Records the outcome of a control command. Only retags and polls matter here. */
  done(outcome: ControlOutcome, status: NodeReplyStatus, receivedMs: number): void {
    if (outcome.kind === 'retag') this.#distrusted = false;
    // An empty stamp means that the poll left an expired stamp alone and read nothing, so another poll is due.
    if (outcome.kind !== 'poll' || status.stamp === '') return;
    this.seen(status, receivedMs);
    this.#lastPoll = outcome;
    this.#reportedTtlMs = this.#sentTtlMs;
    this.#polledStamp = status.stamp;
    this.#polledMs = receivedMs;
  }

  /** Returns the retag or poll that is due, if any. */
  next(nowMs: number, terms: () => PollReport, isClockSuspect: boolean): ControlCommand | undefined {
    const facts = this.#facts;
    if (facts === undefined) return undefined;
    if (this.#distrusted) return { kind: 'retag', tag: this.#newTag(facts) };
    const isRequested = this.#askedMs === Number.NEGATIVE_INFINITY || this.#reportedTtlMs < this.#sentTtlMs;
    const isDue =
      isRequested ||
      this.#lastPoll === undefined ||
      nowMs - this.#polledMs >= this.#pollEveryMs ||
      this.#polledMs < this.#neededMs;
    // A new record is read at once, because the node refuses this server's calls until then.
    const hasNewRecord = this.#tag !== undefined && !this.isRecordRead && this.#askedStamp !== this.#stamp;
    if (!hasNewRecord && (!isDue || nowMs - this.#askedMs < POLL_RETRY_MS)) return undefined;
    this.#askedStamp = this.#stamp;
    this.#askedMs = nowMs;
    // A stamp expires either because no server polled the node, which is harmless, or because the node's clock jumped,
    // which also expired its locks. The poll that discovers the expiry must therefore not restore the stamp. Its reply
    // empties `#stamp` and reveals any jump, and the next poll restores the stamp unless the clock is now suspect. A
    // server's very first poll has no earlier clock reading to compare with, and restores the stamp at once.
    const skipIfExpired = isClockSuspect || Boolean(this.#stamp);
    const report = terms();
    this.#sentTtlMs = report.maxTtlMs;
    return { kind: 'poll', tag: this.#newTag(facts), skipIfExpired, ...report };
  }

  /** Tags are unique, so that a node that lost data is never mistaken for one that still has it. */
  #newTag(facts: NodeFacts): NodeTag {
    const bytes = this.random.bytes(NONCE_BYTES);
    return nodeTag([...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join(''), facts);
  }
}
