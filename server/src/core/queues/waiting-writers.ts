import type { CoreContext } from '../core-context.js';
import { ServerMessages } from '../deadlocks/server-messages.js';
import type { LeaseRequest } from '../leases/lease-request.js';
import type { ResourceKey } from '../names.js';
import { Deadline } from '../structures/timer-queue.js';
import type { Resource } from './resource.js';
import { EXCLUSIVE, SHARED } from './together.js';

/** What servers tell each other: this, and then as JSON who says it, of what, whether anybody waits, and how long the first one has. */
const ALONE = 'alone ';
type Told = readonly [server: string, resource: ResourceKey, waits: boolean, waitedMs?: number];

/** The writer that has waited longest at another server. */
interface RemoteWriter {
  /** By this server's clock, and never earlier than it was. */
  sinceMs: number;
  readonly lapse: Deadline<string>;
}

/** It is said again so often, and stands for so long. */
const SAID_EVERY_MS = 150;
const STANDS_MS = 350;

/**
 * Whoever wants a resource alone that clients of other servers share would wait for as long as more of them come. So its server says that
 * it waits, and the others let nobody share the resource who came later. Readers that came earlier go on: each of two writers may be in
 * line behind a reader, which would wait for the other one. These are hints: without them a writer waits for a moment without readers.
 */
export class WaitingWriters {
  readonly #messages: ServerMessages;
  /** Of which this server says that somebody waits. */
  readonly #said = new Map<Resource, Deadline<Resource>>();
  /** What somebody at another server waits for, and at which. */
  readonly #awaited = new Map<ResourceKey, Map<string, RemoteWriter>>();

  constructor(
    private readonly ctx: CoreContext,
    private readonly isListening: (request: LeaseRequest) => boolean,
    private readonly over: (key: ResourceKey) => void,
  ) {
    this.#messages = new ServerMessages(ctx);
  }

  /** It begins to wait. */
  waits(request: LeaseRequest): void {
    if (request.use !== EXCLUSIVE || request.waitMs === 0) return;
    const { resource } = request;
    if (resource.holder?.use === SHARED && isWriter(request)) this.#begin(resource);
  }

  /** The store has refused it this, which others share. */
  refused(request: LeaseRequest, resource: Resource): void {
    if (isWriter(request)) this.#begin(resource);
  }

  /** It has what it waited for, or waits no more. */
  left(request: LeaseRequest): void {
    const { resource, state, use } = request;
    if (use === SHARED) {
      if (state === 'held' && hasWriter(resource)) this.#begin(resource);
      return;
    }
    if (this.#said.size === 0 || !this.#said.has(resource)) return;
    if (state === 'held' || !hasWriter(resource)) this.#cease(resource);
  }

  /** Whether somebody at another server goes before those who want to share it. Who waits under a lease may be what that one waits for. */
  goBefore(key: ResourceKey, { arrivedAtMs, under }: Pick<LeaseRequest, 'arrivedAtMs' | 'under'>): boolean {
    const writers = this.#awaited.get(key);
    if (writers === undefined || under.length > 0) return false;
    return [...writers.values()].some(({ sinceMs }) => sinceMs < arrivedAtMs);
  }

  /** Takes what another server has said; false where it is about something else. */
  told(text: string): boolean {
    if (!text.startsWith(ALONE)) return false;
    const told = read(text.slice(ALONE.length));
    if (told === undefined || told[0] === this.ctx.settings.serverId) return true;
    const [server, key, waits, waitedMs] = told;
    // Older servers do not say for how long, and go before everybody.
    if (waits) this.#await(key, server, typeof waitedMs === 'number' ? waitedMs : Number.POSITIVE_INFINITY);
    else this.#end(key, server);
    return true;
  }

  #await(key: ResourceKey, server: string, waitedMs: number): void {
    const nowMs = this.ctx.nowMs();
    const sinceMs = nowMs - waitedMs * (1 - this.ctx.settings.clockRateDrift);
    const writers = this.#awaited.get(key) ?? new Map<string, RemoteWriter>();
    const writer = writers.get(server) ?? { sinceMs, lapse: new Deadline(server, () => this.#end(key, server)) };
    this.#awaited.set(key, writers.set(server, writer));
    this.ctx.timers.set(writer.lapse, nowMs + STANDS_MS);
    const mayBeAnother = sinceMs > writer.sinceMs;
    writer.sinceMs = sinceMs;
    if (mayBeAnother) this.over(key);
  }

  #end(key: ResourceKey, server: string): void {
    const writers = this.#awaited.get(key);
    const writer = writers?.get(server);
    if (writers === undefined || writer === undefined) return;
    this.ctx.timers.cancel(writer.lapse);
    writers.delete(server);
    if (writers.size === 0) this.#awaited.delete(key);
    this.over(key);
  }

  #begin(resource: Resource): void {
    if (!this.#messages.areHeard || this.#said.has(resource)) return;
    this.#said.set(resource, new Deadline<Resource>(resource, (said) => this.#sayAgain(said)));
    this.#sayAgain(resource);
  }

  #sayAgain(resource: Resource): void {
    const saying = this.#said.get(resource);
    if (saying === undefined) return;
    if (!hasWriter(resource)) {
      this.#cease(resource);
      return;
    }
    // Readers here pass a writer whose client is away, and so do those elsewhere.
    const first = resource.waiters.find(({ request }) => isWriter(request) && this.isListening(request));
    if (first !== undefined) this.#say(resource.key, true, Math.floor(this.ctx.nowMs() - first.request.arrivedAtMs));
    this.ctx.timers.set(saying, this.ctx.nowMs() + SAID_EVERY_MS);
  }

  #cease(resource: Resource): void {
    const saying = this.#said.get(resource);
    if (saying === undefined) return;
    this.ctx.timers.cancel(saying);
    this.#said.delete(resource);
    this.#say(resource.key, false, 0);
  }

  #say(key: ResourceKey, waits: boolean, waitedMs: number): void {
    const told: Told = [this.ctx.settings.serverId, key, waits, waitedMs];
    this.#messages.say(`${ALONE}${JSON.stringify(told)}`);
  }
}

function hasWriter({ waiters }: Resource): boolean {
  return waiters.find(({ request }) => isWriter(request)) !== undefined;
}

/** Whoever wants other names as well is passed by others while one of them is taken. */
function isWriter({ hasSeveral, use, waitMs }: LeaseRequest): boolean {
  return use === EXCLUSIVE && waitMs > 0 && !hasSeveral;
}

/** `undefined` for what no server has said. */
function read(text: string): Told | undefined {
  try {
    const told: unknown = JSON.parse(text);
    return Array.isArray(told) && typeof told[1] === 'string' && typeof told[2] === 'boolean'
      ? (told as never)
      : undefined;
  } catch {
    return undefined;
  }
}
