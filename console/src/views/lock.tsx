import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { call } from '../api.js';
import { Dialog } from '../components/dialog.js';
import { LivePanel, noneAt, Unanswered } from '../components/live-panel.js';
import { Badge, type Column, LockLink, Table, Text } from '../components/table.js';
import { count, duration, kindOf, visible } from '../format.js';
import { useLive } from '../live.js';
import { link } from '../route.js';
import type { Lease, ResponseOf, Waiter } from '../wire.js';
import { LastHolders } from './last-holders.js';
import { holderColumns, search } from './locks.js';
import { Timeline } from './timeline.js';

const MAX_HOLDER_ROWS = 100;
/** The names of a lease never change. */
const OTHER_NAMES_MS = 120_000;

type Explanation = ResponseOf<'AdminService/ExplainResource'>;
type NodeLock = NonNullable<Explanation['nodeLocks']>[number];

export interface Resource {
  readonly namespace: string;
  readonly name: string;
}

const NODE_COLUMNS: readonly Column<NodeLock>[] = [
  { head: 'Node', cell: ({ nodeId }) => <Text value={nodeId} /> },
  {
    head: 'Lock',
    cell: ({ state }) => (state === 'STATE_HELD' ? 'held' : state === 'STATE_FREE' ? 'free' : 'no reply'),
  },
  { head: 'Fencing token', isNumber: true, cell: ({ token }) => token },
  { head: 'Expires in', isNumber: true, cell: ({ endsInMs }) => endsInMs && duration(endsInMs) },
];

/** The console page of one lock: its holders, queue, history and timeline. An operator can revoke a lease. */
export function LockView({ name, namespace }: Resource): JSX.Element {
  const live = useLive('', (signal) => call('AdminService/ExplainResource', { namespace, name }, signal));
  // The dialog keeps the lease for which it was opened, whoever holds the lock by the time of the click.
  const [target, setTarget] = useState<Lease>();
  const [revoked, setRevoked] = useState<{ readonly token: string; readonly message: string }>();
  const holders = live.data?.lease ? [live.data.lease, ...(live.data.alsoHeldBy ?? [])] : [];
  // The message describes the revoked lease, and would mislead beside its successor.
  const hasPassed = holders.length > 0 && holders.every(({ token }) => token !== revoked?.token);
  useEffect(() => {
    if (hasPassed) setRevoked(undefined);
  }, [hasPassed, revoked]);
  const revoke = async (form: FormData): Promise<void> => {
    const { leaseId = '', token = '0' } = target ?? {};
    const request = { namespace, name, leaseId, token, now: form.has('now') };
    const { message = '' } = await call('AdminService/RevokeHolder', request);
    setRevoked({ token, message });
    live.refresh();
  };
  return (
    <>
      <div class="title">
        <h1>
          <Text value={name} />
        </h1>
        <span class="muted">
          in namespace <Text value={namespace} />
        </span>
      </div>
      <div role="status">{revoked && live.data && <p class="notice good">{visible(revoked.message)}</p>}</div>
      <LivePanel live={live}>
        {(explanation) => (
          <Details
            explanation={explanation}
            name={name}
            namespace={namespace}
            asOfMs={live.loadedAtMs}
            onRevoke={setTarget}
          />
        )}
      </LivePanel>
      {live.data && <Timeline namespace={namespace} name={name} />}
      {target && live.data && (
        <Dialog
          title="Revoke this lease?"
          action="Revoke"
          isDangerous
          onSubmit={revoke}
          onClose={() => setTarget(undefined)}
        >
          <p>
            Held by{' '}
            <strong>
              <Text value={target.clientName || 'an unknown client'} />
            </strong>{' '}
            with fencing token {target.token}.
          </p>
          <p>
            This holder loses{' '}
            <strong>
              <Text value={name} />
            </strong>{' '}
            in namespace <Text value={namespace} />, and any other names of its lease, when it releases them or its
            validity ends. If the lease has already ended, nothing is revoked.
          </p>
          <OtherNames lease={target} />
          <label>
            <input type="checkbox" name="now" /> End it immediately. The holder may keep working beside the next one, so
            this is safe only if the resource checks fencing tokens.
          </label>
        </Dialog>
      )}
    </>
  );
}

/** Names the other locks of a lease. Only a listing of its whole namespace has them. */
function OtherNames({ lease: { leaseId, name, namespace = '' } }: { readonly lease: Lease }): JSX.Element {
  const isOther = (each: Lease): boolean => each.leaseId === leaseId && each.name !== name;
  const { data, error } = useLive('', (signal) => search({ namespace }, isOther, signal), OTHER_NAMES_MS);
  if (!leaseId || data === undefined)
    return <p class="muted">{!leaseId || error ? 'Its other names are unknown.' : 'Searching for its other names…'}</p>;
  const names = [...new Set(data.leases?.map((each) => each.name))];
  if (names.length === 0) return <p class="muted">The lease has no other name that you may inspect.</p>;
  return (
    <p>
      Its other names:{' '}
      <strong>
        <Text value={names.join(', ')} />
      </strong>
    </p>
  );
}

interface DetailsProps extends Resource {
  readonly explanation: Explanation;
  readonly asOfMs: number;
  readonly onRevoke: (lease: Lease) => void;
}

function Details({ asOfMs, explanation, name, namespace, onRevoke }: DetailsProps): JSX.Element {
  const { alsoHeldBy = [], lease, nodeLocks, storeProblem, waiterCount = 0, waiters = [] } = explanation;
  const holders = lease ? [lease, ...alsoHeldBy] : [];
  const cycle = holders.find((each) => each.suspectedDeadlock)?.suspectedDeadlock;
  const columns: readonly Column<Lease>[] = [
    ...holderColumns(asOfMs),
    { head: 'Identity', cell: ({ identity }) => <Text value={identity} /> },
    { head: 'Fencing token', isNumber: true, cell: ({ token }) => token },
    ...(explanation.mayRevoke ? [revokeColumn(onRevoke)] : []),
  ];
  return (
    <>
      {storeProblem && <p class="notice bad">Store problem: {visible(storeProblem)}</p>}
      <Unanswered servers={explanation.unansweredServers} />
      {cycle && (
        <p class="notice bad">
          <strong>Suspected deadlock:</strong>{' '}
          {visible(cycle.map((wait) => `${wait.client} waits for ${wait.waitsFor}, held by ${wait.heldBy}`).join('; '))}
          .
        </p>
      )}
      <p>{summary(explanation)}</p>
      {explanation.obstacles?.map((obstacle) => (
        <p key={obstacle} class="notice warn">
          Not granted: {visible(obstacle)}
        </p>
      ))}
      {explanation.otherNamespaces?.map((other) => (
        <p key={other} class="notice plain">
          The same name is in use in namespace <a href={link('lock', { namespace: other, name })}>{visible(other)}</a>,
          where it is a separate lock.
        </p>
      ))}
      <h2>Holders</h2>
      <Table
        label="Holders"
        columns={columns}
        rows={holders.slice(0, MAX_HOLDER_ROWS)}
        keyOf={({ permit, token }) => `${permit?.slot} ${token}`}
        empty={storeProblem ? 'Unknown.' : 'No holder.'}
      />
      <h2>Queue</h2>
      <Table
        label="Queue"
        columns={queueColumns(namespace, lease?.permit !== undefined)}
        rows={waiters}
        keyOf={(_, index) => String(index)}
        empty={noneAt(explanation.unansweredServers, 'No client is waiting')}
      />
      {waiterCount > waiters.length && <p class="muted">And {count(waiterCount - waiters.length, 'more waiter')}.</p>}
      {explanation.history && <LastHolders history={explanation.history} />}
      {nodeLocks && nodeLocks.length > 1 && (
        <>
          <h2>Store nodes</h2>
          <Table
            label="Store nodes"
            columns={NODE_COLUMNS}
            rows={nodeLocks}
            keyOf={({ nodeId = '' }) => nodeId}
            empty=""
          />
        </>
      )}
    </>
  );
}

function revokeColumn(onRevoke: (lease: Lease) => void): Column<Lease> {
  return {
    head: 'Action',
    cell: (lease) => (
      <button type="button" class="danger" onClick={() => onRevoke(lease)}>
        Revoke…
      </button>
    ),
  };
}

function queueColumns(namespace: string, isSemaphore: boolean): readonly Column<Waiter>[] {
  return [
    {
      head: 'Client',
      cell: ({ clientName, passedOver }, index) => (
        <>
          <span class="muted">{index + 1}.</span> <Text value={clientName} />{' '}
          {passedOver && <Badge tone="warn">skipped while silent</Badge>}
        </>
      ),
    },
    {
      head: 'Wants',
      cell: ({ mode, permits = 1 }) =>
        isSemaphore ? (permits === 1 ? 'permit' : `${permits} permits`) : kindOf({ ...(mode && { mode }) }),
    },
    {
      head: 'Also waits for',
      cell: ({ alsoWaitsFor = [] }) =>
        alsoWaitsFor.map((name) => [<LockLink key={name} of={{ namespace, name }} />, ' ']),
    },
    { head: 'Waited', isNumber: true, cell: ({ waitedMs }) => duration(waitedMs) },
    { head: 'Gives up in', isNumber: true, cell: ({ waitLeftMs }) => duration(waitLeftMs) },
  ];
}

/** Says in a sentence or two who holds the lock and when it will be free. */
function summary(explanation: Explanation): string {
  const { detachedMs, freeWithinMs, holderCount = 0, lease, nodeLocks = [], revoked, storeProblem } = explanation;
  if (lease === undefined) {
    if (storeProblem) return 'It is not known whether the lock is held.';
    const isAtNodes = nodeLocks.some(({ state }) => state === 'STATE_HELD');
    if (isAtNodes) return 'No lease holds the lock, but the store has a key for it.';
    return explanation.obstacles?.length ? 'No lease holds the lock, but it is not granted.' : 'The lock is free.';
  }
  if (holderCount > 1) return `Held by ${count(holderCount, 'lease')}.`;
  const who = visible(lease.clientName || 'an unknown client');
  const within = `free within ${duration(freeWithinMs ?? lease.remainingMs)}`;
  if (revoked) return `Held by ${who}, but revoked. It is ${within}.`;
  if (lease.sessionState === 'SESSION_STATE_KEPT') return `Kept by the minimum hold of ${who}. It is ${within}.`;
  if (detachedMs === undefined) return `Held by ${who}. It is ${within} unless it is extended.`;
  return `Held by ${who}, which disconnected ${duration(detachedMs)} ago. It is ${within} unless the holder returns.`;
}
