import type { Clock } from '../../../../core/ports/index.js';
import type { Acceptor } from '../members/paxos.js';
import type { CopyRefusal, CopyResult, CopyStep, SourceLock, TargetLock } from '../nodes/copy-steps.js';
import { FAR_BALLOT } from '../refusal-text.js';
import type { RedlockSettings } from '../settings.js';
import { mergeLeases, tokenOf } from './masks.js';

const KEYS_PER_READ = 500;
/** Well within the two seconds after which a silent server loses its turn. */
const RENEW_TURN_MS = 250;
/** Copied locks are read again after this pause, because a release may have reached the target before the copy. */
const RECHECK_AFTER_MS = 100;
/** An attempt can end at any time, and should leave few locks unchecked. */
const RECHECK_EVERY_MS = 1_000;
const MAX_RECHECKS = 5;
const MAX_UNCHECKED_LEASES = 20_000;
/** Bounds the memory for skipping keys that several scans find. Further keys are copied each time. */
const MAX_KNOWN_CHARACTERS = 8_000_000;
/** Ballots of free locks are copied for three windows and this long. Every node refuses older tokens by its clock. */
const BALLOT_MARGIN_MS = 5_000;

/** Phrases that follow a node's name. */
const REFUSALS: Readonly<Record<CopyRefusal, string>> = {
  stamp: 'has another tag or cluster record than expected',
  turn: "has ended this server's turn to copy",
  claimed: 'has received a copy for another cluster or an earlier quarantine',
  neighbour: 'has keys of another Holdfast cluster',
  readers: 'has a lock with too many readers',
  ballot: `finds that another node ${FAR_BALLOT}`,
};

export class CopyFailure extends Error {
  constructor(
    message: string,
    /** Whether another server is copying. */
    readonly isTurnTaken = false,
  ) {
    super(message);
  }
}

export interface CopyPlan {
  /** Voters that store a record in which the target has no vote. Every earlier quorum includes one of them. */
  readonly sources: readonly Acceptor[];
  readonly target: Acceptor;
  readonly begin: Extract<CopyStep, { step: 'begin' }>;
}

/** A lock with leases that was written to the target. */
interface Written {
  /** The tokens of the first read. A later lease has a quorum without the target. */
  readonly tokens: ReadonlySet<number>;
  readonly values: string;
}

/**
 * One attempt to copy all locks to a quarantined Redis node. The attempt may stop between any two writes, because each
 * replaces whole locks. The node may also get its vote there, from the timer or another complete copy. It then needs
 * none of the missing writes, and its new record makes it refuse them. The comments in `run` quote the claims of the
 * safety argument in README.md.
 */
export class NodeCopy {
  readonly #known = new Set<string>();
  #knownCharacters = 0;
  readonly #unchecked = new Map<string, Written>();
  #uncheckedLeases = 0;
  #renewedMs = 0;
  #recheckedMs = 0;
  /** The lowest time that any of the nodes has reported, so that a clock that is ahead hides no ballot. */
  #earliestUs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly settings: RedlockSettings,
    private readonly clock: Pick<Clock, 'nowMs' | 'after'>,
    private readonly plan: CopyPlan,
  ) {}

  /** Calls `onStarted` before the first lock is written. Rejects with a `CopyFailure` unless the copy is complete. */
  async run(onStarted: () => void): Promise<void> {
    const { begin, sources, target } = this.plan;
    const { windowMs } = this.settings;
    this.#renewedMs = this.clock.nowMs();
    const { nowUs } = await this.#ask(target, begin);
    // Whatever the target stores before the survey is this cluster's, such as ended leases from its disk.
    for await (const { keys = [] } of this.#pages(target, { step: 'scan', oldestUs: Number.MAX_SAFE_INTEGER })) {
      await this.#noteOwn(keys);
    }
    // The locks of another cluster can match the key template, and must not be overwritten.
    for (const node of [target, ...sources]) await this.#survey(node);
    onStarted();
    // "Tokens rise": the target gets every later ballot, and its window refuses the earlier tokens. That takes one
    // window. Two more allow for clocks on opposite sides of the median, and the margin for a clock that is set back.
    const oldestUs = this.#earliestUs - (3 * windowMs + BALLOT_MARGIN_MS) * 1_000;
    // "No lease is missed": each is on a source. The scan of the target finds its ended leases, which must not return.
    for (const node of [target, ...sources]) {
      for await (const page of this.#pages(node, { step: 'scan', oldestUs })) await this.#copyPage(page);
    }
    await this.#recheck();
    // "No lease returns after a successor": the floor tells the next copy which ballots of the target are complete.
    // Above the floor, a missing ballot shows that there was no successor. Below it, this copy may have skipped one.
    await this.#write({ floorUs: nowUs - windowMs * 1_000 });
  }

  /** Runs a step on every page of a node's keys, and keeps the turn meanwhile. */
  async *#pages(
    node: Acceptor,
    step: { step: 'survey' } | { step: 'scan'; oldestUs: number },
  ): AsyncIterable<CopyResult> {
    let cursor = '0';
    do {
      const page = await this.#ask(node, { ...step, cursor });
      if (this.#isRenewalDue()) await this.#write({});
      yield page;
      cursor = page.cursor as string;
    } while (cursor !== '0');
  }

  async #noteOwn(all: readonly string[]): Promise<void> {
    const { begin, target } = this.plan;
    for (let at = 0; at < all.length;) {
      const keys = all.slice(at, at + KEYS_PER_READ);
      const { locks = [] } = await this.#ask(target, { step: 'note', copier: begin.copier, keys });
      at += locks.length;
    }
  }

  async #survey(node: Acceptor): Promise<void> {
    for await (const _ of this.#pages(node, { step: 'survey' })) {
      // The node refuses a page that has a key of another cluster.
    }
  }

  async #copyPage({ keys = [], retired }: CopyResult): Promise<void> {
    if (retired !== undefined) await this.#write({ retired });
    const pending = [...new Set(keys)].filter((key) => this.#noteIfNew(key));
    do {
      if (pending.length > 0) await this.#copyBatch(pending);
      const isDue = this.clock.nowMs() - this.#recheckedMs >= RECHECK_EVERY_MS;
      if (isDue || this.#uncheckedLeases >= MAX_UNCHECKED_LEASES) await this.#recheck();
    } while (pending.length > 0);
  }

  #noteIfNew(key: string): boolean {
    if (this.#known.has(key)) return false;
    this.#knownCharacters += key.length;
    if (this.#knownCharacters <= MAX_KNOWN_CHARACTERS) this.#known.add(key);
    return true;
  }

  /** Copies the written locks again until they stop changing. */
  async #recheck(): Promise<void> {
    for (let round = 0; round < MAX_RECHECKS && this.#unchecked.size > 0; round += 1) {
      await new Promise<void>((resolve) => this.clock.after(RECHECK_AFTER_MS, resolve));
      const pending = [...this.#unchecked.keys()];
      while (pending.length > 0) await this.#copyBatch(pending, true);
    }
    this.#unchecked.clear();
    this.#uncheckedLeases = 0;
    this.#recheckedMs = this.clock.nowMs();
  }

  /** Copies as many locks as every source reads in one call, and removes them from `pending`. */
  async #copyBatch(pending: string[], isRecheck = false): Promise<void> {
    const read: CopyStep = { step: 'read', keys: pending.slice(0, KEYS_PER_READ) };
    const lists = await Promise.all(this.plan.sources.map(async (node) => (await this.#ask(node, read)).locks ?? []));
    const locks = pending.splice(0, Math.min(...lists.map(({ length }) => length))).flatMap((key, index) => {
      const found = lists.map((list) => list[index] as SourceLock);
      return this.#nextWrite(key, found, isRecheck ? this.#unchecked.get(key) : undefined) ?? [];
    });
    if (locks.length > 0 || this.#isRenewalDue()) await this.#write({ locks, isRecheck });
  }

  /** Returns what to write for one lock, unless the target has that already, and notes whether to check it again. */
  #nextWrite(key: string, found: readonly SourceLock[], before: Written | undefined): TargetLock | undefined {
    const tokens = before?.tokens ?? new Set(found.flatMap(({ leases = [] }) => leases.map(tokenOf)));
    const merged = mergeLeases(found, tokens);
    const values = merged.map(({ value }) => value).join();
    this.#unchecked.delete(key);
    if (values === before?.values) return undefined;
    if (merged.length > 0) this.#unchecked.set(key, { tokens, values });
    this.#uncheckedLeases += tokens.size;
    // A later ballot without its lease would make the target dispute that lease in the next copy.
    const ballot = before === undefined ? Math.max(...found.map((lock) => Number(lock.ballot))) : 0;
    const rate = 1 + this.settings.clockRateDrift;
    return { key, ballot, leases: merged.map((lease) => ({ ...lease, leftMs: Math.ceil(lease.leftMs * rate) })) };
  }

  #isRenewalDue(): boolean {
    return this.clock.nowMs() - this.#renewedMs >= RENEW_TURN_MS;
  }

  async #write(data: Omit<Extract<CopyStep, { step: 'write' }>, 'step' | 'copier'>): Promise<void> {
    this.#renewedMs = this.clock.nowMs();
    await this.#ask(this.plan.target, { step: 'write', copier: this.plan.begin.copier, ...data });
  }

  async #ask({ member, stamp }: Acceptor, input: CopyStep): Promise<CopyResult & { readonly nowUs: number }> {
    const { id } = member.node;
    const reply = await member.sendCommand({ kind: 'copy', stamp, input }, this.settings.nodeDeadlineMs);
    if (reply.kind === 'fault') throw new CopyFailure(`${id} ${reply.fault.message}`);
    const result = reply.outcome as CopyResult;
    if (result.refusal !== undefined) {
      throw new CopyFailure(`${id} ${REFUSALS[result.refusal]}`, result.refusal === 'turn' && input.step === 'begin');
    }
    // This very reply may have revealed a jump of the node's clock, which expires locks.
    if (!member.isTrusted) throw new CopyFailure(`${id} is being checked`);
    this.#earliestUs = Math.min(this.#earliestUs, reply.status.nowUs);
    return { ...result, nowUs: reply.status.nowUs };
  }
}
