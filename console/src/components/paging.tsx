import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { type Route, replaceQuery } from '../route.js';

export interface Pages {
  /** The page token of the current page. */
  readonly token: string;
  readonly number: number;
  readonly next: (token: string) => void;
  readonly previous: () => void;
}

/** Tracks the position in a listing in the browser's history, so that going back restores it. A new `filter` resets it. */
export function usePages(filter: string): Pages {
  const [, render] = useState<unknown>();
  const tokens: readonly string[] = history.state?.filter === filter ? history.state.tokens : [];
  const show = (shown: readonly string[]): void => {
    history.replaceState({ filter, tokens: shown }, '');
    render(shown);
  };
  return {
    token: tokens.at(-1) ?? '',
    number: tokens.length + 1,
    next: (token) => show([...tokens, token]),
    previous: () => show(tokens.slice(0, -1)),
  };
}

export function Pager({
  next,
  pages,
}: {
  readonly pages: Pages;
  readonly next: string | undefined;
}): JSX.Element | null {
  if (pages.number === 1 && !next) return null;
  return (
    <nav class="pager" aria-label="Pages">
      <button type="button" aria-disabled={pages.number === 1} onClick={pages.previous}>
        Previous
      </button>
      Page {pages.number}
      <button type="button" aria-disabled={!next} onClick={() => next && pages.next(next)}>
        Next
      </button>
    </nav>
  );
}

interface FilterProps {
  readonly route: Route;
  /** The query parameter of each field, with its label. */
  readonly fields: Readonly<Record<string, string>>;
}

const TYPING_PAUSE_MS = 250;

/** Search fields that update the URL when the typing pauses. */
export function Filters({ fields, route }: FilterProps): JSX.Element {
  return (
    <search class="filters">
      {Object.entries(fields).map(([name, label]) => (
        <Filter key={name} name={name} label={label} value={route.query[name] ?? ''} />
      ))}
    </search>
  );
}

function Filter({ label, name, value }: Readonly<Record<'label' | 'name' | 'value', string>>): JSX.Element {
  const [text, setText] = useState(value);
  const applied = useRef(value);
  useEffect(() => {
    // The field follows links and the browser's history, but not the echo of its own change.
    if (value !== applied.current) setText(value);
    applied.current = value;
  }, [value]);
  useEffect(() => {
    const timer = setTimeout(() => {
      if (text.trim() === applied.current) return;
      applied.current = text.trim();
      replaceQuery({ [name]: applied.current });
    }, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [name, text]);
  return (
    <label class="field">
      {label}
      <input type="search" value={text} spellcheck={false} onInput={(event) => setText(event.currentTarget.value)} />
    </label>
  );
}
