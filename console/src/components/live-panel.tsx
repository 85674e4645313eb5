import type { ComponentChildren, JSX } from 'preact';
import { type ApiError, accessToken } from '../api.js';
import { duration, visible } from '../format.js';
import { isStale, type Live, useNow } from '../live.js';
import { useTokenDialog } from './sign-in.js';

interface LivePanelProps<T> {
  readonly live: Live<T>;
  /** Shown until the first data arrives. */
  readonly loading?: string;
  readonly children: (data: T) => ComponentChildren;
}

const HEADLINES: Readonly<Record<string, string>> = {
  disconnected: 'Disconnected.',
  unauthenticated: 'Sign in required.',
  permission_denied: 'Access denied.',
  unavailable: 'Unavailable.',
  unimplemented: 'Not available at this server.',
};
/** Fresher data needs no remark. */
const MENTION_AGE_MS = 5_000;

/** Shows polled data, or why there is none. Stale data is greyed out, below a notice that gives its age. */
export function LivePanel<T>({ children, live, loading = 'Loading…' }: LivePanelProps<T>): JSX.Element {
  const { data, error, loadedAtMs, refresh } = live;
  const nowMs = useNow();
  if (data === undefined) {
    if (error !== undefined) return <Problem error={error} />;
    return (
      <p class="empty" role="status">
        {loading}
      </p>
    );
  }
  const isOld = isStale(live, nowMs);
  return (
    <>
      {isOld && <Problem error={error} detail={`This is the state of ${duration(nowMs - loadedAtMs)} ago.`} />}
      <div class={isOld ? 'panel stale' : 'panel'}>{children(data)}</div>
      {!isOld && nowMs - loadedAtMs > MENTION_AGE_MS && (
        <p class="muted">
          Updated {duration(nowMs - loadedAtMs)} ago.{' '}
          <button type="button" onClick={refresh}>
            Refresh
          </button>
        </p>
      )}
    </>
  );
}

function Problem({ detail, error }: { readonly error: ApiError | undefined; readonly detail?: string }): JSX.Element {
  const [dialog, openDialog] = useTokenDialog();
  return (
    <div class="notice bad">
      <span role="alert">
        <strong>{error ? (HEADLINES[error.code] ?? 'Request failed.') : 'Out of date.'}</strong> {describe(error)}
      </span>{' '}
      {detail && <em>{detail}</em>}
      {error?.isDenied && (
        <button type="button" onClick={openDialog}>
          Enter a token
        </button>
      )}
      {dialog}
    </div>
  );
}

function describe(error: ApiError | undefined): string {
  if (error === undefined) return 'The server has not answered yet.';
  // The server's message tells programs which header to send.
  if (error.code === 'unauthenticated' && accessToken.get() === '') return 'Enter an access token to see this page.';
  return visible(error.message);
}

/** Says that an answer lacks what only some servers know. */
export function Unanswered({ servers = [] }: { readonly servers: readonly string[] | undefined }): JSX.Element | null {
  if (servers.length === 0) return null;
  const who = servers.includes('*') ? 'other servers' : visible(servers.join(', '));
  return <p class="notice warn">Incomplete: no reply from {who}. Waiters there are missing.</p>;
}

/** Words the absence of something that only servers remember, such as waiters, if some did not reply. */
export function noneAt(unanswered: readonly string[] | undefined, none: string): string {
  return unanswered?.length ? `${none} at the servers that replied. The rest is unknown.` : `${none}.`;
}
