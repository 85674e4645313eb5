import type { Random } from '../../../../core/ports.js';
import type { ErrandOutcome, NodeErrand, NodeLook } from '../nodes/node-errand.js';
import type { NodeFacts, NodeStanding } from '../nodes/redis-node.js';
import { type Bearing, type MemoryTag, memoryTag, tagOf } from './cluster-record.js';

/** How often a node is looked at as a whole: at least so often, and so many times before what it keeps ends by itself. */
const LOOK_MS = 2_000;
const LOOKS_IN_TIME = 4;
/** And how soon again after a look that was not answered. */
const LOOK_AGAIN_MS = 100;
const NONCE_BYTES = 6;
/** Memories that a node had before, of which this server knows. */
const MAX_KNOWN = 16;

/** What a look at a node carries besides. */
export type LookTerms = Pick<Extract<NodeErrand, { readonly kind: 'look' }>, 'maxTtlMs' | 'server' | 'sees'>;

/** What this server knows of the memory behind one node's address. */
export class MemberMemory {
  #facts: NodeFacts | undefined;
  #bearing: Bearing | undefined;
  /** As the bearing has it. */
  #tag: MemoryTag | undefined;
  #look: NodeLook | undefined;
  #lookedMs = Number.NEGATIVE_INFINITY;
  #askedMs = Number.NEGATIVE_INFINITY;
  #neededMs = Number.NEGATIVE_INFINITY;
  #sinceMs = Number.POSITIVE_INFINITY;
  /** The tag must be taken away before anything the node says of itself is believed. */
  #distrusted = false;
  #known: readonly MemoryTag[] = [];

  readonly #lookEveryMs: number;

  constructor(
    private readonly random: Pick<Random, 'bytes'>,
    admissionMs: number,
  ) {
    this.#lookEveryMs = Math.min(LOOK_MS, admissionMs / LOOKS_IN_TIME);
  }

  /** Whose memory it is; `undefined` until the process behind the connection has been looked at. */
  get tag(): MemoryTag | undefined {
    return this.#look === undefined || this.#distrusted ? undefined : this.#tag;
  }

  get bearing(): Bearing | undefined {
    return this.tag === undefined ? undefined : this.#bearing;
  }

  /** Since when this server has seen this very memory; infinite while there is none. */
  get sinceMs(): number {
    return this.tag === undefined ? Number.POSITIVE_INFINITY : this.#sinceMs;
  }

  get look(): NodeLook | undefined {
    return this.#look;
  }

  get distrusted(): boolean {
    return this.#distrusted;
  }

  /** Whether this server has had that memory behind this address. */
  has(tag: MemoryTag): boolean {
    return this.#known.includes(tag);
  }

  /** Another process, or the same after a promotion: what it holds may be another's, or its own of before. */
  begin(facts: NodeFacts): void {
    this.#facts = facts;
    this.#distrusted = false;
    this.#look = undefined;
    this.#askedMs = Number.NEGATIVE_INFINITY;
  }

  /** The node may have lost what it knew, though nothing shows it. */
  distrust(): void {
    this.#distrusted = true;
  }

  /** A look that is older than this will not do. True when there is a newer one. */
  lookedSince(neededMs: number): boolean {
    if (this.#lookedMs < neededMs) this.#neededMs = Math.max(this.#neededMs, neededMs);
    return this.#lookedMs >= neededMs;
  }

  /** Any answer of the node, after `done` for that of an errand. True where the node is not as it was known. */
  seen({ bearing }: NodeStanding, receivedMs: number): boolean {
    if (this.#bearing === bearing) return false;
    const [before, now] = [this.#tag, tagOf(bearing)];
    this.#bearing = bearing;
    this.#tag = now;
    this.#neededMs = receivedMs;
    if (before === now || now === undefined) return true;
    this.#sinceMs = receivedMs;
    if (!this.#known.includes(now)) this.#known = [...this.#known, now].slice(-MAX_KNOWN);
    return true;
  }

  done(outcome: ErrandOutcome, standing: NodeStanding, receivedMs: number): void {
    if (outcome.kind === 'retag') this.#distrusted = false;
    // A look that has left a lapsed bearing alone has found nothing, and another one is due.
    if (outcome.kind !== 'look' || standing.bearing === '') return;
    this.seen(standing, receivedMs);
    this.#look = outcome;
    this.#lookedMs = receivedMs;
  }

  /** What has to be asked before anything else. */
  next(nowMs: number, terms: () => LookTerms, isClockSuspect: boolean): NodeErrand | undefined {
    const facts = this.#facts;
    if (facts === undefined) return undefined;
    if (this.#distrusted) return { kind: 'retag', tag: this.#newTag(facts) };
    const isDue =
      this.#look === undefined || nowMs - this.#lookedMs >= this.#lookEveryMs || this.#lookedMs < this.#neededMs;
    if (!isDue || nowMs - this.#askedMs < LOOK_AGAIN_MS) return undefined;
    this.#askedMs = nowMs;
    // A bearing is renewed only when an answer has shown that it lapsed, and that the node's clock is where it should be.
    const leavesLapsed = isClockSuspect || Boolean(this.#bearing);
    return { kind: 'look', tag: this.#newTag(facts), earlierIdentity: facts.earlierIdentity, leavesLapsed, ...terms() };
  }

  /** Unlike every other: what is forgotten must not be taken for what is there. */
  #newTag(facts: NodeFacts): MemoryTag {
    const bytes = this.random.bytes(NONCE_BYTES);
    return memoryTag([...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join(''), facts);
  }
}
