import { MemoryInspection } from '../../../server/src/core/leases/memory-inspection.js';
import { type ResourceKey, sharedKey, slotKeys } from '../../../server/src/core/names.js';
import type {
  AcquireAnswer,
  AcquireEntry,
  AdoptAnswer,
  AdoptEntry,
  Answered,
  ExtendAnswer,
  ExtendEntry,
  HandOffAnswer,
  HandOffEntry,
  LeaseInspection,
  LeaseStore,
  NodeLock,
  ReleaseAnswer,
  ReleaseEntry,
  SlotQuery,
  SlotsAnswer,
  StoredLease,
  StoreListener,
  StoreNodes,
} from '../../../server/src/core/ports/index.js';
import { MAX_CLAIMS } from '../../../server/src/core/ports/store.js';
import { claimed } from '../../../server/src/store/postgres/operations/claimed-resources.js';
import { ResourceTurns } from '../../../server/src/store/postgres/operations/resource-turns.js';
import type { ModelDatabase } from './model-database.js';

const UNANSWERED = 'the database has not answered';

type AnyEntry = AcquireEntry | AdoptEntry | ExtendEntry | HandOffEntry | ReleaseEntry;

/** One server's connection to the database. */
export interface DatabaseLink {
  /**
   * Schedules `run` at the database and its returned callback at the server. On failure calls `lost`, although `run`
   * may still execute. The database refuses a call that `grants` if it is late.
   */
  call(run: () => () => void, lost: () => void, grants?: boolean): void;
  /** Notifies other servers, best-effort. */
  announce(notify: (listener: StoreListener) => void): void;
}

/** The postgres store of one server over a model of the database. */
export class ModelPostgresStore implements LeaseStore {
  readonly name = 'postgres';
  readonly capabilities = {
    resumeAfterRestart: true,
    severalServers: true,
    maxClaims: MAX_CLAIMS,
    sharedClaims: true,
    listsLeases: false,
    onlyNamespace: undefined,
  };
  /** Admin commands are not supported. */
  readonly nodes = {
    quorum: 1,
    blockingReason: () => undefined,
    locks: (resource) => this.#locks(resource),
  } as Partial<StoreNodes> as StoreNodes;
  readonly inspection: LeaseInspection = {
    holders: (resources) => this.#inspect((rows) => rows.holders(resources)),
    list: (query) => this.#inspect((rows) => rows.list(query)),
  };
  listener: StoreListener | undefined;
  readonly #turns = new ResourceTurns();

  constructor(
    private readonly serverId: string,
    private readonly database: ModelDatabase,
    private readonly link: DatabaseLink,
  ) {}

  acquire(requests: readonly AcquireEntry[], answered: Answered<AcquireAnswer>): void {
    const failed = { kind: 'unavailable', message: UNANSWERED } as const;
    this.#each(requests, claimed, (entry) => this.database.acquire(this.serverId, entry), failed, answered, true);
  }

  freeSlots({ of, semaphore, waits }: SlotQuery, answered: (answer: SlotsAnswer) => void): void {
    this.link.call(
      () => {
        const slots = this.database.freeSlots(this.serverId, slotKeys(semaphore, of), waits);
        return () => answered({ kind: 'free', slots });
      },
      () => answered({ kind: 'unavailable', message: UNANSWERED }),
    );
  }

  extend(requests: readonly ExtendEntry[], answered: Answered<ExtendAnswer>): void {
    this.#each(requests, only, (entry) => this.database.extend(entry), 'unknown', answered);
  }

  handOff(requests: readonly HandOffEntry[], answered: Answered<HandOffAnswer>): void {
    const failed = { kind: 'unavailable', message: UNANSWERED } as const;
    this.#each(requests, only, (entry) => this.database.handOff(this.serverId, entry), failed, answered, true);
  }

  adopt(requests: readonly AdoptEntry[], answered: Answered<AdoptAnswer>): void {
    const failed = { kind: 'unknown', message: UNANSWERED } as const;
    this.#each(requests, claimed, (entry) => this.database.adopt(entry), failed, answered);
  }

  release(requests: readonly ReleaseEntry[], answered: Answered<ReleaseAnswer>): void {
    const release = (entry: ReleaseEntry): ReleaseAnswer => {
      const { answer, wanted } = this.database.release(this.serverId, entry);
      if (wanted) this.link.announce((listener) => listener.released(entry.resource));
      return answer;
    };
    this.#each(requests, only, release, 'unknown', answered);
  }

  nominate(): void {
    // A hand-off costs one call with or without a nomination.
  }

  withdraw(): void {
    // Nothing was prepared.
  }

  storedLeases(): Iterable<StoredLease> {
    return [];
  }

  listen(listener: StoreListener): void {
    this.listener = listener;
  }

  broadcast(messages: readonly string[]): void {
    for (const message of messages) this.link.announce((listener) => listener.onMessage(message));
  }

  async close(): Promise<void> {
    this.listener = undefined;
  }

  #inspect<Answer>(read: (rows: LeaseInspection) => Promise<Answer>): Promise<Answer> {
    const rows = (problem?: string) =>
      new MemoryInspection(
        (start) => this.database.leasesFrom(start),
        () => problem,
      );
    return new Promise((resolve) =>
      this.link.call(
        () => {
          const answer = read(rows());
          return () => resolve(answer);
        },
        () => resolve(read(rows(UNANSWERED))),
      ),
    );
  }

  #locks(resource: ResourceKey): Promise<readonly NodeLock[]> {
    return new Promise((resolve) =>
      this.link.call(
        () => {
          const lock = this.database.lockOf(resource);
          return () => resolve([lock]);
        },
        () => resolve([{ id: 'postgres', state: 'unheard' }]),
      ),
    );
  }

  /** Makes one call per entry, after all earlier calls on its resources have completed. */
  #each<Entry extends AnyEntry, Answer>(
    requests: readonly Entry[],
    resources: (entry: Entry) => readonly ResourceKey[],
    run: (entry: Entry) => Answer,
    failed: Answer,
    answered: Answered<Answer>,
    grants = false,
  ): void {
    for (const [index, entry] of requests.entries()) {
      const notify = (answer: Answer): void => {
        this.#turns.leave(turn);
        answered(index, answer);
      };
      const turn = this.#turns.enter(orderedBy(entry, resources(entry)), () =>
        this.link.call(
          () => {
            const answer = run(entry);
            return () => notify(answer);
          },
          () => notify(failed),
          grants,
        ),
      );
    }
  }
}

/** Like the real store, orders the calls of each reader by its token, and those without a token not at all. */
function orderedBy(entry: AnyEntry, resources: readonly ResourceKey[]): readonly ResourceKey[] {
  const mode = 'claims' in entry ? entry.claims[0]?.mode : 'mode' in entry && entry.mode;
  if (mode !== 'shared') return resources;
  const token = 'token' in entry ? entry.token : undefined;
  return token === undefined ? [] : resources.map((resource) => sharedKey(resource, token));
}

function only({ resource }: { readonly resource: ResourceKey }): readonly ResourceKey[] {
  return [resource];
}
