import { HeldLease, HeldLease_SessionState, WatchResponse } from '@holdfast/protocol';
import { expect } from 'chai';
import { type LeaseDiff, LeaseWatchState } from '../../../client/src/cli/calls/lease-watch-state.js';
import { type NameState, NameWatchState } from '../../../client/src/watching/name-watch-state.js';

/** Builds a watch update: a holder's token and value, or only a token for a free name. */
function heldName(name: string, token: bigint, value?: string) {
  const holder = value === undefined ? undefined : { leaseId: '', clientName: 'c', value };
  return { name, token, holder };
}

function taken(memory: NameWatchState): readonly string[] {
  const texts: string[] = [];
  for (let next: NameState | undefined = memory.next(); next !== undefined; next = memory.next()) {
    texts.push(`${next.name}: ${next.holder?.value ?? 'nobody'}`);
  }
  return texts;
}

describe('client: watch state', () => {
  let memory: NameWatchState;

  beforeEach(() => {
    memory = new NameWatchState();
    memory.begin();
    memory.apply({ parts: [], names: [heldName('a', 5n, 'five'), heldName('b', 6n, 'six')], complete: true });
    expect(taken(memory)).to.deep.equal(['a: five', 'b: six']);
  });

  it('never returns to an older holder reported by another server (S2)', () => {
    memory.begin();
    memory.apply({ parts: [], names: [heldName('a', 4n, 'four'), heldName('b', 6n, 'six')], complete: true });
    memory.apply({ parts: [], names: [heldName('a', 4n)], complete: true });
    expect(taken(memory)).to.deep.equal([]);
    memory.apply({ parts: [], names: [heldName('a', 7n, 'seven')], complete: true });
    memory.apply({ parts: [], names: [heldName('a', 5n, 'five')], complete: true });
    expect(taken(memory)).to.deep.equal(['a: seven']);
  });

  it('frees names that a new server omits or reports as free', () => {
    memory.begin();
    memory.apply({ parts: [], names: [heldName('a', 0n)], complete: false });
    expect(taken(memory)).to.deep.equal(['a: nobody']);
    memory.apply({ parts: [], names: [], complete: true });
    expect(taken(memory)).to.deep.equal(['b: nobody']);
    memory.apply({ parts: [], names: [heldName('a', 5n, 'five'), heldName('b', 3n, 'three')], complete: true });
    expect(taken(memory)).to.deep.equal(['a: five']);
  });

  it('includes readers and permit holders', () => {
    const part = (token: bigint, slot?: number, clientName?: string) => {
      const holder = clientName === undefined ? undefined : { clientName, value: '', leaseId: '' };
      const permit = slot === undefined ? undefined : { $case: 'slot', value: slot };
      return { name: 'a', permit, token, holder };
    };
    const apply = (...parts: ReturnType<typeof part>[]): string => {
      memory.apply({ names: [], parts, complete: true });
      const { holders = [], permits = [] } = memory.next() ?? {};
      return [
        ...holders,
        ...permits.map(({ slot, ...holder }) => ({ ...holder, clientName: `${slot} ${holder.clientName}` })),
      ]
        .map(({ clientName }) => clientName)
        .join();
    };
    expect(apply(part(8n, undefined, 'ben'), part(5n, undefined, 'ada'), part(9n, 3, 'cleo'))).to.equal(
      'ada,ben,3 cleo',
    );
    expect(apply(part(5n), part(10n, 3, 'dora'))).to.equal('ben,3 dora');
    expect(apply(part(9n, 3, 'cleo')), 'an older holder of a permit').to.equal('');
    memory.begin();
    expect(apply(part(8n, undefined, 'ben')), 'the value that another server omits').to.equal('ben');
    expect(apply(part(9n, 3, 'cleo')), 'an older holder of a free permit').to.equal('');
    expect(apply(part(11n, 3, 'emil'))).to.equal('ben,3 emil');
  });

  it('does not report a name as free when only its permits or readers have arrived', () => {
    const holder = { clientName: 'ada', value: 'ada', leaseId: '' };
    memory = new NameWatchState();
    memory.begin();
    const permit = { name: 'a', permit: { $case: 'slot', value: 0 } as const, token: 5n, holder };
    memory.apply({ names: [], parts: [permit, { ...permit, permit: undefined }], complete: false });
    expect(taken(memory)).to.deep.equal([]);
    memory.apply({ names: [heldName('a', 6n, 'six')], parts: [], complete: false });
    expect(taken(memory)).to.deep.equal(['a: six']);
    memory.apply({ names: [], parts: [{ ...permit, name: 'b' }], complete: true });
    expect(taken(memory)).to.deep.equal(['b: nobody']);
  });

  it('keeps only the latest of several changes', () => {
    memory.apply({ parts: [], names: [heldName('a', 5n)], complete: true });
    memory.apply({ parts: [], names: [heldName('a', 8n, 'eight')], complete: true });
    expect(taken(memory)).to.deep.equal(['a: eight']);
  });
});

describe('holdfast watch: lease state', () => {
  const lease = (differs: Partial<HeldLease> = {}): HeldLease =>
    HeldLease.fromPartial({ sessionId: 's', grantedAtMs: 1n, ttlMs: 30_000, permitsOf: 0, ...differs });
  const holder = (clientName: string, of = lease()) => ({ clientName, lease: of });
  const change = ({ before, now }: LeaseDiff): readonly string[] =>
    [before, now].map((leases) =>
      [...leases.values()]
        .map(({ clientName, mode, permit, sessionState }) =>
          [clientName, mode, permit && `${permit.slot} of ${permit.of}`, sessionState].filter(Boolean).join(' '),
        )
        .join(', '),
    );
  let memory: LeaseWatchState;
  const heard = (response: Parameters<typeof WatchResponse.fromPartial>[0]): readonly string[] => {
    memory.apply(WatchResponse.fromPartial(response));
    const moves = memory.next();
    return moves === undefined ? [] : change(moves);
  };

  beforeEach(() => {
    memory = new LeaseWatchState({ wallMs: () => 7 }, 'default');
    memory.begin();
  });

  it('reports the previous and current locks, permits and readers', () => {
    expect(heard({ names: [{ name: 'r', token: 1n, holder: holder('ada') }] })).to.deep.equal(['', 'ada attached']);
    const away = lease({ sessionState: HeldLease_SessionState.SESSION_STATE_DETACHED });
    expect(heard({ names: [{ name: 'r', token: 1n, holder: holder('ada', away) }] })).to.deep.equal([
      'ada attached',
      'ada detached',
    ]);
    const parts = [2n, 3n].map((token) => ({ name: 'r', token, holder: holder(`reader ${token}`) }));
    expect(heard({ names: [{ name: 'r', token: 2n, holder: holder('reader 2') }], parts })).to.deep.equal([
      'ada detached',
      'reader 2 shared attached, reader 3 shared attached',
    ]);
    const permit = { name: 'r', token: 1n, permit: { $case: 'slot' as const, value: 1 } };
    expect(heard({ parts: [{ ...permit, holder: holder('cleo', lease({ permitsOf: 3 })) }] })).to.deep.equal([
      '',
      'cleo 1 of 3 attached',
    ]);
    expect(heard({ parts: [permit] })).to.deep.equal(['cleo 1 of 3 attached', '']);
  });

  it('reports only real changes after a reconnection', () => {
    heard({ names: ['a', 'b'].map((name) => ({ name, token: 5n, holder: holder(name) })), complete: true });
    memory.begin();
    expect(heard({ names: [{ name: 'a', token: 4n, holder: holder('late') }] })).to.deep.equal([]);
    expect(heard({ complete: true })).to.deep.equal(['b attached', '']);
  });
});
