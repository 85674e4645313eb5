import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Session } from '../model/lease-request.js';
import type { SessionId } from '../names.js';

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
export function listSessions(ctx: CoreContext, after: string, limit: number): SessionPage {
  const nowMs = ctx.nowMs();
  const ids = [...ctx.sessions.keys()].filter((id) => id > after).sort();
  const page = ids.slice(0, limit);
  const sessions = page.flatMap((id) => {
    const session = ctx.sessions.get(id);
    return session === undefined ? [] : [describeSession(session, nowMs)];
  });
  return { sessions, next: ids.length > limit ? page.at(-1) : undefined };
}

/** A waiter that has moved is counted by its new server. */
function isWaitingHere({ hasMoved, state }: LeaseRequest): boolean {
  return (state === 'waiting' || state === 'attempting') && !hasMoved;
}

function describeSession(session: Session, nowMs: number): ListedSession {
  const { attachment, clientName, detachedAtMs, id, identity, namespace, renewals, requests } = session;
  return {
    ...{ id, clientName, identity, namespace },
    detachedMs: detachedAtMs === undefined ? undefined : nowMs - detachedAtMs,
    silentMs: attachment === undefined ? undefined : nowMs - attachment.anchor.receivedAtMs,
    leases: renewals.size,
    waiters: requests.size === renewals.size ? 0 : requests.values().filter(isWaitingHere).length,
  };
}
