/** The state of a view is in the URL fragment, so that its link can be shared. */
import { useEffect, useState } from 'preact/hooks';

export interface Route {
  readonly view: string;
  readonly query: Readonly<Record<string, string | undefined>>;
}

export function link(view: string, query: Route['query'] = {}): string {
  const search = new URLSearchParams(Object.entries(query).flatMap(([key, value]) => (value ? [[key, value]] : [])));
  return `#/${view}${search.size > 0 ? `?${search}` : ''}`;
}

/** Changes the query without adding to the browser's history. */
export function replaceQuery(changes: Route['query']): void {
  const { view, query } = parseRoute(location.hash);
  location.replace(link(view, { ...query, ...changes }));
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = (): void => setHash(location.hash);
    addEventListener('hashchange', update);
    update();
    return () => removeEventListener('hashchange', update);
  }, []);
  return parseRoute(hash);
}

function parseRoute(hash: string): Route {
  const [, view, search] = /^#\/([^?]*)\??(.*)$/.exec(hash) ?? [];
  return { view: view || 'overview', query: Object.fromEntries(new URLSearchParams(search)) };
}
