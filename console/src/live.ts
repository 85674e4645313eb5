/** Keeps data up to date by polling, at a pace that leaves the server time for its holders. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { type ApiError, toApiError } from './api.js';

const DEFAULT_INTERVAL_MS = 1_000;
/** The pause is at least this many times as long as loads take, so a large store is polled less often. */
const PAUSE_FACTOR = 9;
const MAX_PAUSE_MS = 120_000;
const RETRY_MS = 2_000;
/** Data counts as stale when its refresh takes this much longer than twice the previous load. */
const OVERDUE_MS = 3_000;

/** Clears each mounted panel. A token that one call finds withdrawn must hide the data of slower panels too. */
const signOutListeners = new Set<(error: ApiError) => void>();

export interface Live<T> {
  /** `undefined` until the first load, and after access was denied. */
  readonly data: T | undefined;
  /** Why the latest load failed. */
  readonly error: ApiError | undefined;
  readonly loadedAtMs: number;
  /** When the data becomes stale unless it is refreshed. */
  readonly staleAtMs: number;
  readonly refresh: () => void;
}

type Snapshot<T> = Omit<Live<T>, 'refresh'> & { readonly key: string; readonly cause: string };

/**
 * Calls `load` repeatedly while the page is visible. A new `key` discards the data and starts again. A new `cause` also
 * starts again, but keeps the data as stale.
 */
export function useLive<T>(
  key: string,
  load: (signal: AbortSignal) => Promise<T>,
  intervalMs = DEFAULT_INTERVAL_MS,
  cause = '',
): Live<T> {
  const empty: Snapshot<T> = { key, cause, data: undefined, error: undefined, loadedAtMs: 0, staleAtMs: Infinity };
  const [snapshot, setSnapshot] = useState(empty);
  const [refreshes, setRefreshes] = useState(0);
  const lastLoadMs = useRef(0);
  const poll = async (signal: AbortSignal): Promise<number> => {
    const startedAtMs = Date.now();
    try {
      const data = await load(signal);
      const loadedAtMs = Date.now();
      const tookMs = loadedAtMs - startedAtMs;
      // One slow load may be a hiccup, so the quicker of the last two counts.
      const costMs = Math.min(tookMs, lastLoadMs.current);
      lastLoadMs.current = tookMs;
      const pauseMs = Math.min(Math.max(intervalMs, PAUSE_FACTOR * costMs), MAX_PAUSE_MS);
      const staleAtMs = loadedAtMs + pauseMs + 2 * tookMs + OVERDUE_MS;
      if (!signal.aborted) setSnapshot({ key, cause, data, error: undefined, loadedAtMs, staleAtMs });
      return pauseMs;
    } catch (thrown) {
      const error = toApiError(thrown);
      if (!signal.aborted) setSnapshot((last) => ({ ...(last.key === key && !error.isDenied ? last : empty), error }));
      if (error.code === 'unauthenticated') for (const clear of signOutListeners) clear(error);
      // Repeating a refused call would only fill the server's log.
      return error.isDenied ? MAX_PAUSE_MS : RETRY_MS;
    }
  };
  useEffect(() => {
    const stop = new AbortController();
    void (async (): Promise<void> => {
      while (!stop.signal.aborted) await sleep(document.hidden ? DEFAULT_INTERVAL_MS : await poll(stop.signal));
    })();
    const clear = (error: ApiError): void => setSnapshot({ ...empty, error });
    signOutListeners.add(clear);
    return () => {
      stop.abort();
      signOutListeners.delete(clear);
    };
  }, [key, cause, refreshes]);
  const shown = snapshot.key === key ? snapshot : empty;
  const staleAtMs = shown.cause === cause ? shown.staleAtMs : 0;
  return { ...shown, staleAtMs, refresh: () => setRefreshes((count) => count + 1) };
}

export function isStale({ error, staleAtMs }: Live<unknown>, nowMs: number): boolean {
  return error !== undefined || nowMs > staleAtMs;
}

/** Reads pages until one has rows, because the server may end a page before it has found any. */
export async function firstRows<Page extends { readonly nextPageToken?: string }>(
  start: string,
  read: (pageToken: string) => Promise<Page>,
  rowsOf: (page: Page) => unknown,
): Promise<Page> {
  let page = await read(start);
  while (rowsOf(page) === undefined && page.nextPageToken) page = await read(page.nextPageToken);
  return page;
}

/** Returns the current time, and renders the component again every second. */
export function useNow(): number {
  const [, setTick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTick((tick) => tick + 1), 1_000);
    return () => clearInterval(timer);
  }, []);
  return Date.now();
}

export function sleep(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}
