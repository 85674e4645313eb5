import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { toApiError, watch } from '../api.js';
import { Text } from '../components/table.js';
import { count, duration } from '../format.js';
import { HolderHistory } from '../holder-history.js';
import { sleep, useNow } from '../live.js';

const MAX_LANES = 20;
const RETRY_MS = 2_000;
/** The server reports progress regularly, so a longer silence means that the stream is dead. */
const SILENT_INTERVALS = 5;
const FIRST_RESPONSE_MS = 10_000;
const MIN_WINDOW_MS = 10_000;

interface TimelineProps {
  readonly namespace: string;
  readonly name: string;
}

/** Draws one lane per client, with a bar for each time it held the lock. */
export function Timeline({ name, namespace }: TimelineProps): JSX.Element {
  const [history] = useState(() => new HolderHistory(Date.now()));
  const nowMs = useNow();
  useEffect(() => {
    const stop = new AbortController();
    void follow({ name, namespace }, history, stop.signal);
    return () => stop.abort();
  }, [name, namespace, history]);
  const { gaps, spans, startMs } = history;
  const windowMs = Math.max(MIN_WINDOW_MS, nowMs - startMs);
  const place = ({ fromMs, toMs = nowMs }: { readonly fromMs: number; readonly toMs: number | undefined }): object => {
    const leftMs = Math.max(fromMs, startMs);
    const percent = (ms: number): string => `${(100 * Math.max(0, ms)) / windowMs}%`;
    return { left: percent(leftMs - startMs), width: percent(toMs - leftMs) };
  };
  const clients = [...new Set(spans.map(({ client }) => client).reverse())];
  return (
    <section aria-label="Timeline">
      <h2>Timeline</h2>
      <Status history={history} />
      <ul class="timeline">
        {clients
          .slice(0, MAX_LANES)
          .sort()
          .map((client) => {
            const own = spans.filter((span) => span.client === client);
            const holds = count(new Set(own.map(({ token }) => token)).size, 'hold');
            return (
              <li key={client}>
                <Text value={client} />
                <div class="lane">
                  {gaps.map((gap) => (
                    <span key={gap} class="gap" style={{ ...place(gap) }} />
                  ))}
                  {own.map((span) => (
                    <span
                      key={span}
                      class="span"
                      style={{ ...place(span) }}
                      title={`Token ${span.token}, seen for ${duration((span.toMs ?? nowMs) - span.fromMs)}`}
                    />
                  ))}
                </div>
                <span class="muted">{own.some(({ toMs }) => toMs === undefined) ? `${holds}, holding` : holds}</span>
              </li>
            );
          })}
      </ul>
      <p class="muted" hidden={!history.hasBegun}>
        Holders since {new Date(startMs).toLocaleTimeString(undefined, { timeZoneName: 'short' })}. Very short holds may
        be missing.
        {clients.length > MAX_LANES && ` Only the latest ${MAX_LANES} of ${clients.length} clients are shown.`}
      </p>
    </section>
  );
}

function Status({ history }: { readonly history: HolderHistory }): JSX.Element | null {
  const { gaps, hasBegun, isInterrupted, spans } = history;
  if (!hasBegun && !isInterrupted) return <p class="empty">Waiting for the first event…</p>;
  if (!hasBegun) {
    return (
      <p class="notice warn">
        No events are arriving, so the holders are unknown. If a proxy is in between, turn off its response buffering;
        in nginx, set <code>proxy_buffering off</code>.
      </p>
    );
  }
  if (isInterrupted) return <p class="notice warn">The timeline is interrupted. Hatched periods are unknown.</p>;
  if (spans.length > 0) return null;
  const when = gaps.length === 0 ? 'since this page was opened' : 'while events were arriving';
  return <p class="empty">No holder has been seen {when}.</p>;
}

/** Feeds a watch into the history until `signal` aborts, and watches again after every failure. */
async function follow(resource: TimelineProps, history: HolderHistory, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), FIRST_RESPONSE_MS);
    try {
      for await (const response of watch({ ...resource, progress: true }, AbortSignal.any([signal, silence.signal]))) {
        clearTimeout(timer);
        const limitMs = SILENT_INTERVALS * (response.progressIntervalMs ?? 0) || FIRST_RESPONSE_MS;
        timer = setTimeout(() => silence.abort(), limitMs);
        history.apply(response, Date.now());
      }
    } catch (error) {
      history.interrupt();
      // A forgotten tab would fire the alert for refused clients. A visible tab that is refused removes the timeline.
      while (toApiError(error).isDenied && document.hidden && !signal.aborted) await sleep(RETRY_MS);
    }
    clearTimeout(timer);
    await sleep(RETRY_MS);
  }
}
