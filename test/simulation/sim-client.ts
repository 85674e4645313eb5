import { HoldfastError, LeaseLostError } from '../../client/src/errors.js';
import type { HeldLease } from '../../client/src/session/held-lease.js';
import { Session } from '../../client/src/session/session.js';
import { readFailure } from '../../client/src/transport/failure-details.js';
import { keyParts, permitsKey, resourceKey, slotKey } from '../../server/src/core/names.js';
import type { Grant, History, Operation } from '../history/history.js';
import type { Reachable } from './connection.js';
import type { SimNetwork } from './network.js';
import type { SeededRandom } from './seeded-random.js';
import type { SimProcess } from './sim-process.js';

export interface Workload {
  readonly resources: readonly string[];
  readonly minTtlMs: number;
  readonly maxTtlMs: number;
  readonly maxWaitMs: number;
  readonly maxHoldMs: number;
  /** The longest between two acquires. */
  readonly maxPauseMs: number;
  /** How many acquires one client has under way at a time. */
  readonly concurrency: number;
  /** The share of acquires that do not wait, … */
  readonly triesOnly: number;
  /** … of those that are cancelled, if they have not been answered, … */
  readonly cancelled: number;
  /** … of leases that are not extended, … */
  readonly unextended: number;
  /** … of acquires that ask for several names at once, … */
  readonly several: number;
  /** … and of those that say how long they hold at most. */
  readonly bounded: number;
  /** The share of acquires of one name that want it shared, … */
  readonly shared?: number;
  /** … and of those that want one of `PERMITS` permits for it. */
  readonly permits?: number;
  /** The share of holds under which something else is asked for, and held, before they end. */
  readonly nested: number;
}

/** So many leases at most does one have that are held under each other. */
export const MOST_NESTED = 3;
/** How many permits there are for each name. */
export const PERMITS = 2;
/** As many names at most are asked for at once. */
const MOST_NAMES = 3;
/** How many writes to each resource a holder makes. */
const WRITES = 2;
/** Who got nothing tries again within that time. */
const REFUSED_PAUSE_MS = 60;
/** How long one of the acquires at the end waits, and what lies between two. */
const PROBE_WAIT_MS = 2_000;
const PROBE_PAUSE_MS = 50;
/** Of so many secrets of one lease, the oldest are forgotten. */
const MOST_SECRETS = 8;
/** The share of writes made without a look at the lease. */
const CARELESS = 0.3;

/** What an acquire that its caller has cancelled fails with: the caller's own reason. */
const CANCELLED = 'CANCELLED';
/** What an acquire may fail with, whatever is the matter (I10). */
export const FAILURE_CODES: readonly string[] = [
  'UNAVAILABLE',
  'INVALID_ARGUMENT',
  'CLIENT_CLOSED',
  'DEADLOCK',
  CANCELLED,
];

/** The real lease logic of the client in a simulated process, with somebody who uses it. */
export class SimClient {
  readonly session: Session;
  /** What it relies on: for each name of a lease a grant, all with one token and one end. */
  readonly #held = new Map<HeldLease, readonly Grant[]>();
  #stopped = false;

  constructor(
    readonly process: SimProcess,
    private readonly network: SimNetwork,
    private readonly servers: readonly Reachable[],
    private readonly random: SeededRandom,
    private readonly history: History,
    readonly work: Workload,
    /** Whether nobody else can be granted what was granted with this token. */
    private readonly stands: (resource: string, token: bigint) => boolean,
  ) {
    const ports = {
      clock: process,
      random,
      transport: network.transport(process, servers),
      readFailure,
      engaged: () => undefined,
    };
    const options = {
      clientName: process.name,
      namespace: '',
      abortMarginMs: undefined,
      attemptTimeoutMs: 1_000,
      maxBackoffMs: 500,
      answerTimeoutMs: 200,
      closeTimeoutMs: 2_000,
    };
    this.session = new Session(ports, options, () => undefined);
    this.session.start();
    for (let index = 0; index < work.concurrency; index += 1) this.#later(50, () => this.#acquireSomething());
  }

  /** Whether it relies on anything. */
  get isHolding(): boolean {
    return this.#held.size > 0;
  }

  /** Starts nothing new, and gives back what it holds. */
  stop(): void {
    this.#stopped = true;
    for (const lease of [...this.#held.keys()]) this.#release(lease);
  }

  /** Acquires besides the others, until one is granted or the time is over; given back at once. */
  probe(resource: string, deadlineMs: number, ended: (denied: string | undefined) => void): void {
    const leftMs = deadlineMs - this.process.world.nowMs;
    const denied = (why: string): void => {
      if (leftMs < PROBE_PAUSE_MS) ended(why);
      else this.process.after(PROBE_PAUSE_MS, () => this.probe(resource, deadlineMs, ended));
    };
    const refusal = this.session.refusal(true);
    if (refusal !== undefined) {
      denied(refusal.message);
      return;
    }
    const waitMs = Math.max(1, Math.floor(Math.min(leftMs, PROBE_WAIT_MS)));
    const operation = this.history.invoked(this.process, resource, waitMs);
    this.session.acquire(this.#spec([resource], this.work.minTtlMs), waitMs, {
      granted: (lease) => {
        this.#keep(lease, [operation]);
        this.#release(lease);
        ended(undefined);
      },
      denied: () => {
        this.history.settled(operation);
        denied('it was held all the time');
      },
      failed: (error) => {
        this.history.failed(operation, codeOf(error));
        denied(String(error));
      },
    });
  }

  /** Again and again. */
  #acquireSomething(): void {
    if (this.#stopped) return;
    const { work } = this;
    this.#ask([], (isHad) => {
      const pauseMs = isHad ? work.maxPauseMs : Math.max(work.maxPauseMs, REFUSED_PAUSE_MS);
      this.#later(pauseMs, () => this.#acquireSomething());
    });
  }

  /** Acquires something once, perhaps under leases that are kept for so long, and uses it if it is granted. */
  #ask(under: readonly HeldLease[], done: (isHad: boolean) => void): void {
    const { random, session, work } = this;
    const waitMs = random.chance(work.triesOnly) ? 0 : Math.round(random.between(1, work.maxWaitMs));
    if (session.refusal(waitMs > 0) !== undefined) {
      done(false);
      return;
    }
    const names = this.#pickNames();
    const operations = names.map((name) => this.history.invoked(this.process, name, waitMs));
    const plain = this.#spec(names, Math.round(random.between(work.minTtlMs, work.maxTtlMs)));
    const spec = { ...plain, under: under.map(({ leaseId }) => leaseId), ...this.#sharing(names) };
    const acquisition = session.acquire(spec, waitMs, {
      granted: (lease) => {
        this.#keep(lease, operations);
        this.#use(lease, under, () => done(true));
      },
      denied: () => {
        for (const operation of operations) this.history.settled(operation);
        done(false);
      },
      failed: (error) => {
        for (const operation of operations) this.history.failed(operation, codeOf(error));
        done(false);
      },
    });
    if (!random.chance(work.cancelled)) return;
    this.#later(waitMs, () => {
      session.cancel(acquisition, new Error('changed its mind'));
    });
  }

  /** Who else may have it. A draw only for those who care, so that all others do what they have always done. */
  #sharing([, second]: readonly string[]): { readonly isShared?: boolean; readonly permitsOf?: number } {
    const { random, work } = this;
    if (work.shared !== undefined && random.chance(work.shared)) return { isShared: true };
    if (work.permits === undefined || second !== undefined || !random.chance(work.permits)) return {};
    return { permitsOf: PERMITS };
  }

  #pickNames(): readonly string[] {
    const { random, work } = this;
    const isOne = work.several === 0 || !random.chance(work.several);
    return isOne
      ? [random.pick(work.resources)]
      : random.shuffled(work.resources).slice(0, random.pick([2, MOST_NAMES]));
  }

  #spec(names: readonly string[], ttlMs: number): Parameters<Session['acquire']>[0] {
    const { random, work } = this;
    const manualExtension = random.chance(work.unextended);
    const isBounded = work.bounded > 0 && random.chance(work.bounded);
    const maxHoldMs = isBounded ? Math.round(random.between(0.5, 2) * ttlMs) : undefined;
    return {
      names,
      name: names.join('+'),
      ttlMs,
      manualExtension,
      under: [],
      maxHoldMs,
      holdLeastMs: undefined,
      traceparent: '',
      tracestate: '',
    };
  }

  #keep(lease: HeldLease, operations: readonly Operation[]): void {
    const [token = 0n] = lease.tokens;
    // It lasts to the end of the validity by the client's own clock, the margin for winding down included.
    // One that was lost with nothing left stays over, also when the wall clock that ended it is set back.
    let mostMs = Number.POSITIVE_INFINITY;
    const remainingMs = (): number => {
      const leftMs = Math.min(mostMs, lease.deadline.remainingMs(this.process));
      if (leftMs <= 0 && !lease.isLive) mostMs = leftMs;
      return leftMs;
    };
    const { slot, spec } = lease.claim;
    const isShared = spec.isShared === true;
    const grants = operations.map(({ resource }) => {
      const grant = { token, remainingMs, isShared };
      return slot === undefined ? grant : { ...grant, resource: slotName(resource, slot) };
    });
    if (remainingMs() <= 0) {
      const what = `${this.process.name} was given a lease whose validity was over`;
      this.history.violated('I4', what, lease.claim.spec.names[0]);
    }
    this.#hearsExtensions(lease, grants);
    this.#held.set(lease, grants);
    lease.listener = (_state, error) => {
      const leftMs = remainingMs();
      // At its margin a lease is lost for its user, who may take the margin to wind down; at other losses, nobody may.
      if (!(error instanceof LeaseLostError) || error.how === 'deadline') return;
      // How long a bounded lease was held, another server has from its client, who counts from before the grant: it may end it sooner.
      const isBounded = lease.claim.spec.maxHoldMs !== undefined;
      if (!this.#wasTooLong(lease) && !isBounded && leftMs > 0) this.#mustBeOver(lease, 'lost');
      for (const grant of grants) this.history.over(grant, 'lost', this.#wasTooLong(lease) ? 'released' : 'told');
    };
    operations.forEach((operation, index) => {
      const grant = grants[index];
      if (grant !== undefined) this.history.granted(operation, grant);
    });
  }

  /** Whatever puts a deadline off is judged before it does. */
  #hearsExtensions({ claim, deadline }: HeldLease, grants: readonly Grant[]): void {
    const raise = deadline.raise.bind(deadline);
    deadline.raise = (anchor, durationMs) => {
      for (const [index, grant] of grants.entries()) {
        this.history.extended(this.process, claim.spec.names[index] ?? '', grant);
      }
      raise(anchor, durationMs);
    };
  }

  /** A server that grants no leases as long as this one takes none over: the session gives it up while it stands. */
  #wasTooLong({ ttlMs }: HeldLease): boolean {
    return this.servers.some(({ core }) => core === undefined || ttlMs > core.settings.limits.maxTtlMs);
  }

  #use(lease: HeldLease, under: readonly HeldLease[], done: () => void): void {
    // What it still gets after its work is over it has no use for.
    const holdMs = this.#stopped ? 0 : this.random.between(0, this.work.maxHoldMs);
    const [token = 0n] = lease.tokens;
    for (let count = 0; count < WRITES; count += 1) {
      const careless = this.random.chance(CARELESS);
      this.process.after(this.random.between(0, holdMs), () => {
        const relied = this.session.leases.check(lease) ? (this.#held.get(lease) ?? []) : [];
        for (const grant of relied) this.history.reliedOn(grant);
        if (!careless && lease.deadline.remainingMs(this.process) <= 0) return;
        for (const resource of usedNames(lease)) {
          this.network.carry(() => this.history.log.write({ resource, token, writer: this.process.name }));
        }
      });
    }
    const end = (): void => {
      this.#release(lease);
      done();
    };
    const { nested } = this.work;
    const isNested = nested > 0 && under.length + 1 < MOST_NESTED && this.random.chance(nested);
    this.process.after(holdMs, () => (isNested && !this.#stopped ? this.#ask([...under, lease], end) : end()));
  }

  #release(lease: HeldLease): void {
    const grants = this.#held.get(lease);
    if (grants === undefined) return;
    this.#held.delete(lease);
    for (const grant of grants) this.history.over(grant, 'gives back');
    void this.session.leases.release(lease).then(({ outcome }) => {
      if (outcome === 'released') this.#mustBeOver(lease, outcome);
    });
  }

  /** What a server says of the end of a lease is so at the store (S6): one with too many secrets may not be known there. */
  #mustBeOver({ claim, tokens }: HeldLease, how: string): void {
    const [token = 0n] = tokens;
    if (claim.secrets.earlier.length + 1 >= MOST_SECRETS) return;
    // What stands may be another's who shares it.
    if (claim.spec.isShared) return;
    for (const name of usedNames({ claim }).filter((each) => this.stands(each, token))) {
      const what = `${this.process.name} was told that ${name} with token ${token} is ${how}, and it stands`;
      this.history.violated('S6', what, name);
    }
  }

  #later(withinMs: number, run: () => void): void {
    this.process.after(this.random.between(0, withinMs), run);
  }
}

function codeOf(error: unknown): string {
  return error instanceof HoldfastError ? error.code : CANCELLED;
}

/** What is written under a lease: those who share something only read. */
function usedNames({ claim: { slot, spec } }: Pick<HeldLease, 'claim'>): readonly string[] {
  if (spec.isShared) return [];
  return slot === undefined ? spec.names : spec.names.map((name) => slotName(name, slot));
}

/** One permit, by the name that stores have for it. */
export function slotName(name: string, slot: number): string {
  return keyParts(slotKey(permitsKey(resourceKey('', name)), slot)).name;
}
