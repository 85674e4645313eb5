import { expect } from 'chai';
import type { ListedLease } from '../../../../../client/src/cli/calls/lease-listing.js';
import { groupReport } from '../../../../../client/src/cli/explain/group-report.js';
import { groupLines } from '../../../../../client/src/cli/explain/group-text.js';
import { digestOf } from '../../../../../client/src/jobs/partition-group.js';

const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

/** The leases of one worker. Without a list, it has given up its membership. */
function worker(id: string, list: readonly string[] | undefined, held: readonly (number | string)[]): ListedLease[] {
  const lease = (name: string, value: string) =>
    ({
      name,
      value,
      clientName: `relay-${id}`,
      token: BigInt(id.charCodeAt(0)),
      sessionState: 'attached',
    }) as ListedLease;
  return [
    ...(list === undefined ? [] : [lease(`outbox/partition-worker/${id}`, digestOf(list))]),
    ...held.map((partition) => lease(`outbox/partition/${partition}`, id)),
  ];
}

function linesOf(...workers: readonly ListedLease[][]): string {
  const report = groupReport('outbox', workers.flat());
  return report === undefined
    ? ''
    : groupLines('outbox', report)
        .join('\n')
        .replace(/ \(\w{6}\)/g, '');
}

describe('explaining a partition group', () => {
  it('shows a worker that waits for another count, and does not miss owners for its partitions', () => {
    expect(linesOf(worker('a-of-2', numbers(2), [0, 1]), worker('b-of-4', numbers(4), [])))
      .to.match(/4 partitions +0 +nothing +waits for a-of-2, which has other partitions\n/)
      .and.to.include('every partition has an owner');
  });

  it('shows shares, partitions without an owner, and workers that disagree about the list', () => {
    const old = numbers(8);
    expect(
      linesOf(worker('a', old, [0, 1, 2, 3]), worker('b', old, [4, 5]), worker('c', numbers(12), [7, 10, 8])),
    ).to.equal(
      [
        'outbox is a partition group with 3 workers',
        'WORKER  CLIENT     LIST                    SHARE  HOLDS       DETAIL',
        'a       "relay-a"  8 partitions       4  0, 1, 2, 3',
        'b       "relay-b"  8 partitions       3  4, 5',
        'c       "relay-c"  12 partitions      6  7, 8, 10',
        'the workers disagree about the list of partitions: 2 have 8 partitions, 1 has 12 partitions',
        'partitions without an owner: 6, 9, 11',
      ].join('\n'),
    );
  });

  it('knows a list of names only while all of them are held', () => {
    const list = ['eu', 'us', 'asia'];
    expect(linesOf(worker('a', list, ['eu', 'us']), worker('b', list, ['asia']))).to.include(
      'every partition has an owner',
    );
    const partial = linesOf(worker('a', list, ['eu', 'us']));
    expect(partial).to.match(/an unknown list +\? +eu, us\nthe list of partitions cannot be known/);
  });

  it('finds a large count from the partitions that are held', () => {
    expect(linesOf(worker('a', numbers(2_000), [1_990])))
      .to.include('0, 1, 2')
      .and.include('and 1983 more');
  });

  it('shows a holder that is no member, and ignores other names', () => {
    expect(linesOf(worker('a', numbers(2), [0]), worker('b', undefined, [1]))).to.match(/b .* 1 +not a member/);
    expect(linesOf([{ name: 'outbox/partitions-report', value: '' } as ListedLease])).to.equal('');
  });
});
