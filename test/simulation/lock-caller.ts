import type { Grant, History, Operation } from '#support/history/history.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import { EXCLUSIVE, type LockKind, permitOf, SHARED } from '../../server/src/core/model/lock-kind.js';
import type { ServerCoreApi } from '../../server/src/core/session-api.js';
import type { HeldLock, UnaryLock as Lock, Outcome, StillWaiting } from '../../server/src/core/unary/unary-lock.js';
import { ANONYMOUS_CALLER } from '../../server/src/handlers/caller.js';
import { lockOf } from '../../server/src/handlers/locks/lock-key.js';
import type { Reachable } from './connection.js';
import type { SimNetwork } from './network.js';
import { PERMITS, slotName, WEIGHTED_PERMITS, WEIGHTS } from './sim-client.js';

/** The workload of a unary caller. */
export interface CallerWorkload {
  readonly resources: readonly string[];
  readonly minTtlMs: number;
  readonly maxTtlMs: number;
  readonly calls?:
    | {
        /** The fractions of read locks, of permits and of locks on two names. Default: none. */
        readonly shared: number;
        readonly permits: number;
        readonly several?: number;
        /** See `Workload.hasWeights`. */
        readonly hasWeights?: boolean;
        /** The store loses no data in this run, so a confirmed release is final. */
        readonly checksReleases?: boolean;
      }
    | undefined;
}

/** The loss rate of requests and of responses. */
const LOST = 0.05;
/** The fraction of `Acquire` calls that a proxy repeats at any server, and how late at most. */
const DUPLICATED = 0.3;
const LONGEST_DELAY_MS = 1_500;
/** The fraction of waits that a caller gives up before it has an answer. */
const ABANDONED = 0.1;
/** The range of call deadlines. */
const LISTENING_MS = { least: 30, most: 1_500 };
const MAX_WAIT_MS = 2_000;
const MAX_PAUSE_MS = 100;
/** A caller gives up after this many inconclusive calls. */
const MOST_CALLS = 12;
/** Disables the checker's wait limit, because callers retry. */
const ENDLESS_MS = 1e9;

/** The result of a call. `undefined`: the deadline passed. */
type Answer =
  | { readonly token: bigint; readonly slots: readonly number[]; readonly validMs: number }
  | { readonly reason: string }
  | undefined;

/** A client that uses only unary `LockService` calls, each to a random server, and retries failures. */
export class LockCaller {
  #locks = 0;
  #isBusy = true;
  #duplicates = 0;
  #stopped = false;
  /** The locks whose release a server has confirmed. */
  readonly #released = new WeakSet<Lock>();

  constructor(
    readonly process: SimProcess,
    private readonly network: SimNetwork,
    private readonly servers: readonly Reachable[],
    private readonly random: SeededRandom,
    private readonly history: History,
    private readonly base: CallerWorkload,
    /** Whether the store still holds the lease with this token. */
    private readonly stands: (resource: string, token: bigint) => boolean,
    private readonly polling: Pick<PollingChecker, 'acquires' | 'expectsCaller'>,
  ) {
    void this.#live();
  }

  /** Whether the caller is still working. */
  get isBusy(): boolean {
    return this.#isBusy || this.#duplicates > 0;
  }

  /** Stops after the current lock. */
  stop(): void {
    this.#stopped = true;
  }

  async #live(): Promise<void> {
    while (!this.#stopped) {
      await this.#pause(MAX_PAUSE_MS);
      await this.#haveLock(this.random.pick(this.base.resources));
    }
    this.#isBusy = false;
  }

  async #haveLock(resource: string): Promise<void> {
    const { history, process, random } = this;
    this.#locks += 1;
    const use = this.#use();
    const several = use.kind === 'permit' ? 0 : (this.base.calls?.several ?? 0);
    const second = several > 0 && random.chance(several) ? random.pick(this.base.resources) : resource;
    const lock = lockOf(
      ANONYMOUS_CALLER,
      'default',
      [...new Set([resource, second])],
      `${process.name} ${this.#locks}`,
      use,
    );
    const terms = {
      clientName: process.name,
      ttlMs: Math.round(random.between(this.base.minTtlMs, this.base.maxTtlMs)),
      waitMs: random.chance(0.3) ? 0 : Math.round(random.between(1, MAX_WAIT_MS)),
    };
    const operations = Array.from({ length: use.weight }, () => history.invoked(process, resource, ENDLESS_MS));
    const lease = await this.#acquire(lock, terms, operations);
    if (lease !== undefined) {
      await this.#keep(lock, terms, lease.grant.resource ?? resource, lease);
      for (const grant of lease.grants) history.over(grant, 'releases');
    }
    // Sometimes leave the lock to expire.
    if (random.chance(0.9))
      await this.#call(({ core }) => core && this.#release(core, lock, lease), this.#listeningMs());
  }

  /** Checks that a confirmed release has removed the lease from the store. */
  async #release(core: ServerCoreApi, lock: Lock, lease: CallerLease | undefined): Promise<void> {
    if ((await core.unary.release(lock)) !== 'released' || !this.base.calls?.checksReleases) return;
    this.#released.add(lock);
    for (const answer of await core.inspection.holders(lock.resources)) {
      const holders = answer.kind === 'known' ? answer.holders : [];
      if (holders.some(({ details, token }) => details?.sessionId === lock.id && token === lease?.grant.token)) {
        this.history.violated('S4', `${this.process.name} released ${lock.names}, but the store still has its lease`);
      }
    }
  }

  /** Picks a lock mode. Draws no random number unless configured, so that other seeds are unaffected. */
  #use(): LockKind {
    const { base, random } = this;
    if (base.calls === undefined) return EXCLUSIVE;
    if (random.chance(base.calls.shared)) return SHARED;
    if (!random.chance(base.calls.permits)) return EXCLUSIVE;
    return base.calls.hasWeights ? permitOf(WEIGHTED_PERMITS, false, random.pick(WEIGHTS)) : permitOf(PERMITS);
  }

  /** Retries the same Acquire until it is answered or the tries run out. */
  async #acquire(lock: Lock, terms: Terms, operations: readonly Operation[]): Promise<CallerLease | undefined> {
    const { history } = this;
    const isAbandoned = this.random.chance(ABANDONED);
    if (isAbandoned) {
      void this.#ask(lock, terms);
      await this.#pause(MAX_PAUSE_MS);
    }
    for (let calls = 0; calls < MOST_CALLS && !isAbandoned; calls += 1) {
      const sentMs = this.process.nowMs();
      const answer = await this.#ask(lock, terms);
      if (answer !== undefined && 'token' in answer) {
        const lease = new CallerLease(this.process, lock, answer, sentMs + answer.validMs);
        if (lease.grants.length !== operations.length)
          history.violated('S1', `${this.process.name} got a wrong weight`);
        for (const [index, operation] of operations.entries())
          history.granted(operation, lease.grants[index] ?? lease.grant);
        return lease;
      }
      const { reason } = answer ?? { reason: 'DEADLINE_EXCEEDED' };
      if (reason === 'HELD') {
        for (const operation of operations) history.settled(operation);
        return undefined;
      }
      await this.#pause(MAX_PAUSE_MS);
    }
    // The lock may have been granted.
    for (const operation of operations) history.unknown(operation);
    return undefined;
  }

  /** Holds the lock for a while, extending it or repeating the Acquire. */
  async #keep(lock: Lock, terms: Terms, resource: string, lease: CallerLease): Promise<void> {
    const { history, process, random } = this;
    for (let calls = Math.floor(random.between(0, 5)); calls > 0 && !this.#stopped; calls -= 1) {
      await this.#pause(terms.ttlMs / 2);
      const isRepeated = random.chance(0.4);
      const sentMs = process.nowMs();
      const stands = (): boolean => lease.grants.every((grant) => this.stands(grant.resource ?? resource, grant.token));
      const stood = stands();
      const answer = isRepeated
        ? await this.#ask(lock, terms)
        : await this.#asked('Extend', lock, (core) => core.unary.extend(lock, terms), this.#listeningMs());
      if (answer === undefined) continue;
      const isValid = lease.grant.remainingMs() > 0;
      if ('reason' in answer) {
        if (answer.reason !== 'LEASE_LOST' && answer.reason !== 'HELD') continue;
        if (isValid && stands()) {
          history.violated('S6', `${process.name} was told ${answer.reason} of ${resource}, which it has`, resource);
        }
        for (const grant of lease.grants) history.over(grant, 'lost');
        return;
      }
      // A caller past its deadline has stopped and ignores the answer.
      if (!isValid) return;
      if (answer.token !== lease.grant.token || answer.slots.join() !== lease.slots.join()) {
        const what = `${process.name} has ${resource} with ${lease.grant.token}, and was told ${answer.token}`;
        // If a clock fault or eviction ended the lease early, even during this call, a repeat acquires it anew.
        if (stood && !history.holdsMayOverlap(resource, 0)) history.violated('S6', what, resource);
        else for (const grant of lease.grants) history.over(grant, 'lost');
        return;
      }
      for (const grant of lease.grants) history.extended(process, grant.resource ?? resource, grant);
      lease.raise(sentMs + answer.validMs);
      history.checkHolds(process);
    }
  }

  #ask(lock: Lock, terms: Terms): Promise<Answer> {
    const listeningMs = this.#listeningMs();
    const call = { withinMs: 0.9 * listeningMs, onGone: () => undefined };
    const ask = () => this.#asked('Acquire', lock, (core) => core.unary.acquire(lock, terms, call), listeningMs);
    if (this.random.chance(DUPLICATED)) {
      this.#duplicates += 1;
      void this.#pause(LONGEST_DELAY_MS * this.random.unit() ** 3)
        .then(ask)
        .then(() => {
          this.#duplicates -= 1;
        });
    }
    return ask();
  }

  /** Makes a call that may return a lock. Like `LockService`, counts validity from the call's arrival. */
  #asked(
    what: string,
    lock: Lock,
    ask: (core: ServerCoreApi) => Promise<Outcome<HeldLock | StillWaiting>>,
    listeningMs: number,
  ): Promise<Answer> {
    const { name } = this.process;
    return this.#call<Exclude<Answer, undefined>>((server) => {
      const { core } = server;
      const receivedAtMs = server.process.nowMs();
      const wasReleased = this.#released.has(lock);
      this.#note(server, `is asked by ${name} to ${what} ${lock.id}`);
      if (core === undefined) return undefined;
      const answered = this.polling.acquires(server.process.name, what === 'Acquire' ? lock.resources : []);
      return ask(core).then((outcome) => {
        answered();
        const said = 'failure' in outcome ? outcome.failure.reason : 'token' in outcome ? outcome.token : 'ASK_AGAIN';
        this.#note(server, `answers ${name} to ${what} ${lock.id}: ${said}`);
        if (said === 'ASK_AGAIN') this.polling.expectsCaller(server.process.name, lock.resources);
        if (!('token' in outcome)) return { reason: String(said) };
        if (wasReleased)
          this.history.violated('S4', `${name} was granted ${lock.names} again after it had released it`);
        const sooner = outcome.fromMs - receivedAtMs;
        const exact = outcome.durationMs + (sooner > 0 ? sooner * (1 - core.settings.clockRateDrift) : sooner);
        return { token: outcome.token, slots: outcome.slots, validMs: Math.max(0, Math.floor(exact)) };
      });
    }, listeningMs);
  }

  /** Calls a random server. Resolves to `undefined` at the deadline. */
  #call<Result>(
    serve: (server: Reachable) => Promise<Result> | undefined,
    listeningMs: number,
  ): Promise<Result | undefined> {
    const { network, process, random } = this;
    const server = random.pick(this.servers);
    return new Promise((resolve) => {
      process.after(listeningMs, () => resolve(undefined));
      if (random.chance(LOST)) return;
      server.process.schedule(network.arrivalMs(), undefined, () => {
        void serve(server)?.then((result) => {
          if (!random.chance(LOST)) process.schedule(network.arrivalMs(), undefined, () => resolve(result));
        });
      });
    });
  }

  #note({ process: { name, world } }: Reachable, what: string): void {
    if (world.isReplay) world.note(name, what);
  }

  #listeningMs(): number {
    return this.random.between(LISTENING_MS.least, LISTENING_MS.most);
  }

  #pause(mostMs: number): Promise<void> {
    return new Promise((resolve) => void this.process.after(this.random.between(0, mostMs), resolve));
  }
}

interface Terms {
  readonly clientName: string;
  readonly ttlMs: number;
  readonly waitMs: number;
}

/** A granted lock as its caller sees it. */
class CallerLease {
  readonly grant: Grant;
  /** One for each permit. The first is `grant`. */
  readonly grants: readonly Grant[];
  readonly slots: readonly number[];
  #untilMs: number;

  constructor(
    process: SimProcess,
    { names: [name = ''], use }: Pick<Lock, 'names' | 'use'>,
    { slots, token }: Pick<Exclude<Answer, undefined | { readonly reason: string }>, 'slots' | 'token'>,
    untilMs: number,
  ) {
    this.#untilMs = untilMs;
    this.slots = slots;
    const grant = { token, remainingMs: () => this.#untilMs - process.nowMs(), isShared: use === SHARED };
    this.grants = slots.length === 0 ? [grant] : slots.map((slot) => ({ ...grant, resource: slotName(name, slot) }));
    this.grant = this.grants[0] ?? grant;
  }

  raise(untilMs: number): void {
    this.#untilMs = Math.max(this.#untilMs, untilMs);
  }
}
