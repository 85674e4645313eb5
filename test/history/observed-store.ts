import type { ResourceKey } from '../../server/src/core/names.js';
import type {
  AcquireAnswer,
  AcquireEntry,
  AdoptAnswer,
  AdoptEntry,
  Answered,
  Claim,
  ExtendAnswer,
  ExtendEntry,
  Grantee,
  HandOffAnswer,
  HandOffEntry,
  Introduction,
  LeaseInspection,
  LeaseStore,
  Nomination,
  ReleaseAnswer,
  ReleaseEntry,
  SessionMemory,
  SlotQuery,
  SlotsAnswer,
  StoreCapabilities,
  StoredLease,
  StoreListener,
  StoreNodes,
} from '../../server/src/core/ports.js';

/** What a store's answer implies about a resource's holder at this server. */
export type StoreResult =
  | { readonly kind: 'granted'; readonly grantee: Grantee; readonly token: bigint }
  | { readonly kind: 'renewed'; readonly token: bigint; readonly ttlMs: number }
  | { readonly kind: 'over'; readonly token: bigint | undefined; readonly isUnknown: boolean }
  | { readonly kind: 'held elsewhere'; readonly retryAfterMs: number }
  /** The store was unavailable. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'nothing' };

const NOTHING: StoreResult = { kind: 'nothing' };
const UNKNOWN: StoreResult = { kind: 'unknown' };

export interface StoreObserver {
  /** An acquire, hand-off, adoption or release was sent. */
  called(resource: ResourceKey, isShared: boolean): void;
  answered(resource: ResourceKey, result: StoreResult): void;
  /** An answer to an operation that `called` does not report. */
  noted(resource: ResourceKey, result: StoreResult): void;
  /** A message from a server arrived. */
  heard?(payload: string): void;
}

/** Wraps a store and reports the core's calls and their answers to an observer. */
export class ObservedStore implements LeaseStore {
  readonly sessions?: SessionMemory;

  constructor(
    private readonly store: LeaseStore,
    private readonly listening: StoreObserver,
  ) {
    if (store.sessions !== undefined) this.sessions = store.sessions;
  }

  get name(): string {
    return this.store.name;
  }

  get capabilities(): StoreCapabilities {
    return this.store.capabilities;
  }

  get inspection(): LeaseInspection {
    return this.store.inspection;
  }

  get nodes(): StoreNodes | undefined {
    return this.store.nodes;
  }

  acquire(attempts: readonly AcquireEntry[], answered: Answered<AcquireAnswer>): void {
    const result = ({ grantee }: AcquireEntry, answer: AcquireAnswer): StoreResult => {
      switch (answer.kind) {
        case 'granted':
          return { kind: 'granted', grantee, token: answer.token };
        case 'held':
          return { kind: 'held elsewhere', retryAfterMs: answer.retryAfterMs };
        case 'unavailable':
          return UNKNOWN;
        case 'mine':
          return NOTHING;
      }
    };
    this.store.acquire(attempts, this.#observe(attempts, answered, result));
  }

  handOff(attempts: readonly HandOffEntry[], answered: Answered<HandOffAnswer>): void {
    const result = ({ from, to }: HandOffEntry, answer: HandOffAnswer): StoreResult => {
      if (answer.kind === 'granted') return { kind: 'granted', grantee: to, token: answer.token };
      return { kind: 'over', token: from.token, isUnknown: answer.kind === 'unavailable' };
    };
    this.store.handOff(attempts, this.#observe(attempts, answered, result));
  }

  adopt(attempts: readonly AdoptEntry[], answered: Answered<AdoptAnswer>): void {
    const result = ({ grantee, token }: AdoptEntry, { kind }: AdoptAnswer): StoreResult => {
      if (kind === 'adopted') return { kind: 'granted', grantee, token };
      return kind === 'unknown' ? UNKNOWN : NOTHING;
    };
    this.store.adopt(attempts, this.#observe(attempts, answered, result));
  }

  release(attempts: readonly ReleaseEntry[], answered: Answered<ReleaseAnswer>): void {
    this.store.release(
      attempts,
      this.#observe(attempts, answered, ({ token }) => ({ kind: 'over', token, isUnknown: false })),
    );
  }

  freeSlots(query: SlotQuery, answered: (answer: SlotsAnswer) => void): void {
    this.store.freeSlots(query, (answer) => {
      if (answer.kind === 'unavailable') this.listening.noted(query.semaphore, UNKNOWN);
      answered(answer);
    });
  }

  extend(attempts: readonly ExtendEntry[], answered: Answered<ExtendAnswer>): void {
    this.store.extend(attempts, (index, answer) => {
      const attempt = attempts[index];
      if (attempt !== undefined && answer === 'renewed') {
        this.listening.noted(attempt.resource, { kind: 'renewed', token: attempt.token, ttlMs: attempt.ttlMs });
      } else if (attempt !== undefined && answer === 'unknown') this.listening.noted(attempt.resource, UNKNOWN);
      answered(index, answer);
    });
  }

  nominate(nominations: readonly Nomination[]): void {
    this.store.nominate(nominations);
  }

  withdraw(nominations: readonly Nomination[]): void {
    this.store.withdraw(nominations);
  }

  storedLeases(): Iterable<StoredLease> {
    return this.store.storedLeases();
  }

  listen(listener: StoreListener): void {
    this.store.listen({
      released: (resource, endsYield) => listener.released(resource, endsYield),
      wanted: (resource) => listener.wanted(resource),
      lost: (resource, token) => listener.lost(resource, token),
      onMessage: (payload) => {
        this.listening.heard?.(payload);
        listener.onMessage(payload);
      },
    });
  }

  introduce(introductions: readonly Introduction[]): void {
    this.store.introduce(introductions);
  }

  get broadcast(): LeaseStore['broadcast'] {
    return this.store.broadcast?.bind(this.store);
  }

  close(): Promise<void> {
    return this.store.close();
  }

  #observe<Attempt extends About, Answer>(
    attempts: readonly Attempt[],
    answered: Answered<Answer>,
    result: (attempt: Attempt, answer: Answer) => StoreResult,
  ): Answered<Answer> {
    for (const attempt of attempts) {
      const isShared = 'claims' in attempt && attempt.claims.some(({ mode }) => mode === 'shared');
      for (const resource of resourcesOf(attempt)) this.listening.called(resource, isShared);
    }
    return (index, answer) => {
      const attempt = attempts[index];
      if (attempt !== undefined) {
        for (const resource of resourcesOf(attempt)) this.listening.answered(resource, result(attempt, answer));
      }
      answered(index, answer);
    };
  }
}

/** The resources of a store request. */
type About = { readonly resource: ResourceKey } | { readonly claims: readonly Claim[] };

function resourcesOf(attempt: About): readonly ResourceKey[] {
  return 'claims' in attempt ? attempt.claims.map(({ resource }) => resource) : [attempt.resource];
}
