import { connect, type Lease } from '@holdfast/client';
import { LockClient, LockHandle, type LockOptions, type Wanted } from '@holdfast/client/fetch';
import { PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { SeededRandom } from '#support/seeded-random.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { type ProxiedDeployment, TTL_MS } from '../harness/proxied-deployment.js';
import type { Stage } from '../harness/stage.js';
import { sleepUntil } from '../scenarios/steps.js';
import type { SoakDatabase } from './soak-database.js';

interface Kind extends Pick<LockOptions, 'mode' | 'holdLeastMs' | 'waitMs'> {
  readonly title: string;
  readonly wanted: Wanted;
}

const LIMIT = 3;
const KINDS: readonly Kind[] = [
  { title: 'writer', wanted: 'a' },
  { title: 'reader', wanted: 'a', mode: 'shared' },
  { title: 'writer of two', wanted: ['a', 'b'] },
  { title: 'reader of two', wanted: ['a', 'b'], mode: 'shared' },
  { title: 'permit', wanted: { name: 'pool', of: LIMIT } },
  { title: 'two permits', wanted: { name: 'pool', of: LIMIT, permits: 2 } },
  { title: 'try with a minimum hold', wanted: 'b', waitMs: 0, holdLeastMs: 100 },
];
const APIS = ['session', 'unary'] as const;
const CLIENTS_PER_API = 3;
const WAIT_MS = 2_000;
const CALL_MS = 1_000;
const POLL_MS = 20;
/** The longest usual hold, and the longest pause after it, in which the names can be idle and get purged. */
const SHORT_MS = 150;
/** The share of leases that are held for longer than their TTL. */
const LONG_SHARE = 0.03;

type Api = (typeof APIS)[number];
type Held = Lease | LockHandle;

/** Clients in the soak's own process that contend with every kind of lock, through sessions and unary calls. */
export class EveryKind {
  /** How many store keys may have been locked. Each unary permit has one of its own. */
  names = 2 + LIMIT;
  readonly #kinds: readonly Kind[];
  readonly #grants = new Map<string, number>();
  readonly #done: Promise<unknown>;
  #operations = 0;
  #isStopped = false;

  constructor(
    private readonly stage: Stage,
    private readonly deployment: ProxiedDeployment,
    private readonly database: SoakDatabase | undefined,
    seed: number,
  ) {
    this.#kinds = KINDS.filter(({ mode }) => mode === undefined || !database?.isAdvisory);
    for (const api of APIS) for (const { title } of this.#kinds) this.#grants.set(`${api} ${title}`, 0);
    const random = new SeededRandom(seed);
    const clients = APIS.flatMap((api) =>
      Array.from({ length: CLIENTS_PER_API }, (_, index) => this.#work(api, index, random.fork())),
    );
    this.#done = Promise.all(clients).catch((error: unknown) => stage.check('client crashed', String(error), false));
  }

  get summary(): string {
    return `Grants by kind: ${[...this.#grants].map(([kind, count]) => `${count} × ${kind}`).join(', ')}`;
  }

  /** Requires one more grant of every kind through each API. */
  async expectGrants(): Promise<void> {
    await Promise.all(
      [...this.#grants].map(([kind, count]) =>
        this.stage.soon('I11', `a grant to a ${kind}`, PATIENCE_MS, () => this.#grants.get(kind) !== count),
      ),
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }

  async #work(api: Api, index: number, random: SeededRandom): Promise<void> {
    const name = `${api}-${index + 1}`;
    const { clientProxies, servers } = this.deployment;
    // `fetch` cannot close its idle connections before the servers' leak check, so stopping these proxies does.
    const hosts = api === 'unary' ? servers.map(({ httpUrl }) => new URL(httpUrl).host) : [];
    const proxies = await Promise.all(hosts.map((host) => TcpProxy.start(host)));
    const all = api === 'unary' ? proxies.map(({ address }) => `http://${address}`) : clientProxies;
    const targets = [...all.slice(index), ...all.slice(0, index)];
    const settings = { name, maxBackoffMs: 100, answerTimeoutMs: CALL_MS };
    await using session = api === 'session' ? await connect(targets, settings) : undefined;
    // In the advisory scope, a lease cannot leave its server.
    const urls = this.database?.isAdvisory ? targets.slice(0, 1) : targets;
    const client = session ?? new LockClient(urls, { name, timeoutMs: CALL_MS });
    while (!this.#isStopped) {
      const { title, wanted, waitMs = WAIT_MS, ...options } = random.pick(this.#kinds);
      if (api === 'unary' && typeof wanted === 'object' && 'of' in wanted) this.names += 1;
      const acquire = (): Promise<Held> => client.acquire(wanted, { ...options, ttlMs: TTL_MS, waitMs });
      const holdMs = random.chance(LONG_SHARE) ? 1.5 * TTL_MS : random.unit() * SHORT_MS;
      const kind = `${api} ${title}`;
      // After its wait, a unary acquire may ask again for one timeout, then try each server, and release its key at each.
      const withinMs = api === 'unary' ? waitMs + (1 + 2 * urls.length) * CALL_MS : waitMs || CALL_MS;
      const wasGranted = await this.#lease(name, resourcesOf(wanted), withinMs, acquire, holdMs);
      if (wasGranted) this.#grants.set(kind, (this.#grants.get(kind) ?? 0) + 1);
      await sleepUntil(nowUs() + 1_000 * random.unit() * SHORT_MS);
    }
    await Promise.all(proxies.map((proxy) => proxy.stop()));
  }

  /** Takes and releases one lease. The history has an operation for each of its names or permits. */
  async #lease(
    client: string,
    names: readonly string[],
    withinMs: number,
    acquire: () => Promise<Held>,
    holdMs: number,
  ): Promise<boolean> {
    const { record } = this.stage;
    const parts = names.map((resource) => ({ client, resource, operation: String(this.#operations++) }));
    for (const part of parts) record.add({ kind: 'invoke', ...part, waitMs: withinMs });
    const held = await acquire().catch(({ name: code }: Error) => {
      for (const part of parts) record.add({ kind: 'failure', ...part, code });
    });
    if (held === undefined) return false;
    const [atUs, { token }, isShared] = [nowUs(), held.toJSON(), held.mode === 'shared'];
    const { deadlineUs, endUs } = await this.#hold(held, holdMs);
    // A lease is never valid again after its deadline, so its last deadline stands for all its extensions.
    for (const [index, part] of parts.entries()) {
      const resource = held.slot === undefined ? part.resource : `${part.resource}#${held.slots[index]}`;
      record.take(client, { atUs, kind: 'grant', ...part, resource, token, deadlineUs, isShared });
      record.take(client, { atUs: endUs, kind: 'release_call', client, resource, token });
    }
    await held.release();
    return true;
  }

  /** Returns the lease's last deadline, and when the client stopped relying on it. */
  async #hold(held: Held, holdMs: number): Promise<{ readonly deadlineUs: number; readonly endUs: number }> {
    let lostUs = Number.POSITIVE_INFINITY;
    held.signal.addEventListener('abort', () => {
      lostUs = nowUs();
    });
    const untilUs = nowUs() + 1_000 * holdMs;
    let deadlineUs = nowUs();
    let extendAtUs = nowUs();
    if (held.slot === undefined) void this.database?.watchAdvisoryLock(held);
    do {
      const [atUs, leftMs] = [nowUs(), held.remainingMs()];
      if (leftMs <= 0) break;
      deadlineUs = Math.floor(atUs + 1_000 * leftMs);
      if (held instanceof LockHandle && atUs >= extendAtUs) {
        extendAtUs = atUs + (1_000 * TTL_MS) / 3;
        held.extend().catch(() => undefined);
      }
      await sleepUntil(atUs + 1_000 * POLL_MS);
    } while (nowUs() < untilUs);
    return { deadlineUs, endUs: Math.min(lostUs, nowUs()) };
  }
}

function resourcesOf(wanted: Wanted): readonly string[] {
  if (typeof wanted === 'string') return [wanted];
  return 'of' in wanted ? Array.from({ length: wanted.permits ?? 1 }, () => wanted.name) : wanted;
}
