/** The entry point of the web console, in which operators inspect locks, waiters and servers. */
import { type JSX, render } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { accessToken } from './api.js';
import { useTokenDialog } from './components/sign-in.js';
import { link, type Route, useRoute } from './route.js';
import { HealthView } from './views/health.js';
import { IdempotencyView } from './views/idempotency.js';
import { JobsView } from './views/jobs.js';
import { LockView } from './views/lock.js';
import { LocksView } from './views/locks.js';
import { OverviewView } from './views/overview.js';
import { WaitsView } from './views/waits.js';
import './style.css';

const TABS = {
  overview: 'Overview',
  locks: 'Locks',
  waits: 'Waits',
  health: 'Health',
  idempotency: 'Idempotency',
  jobs: 'Jobs',
} as const;

function View({ route }: { readonly route: Route }): JSX.Element {
  const { name = '', namespace = 'default' } = route.query;
  switch (route.view) {
    case 'overview':
      return <OverviewView route={route} />;
    case 'locks':
      return <LocksView route={route} />;
    case 'lock':
      return <LockView key={JSON.stringify([namespace, name])} namespace={namespace} name={name} />;
    case 'waits':
      return <WaitsView />;
    case 'health':
      return <HealthView />;
    case 'idempotency':
      return <IdempotencyView route={route} />;
    case 'jobs':
      return <JobsView route={route} />;
    default:
      return <h1>There is no such page</h1>;
  }
}

function App(): JSX.Element {
  const route = useRoute();
  const main = useRef<HTMLElement>(null);
  const [dialog, openDialog] = useTokenDialog();
  const tab = route.view === 'lock' ? 'locks' : route.view;
  useEffect(() => {
    document.title = `${main.current?.querySelector('h1')?.textContent} · Holdfast`;
    // The link that was followed may be gone, which would send keyboard users back to the top of the page.
    if (document.activeElement === document.body && route.view === 'lock') main.current?.focus();
  }, [route.view, route.query['name']]);
  return (
    <>
      <header>
        <strong>Holdfast</strong>
        <nav>
          {Object.entries(TABS).map(([view, label]) => (
            <a key={view} href={link(view)} aria-current={view === tab ? 'page' : undefined}>
              {label}
            </a>
          ))}
        </nav>
        <button type="button" onClick={openDialog}>
          {accessToken.get() ? 'Change token' : 'Access token'}
        </button>
      </header>
      <main ref={main} tabIndex={-1}>
        <View route={route} />
      </main>
      {dialog}
    </>
  );
}

render(<App />, document.body);
