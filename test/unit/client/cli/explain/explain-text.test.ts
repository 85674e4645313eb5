import { expect } from 'chai';
import type { ResourceExplanation } from '../../../../../client/src/cli/calls/resource-explanation.js';
import { explanationLines } from '../../../../../client/src/cli/explain/explain-text.js';

const WALL_MS = Date.UTC(2026, 11, 21, 2);

const LEASE: NonNullable<ResourceExplanation['lease']> = {
  namespace: 'default',
  name: 'orders/42',
  leaseId: '01a2976d-63d3-7173-aab8-9b0932b5a28e',
  token: 1_797_836_858_325_000n,
  clientName: 'invoicer\u202e',
  identity: 'billing',
  sessionId: '01a2976d-636c-777a-b1ca-0f861cbc094a',
  sessionState: 'attached',
  grantedAtWallMs: WALL_MS - 65_000,
  ttlMs: 30_000,
  remainingMs: 20_000,
  waiters: 0,
  suspectedDeadlock: [],
};

const EXPLANATION: ResourceExplanation = {
  lease: LEASE,
  detachedMs: undefined,
  freeWithinMs: 22_000,
  silentMs: 1_500,
  revoked: false,
  waiters: [],
  waiterCount: 0,
  storeProblem: '',
  nodeLocks: [],
};

const lines = (explanation: Partial<ResourceExplanation>, store?: Parameters<typeof explanationLines>[2]) =>
  explanationLines('orders/42', { ...EXPLANATION, ...explanation }, store, WALL_MS);

describe('holdfast explain shows', () => {
  it('the holder, its identity and the grant time', () => {
    expect(lines({})).to.deep.equal([
      'orders/42 is held by "invoicer\\u202e" of "billing" since 2026-12-21T01:58:55.000Z (1m 5s)',
      'its lease is 01a2976d-63d3-7173-aab8-9b0932b5a28e, its token 1797836858325000',
      'its client is active, and was last seen 1.5s ago; if it stops extending: free in 22s at the latest',
      'to revoke it: holdfast revoke orders/42 --namespace default --lease 1797836858325000',
    ]);
  });

  it('other holders and the number of permits taken', () => {
    const other = { ...LEASE, clientName: 'web' };
    expect(lines({ lease: { ...LEASE, mode: 'shared' }, alsoHeldBy: [other] }).slice(3)).to.deep.equal([
      'other holders: "web"',
      'to revoke it: holdfast revoke orders/42 --namespace default --lease 1797836858325000',
      'to revoke all of them: holdfast revoke orders/42 --namespace default',
    ]);
    const permit = { slot: 0, of: 5 };
    expect(lines({ lease: { ...LEASE, permit } })[3]).to.equal('permits taken: 1 of 5');
    expect(lines({ lease: { ...LEASE, permit }, alsoHeldBy: [other] })[3]).to.equal(
      'permits taken: 2 of 5; other holders: "web"',
    );
  });

  it('when the holder disconnected and when its lease expires', () => {
    const [, , prospect] = lines({ detachedMs: 7_000, silentMs: undefined });
    expect(prospect).to.equal('its connection ended 7.0s ago: free in 22s at the latest, unless it reconnects');
    const unclaimed = lines({ lease: { ...LEASE, sessionState: 'unclaimed' }, silentMs: undefined });
    const kept = lines({ lease: { ...LEASE, sessionState: 'kept' }, silentMs: undefined });
    expect(kept[2]).to.match(/^it was released, but its minimum hold time has not passed: free in 22s/);
    expect(unclaimed[2]).to.match(/^its client has not reconnected since the server started: free in 22s/);
  });

  it('that the lease is revoked', () => {
    expect(lines({ revoked: true }).slice(2)).to.deep.equal([
      'an operator revoked it, so it cannot be extended: free in 22s at the latest',
    ]);
    expect(lines({ revoked: true, detachedMs: 7_000 })[2]).to.equal(
      'its connection ended 7.0s ago, and an operator revoked it: free in 22s at the latest',
    );
  });

  it('a revoke command that can be copied', () => {
    const explanation = { ...EXPLANATION, lease: { ...LEASE, namespace: 'team a' } };
    expect(explanationLines('-v', explanation, undefined, WALL_MS)[3]).to.equal(
      "to revoke it: holdfast revoke --namespace 'team a' --lease 1797836858325000 -- '-v'",
    );
  });

  it('that the name is free, or its holder unknown', () => {
    const lock = { node: 'redis-1', state: 'held', token: 7n, endsInMs: 1_000 } as const;
    for (const [nodeLocks, said] of [
      [[], 'is free'],
      [[{ ...lock, state: 'free' }], 'is free'],
      [[{ ...lock, state: 'unheard' }], 'has an unknown state: the store did not answer'],
      [[lock], 'is held by a client of another server: query it with --server'],
      [[{ ...lock, token: undefined }], 'is held by another program'],
    ] as const) {
      expect(lines({ lease: undefined, nodeLocks })[0]).to.equal(`orders/42 ${said}`);
    }
  });

  it('that a name without a holder is not free if something else blocks it', () => {
    const [first] = lines({ lease: undefined, nodeLocks: [], obstacles: ['a session has locked its row'] });
    expect(first).to.equal('orders/42 has no holder, but is not granted');
  });

  it('the waiters in queue order, and what blocks them', () => {
    const waiter = { clientName: 'web-1', identity: '', sessionId: '', waitedMs: 12_000, waitLeftMs: 18_000 };
    const waiters = [
      { ...waiter, passedOver: true, alsoWaitsFor: [] },
      { ...waiter, clientName: 'web-2', passedOver: false, alsoWaitsFor: ['orders/43'] },
      { ...waiter, clientName: 'web-3', mode: 'shared', passedOver: false, alsoWaitsFor: [] },
    ];
    expect(lines({ waiters, waiterCount: 8 }).slice(4)).to.deep.equal([
      '   WAITING  FOR  GIVES UP IN  DETAIL',
      '1  "web-1"  12s          18s  has no connection: its turn passes until it is back',
      '2  "web-2"  12s          18s  waits for orders/43 as well',
      '3  "web-3"  12s          18s  would share it',
      'and 5 more',
    ]);
  });

  it('store problems', () => {
    const node = { address: '', quarantineLeftMs: 0, version: '', clockOffsetMs: 0, roundTripMs: 0, memory: '' };
    const nodes = [
      { ...node, node: 'redis-1', state: 'admitted', detail: '' },
      { ...node, node: 'redis-2', state: 'unavailable', detail: 'refused the connection' },
    ] as const;
    const nodeLocks = [
      { node: 'redis-1', state: 'held', token: LEASE.token, endsInMs: 22_000 },
      { node: 'redis-2', state: 'unheard', token: undefined, endsInMs: undefined },
    ] as const;
    const store = { nodes, quorum: 2, generation: 1 };
    expect(lines({ storeProblem: 'no quorum', nodeLocks }, store).slice(4)).to.deep.equal([
      'the store could not say whether it is free: no quorum',
      'NODE     SAYS                             DETAIL',
      'redis-1  held by this lease, ends in 22s',
      'redis-2  has not answered                 refused the connection',
      '1 of 2 nodes vote, and 2 must agree to a grant',
    ]);
  });
});
