import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Session } from '../model/lease-request.js';
import type { SessionId } from '../names.js';
import type { KeyOwner } from '../unary/key-owner.js';

/** One session in a listing. Durations in milliseconds. */
export interface ListedSession {
  readonly id: SessionId;
  readonly clientName: string;
  readonly identity: string;
  readonly namespace: string;
  /** Time since the client disconnected; `undefined` while it is connected. */
  readonly detachedMs: number | undefined;
  /** Time since the client's last frame; `undefined` while it is disconnected. */
  readonly silentMs: number | undefined;
  readonly leases: number;
  readonly waiters: number;
}

export interface SessionPage {
  readonly sessions: readonly ListedSession[];
  /** The `after` value for the next page; `undefined` on the last page. */
  readonly next: string | undefined;
}

/** A page of the sessions known here, in the order of their ids, beginning after `after`. */
export function listSessions(ctx: CoreContext, keys: Iterable<KeyOwner>, after: string, limit: number): SessionPage {
  const nowMs = ctx.nowMs();
  const unary = unaryClients(keys);
  const ids = [...ctx.sessions.keys(), ...unary.keys()].filter((id) => id > after).sort();
  const page = ids.slice(0, limit);
  const sessions = page.flatMap((id) => {
    const session = ctx.sessions.get(id);
    return session === undefined ? (unary.get(id) ?? []) : [describeSession(session, nowMs)];
  });
  return { sessions, next: ids.length > limit ? page.at(-1) : undefined };
}

/** Lists the unary locks of each client as one session, under the id of its oldest lock. */
function unaryClients(keys: Iterable<KeyOwner>): ReadonlyMap<SessionId, ListedSession> {
  const clients = new Map<string, ListedSession & { leases: number; waiters: number }>();
  for (const { clientName, id, identity, namespace, request } of keys) {
    const name = `${namespace}\0${identity}\0${clientName}`;
    const client = clients.getOrInsertComputed(name, () => ({
      id,
      clientName,
      identity,
      namespace,
      detachedMs: undefined,
      silentMs: 0,
      leases: 0,
      waiters: 0,
    }));
    if (request.state === 'held') client.leases += 1;
    else if (isWaitingHere(request)) client.waiters += 1;
  }
  return new Map([...clients.values()].map((client) => [client.id, client]));
}

/** A waiter that has moved is counted by its new server. */
function isWaitingHere({ hasMoved, state }: LeaseRequest): boolean {
  return (state === 'waiting' || state === 'acquiring') && !hasMoved;
}

/** `renewals` has the session's leases, `attachment` is its stream, and `anchor` is the stream's latest frame. */
function describeSession(session: Session, nowMs: number): ListedSession {
  const { attachment, clientName, detachedAtMs, id, identity, namespace, renewals, requests } = session;
  return {
    id,
    clientName,
    identity,
    namespace,
    detachedMs: detachedAtMs === undefined ? undefined : nowMs - detachedAtMs,
    silentMs: attachment === undefined ? undefined : nowMs - attachment.anchor.receivedAtMs,
    leases: renewals.size,
    waiters: requests.size === renewals.size ? 0 : requests.values().filter(isWaitingHere).length,
  };
}
