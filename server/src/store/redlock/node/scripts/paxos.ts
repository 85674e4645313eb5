import { tagsOf } from '../../coordinator/members/cluster-record.js';
import { configurationText, readRecord, recordText } from '../record-text.js';
import type { ControlScript } from './script.js';

/**
 * Phase 1 of Paxos, by which the Redis nodes choose the next cluster record (the list of voting nodes). The node
 * promises to reject proposals below `number` and returns the last one that it accepted, or refuses and returns the
 * number that it has already promised (`above`). A node takes part only if it has the expected `stamp`, the ids of its
 * current record and of its data: a node that lost its data has forgotten its promises.
 */
export const prepare: ControlScript<'prepare'> = {
  name: 'prepare',
  args: ({ stamp, number }) => [stamp, String(number)],
  outcome(details) {
    // Each `details` call consumes the reply's next value, so the order of the calls must match the script.
    if (details.text() !== 'yes') return { kind: 'prepare', promised: false, above: details.numberIfAny() };
    const number = details.numberIfAny();
    const record = readRecord(details.text());
    const accepted = number === undefined || record === undefined ? undefined : { number, record };
    return { kind: 'prepare', promised: true, accepted };
  },
};

/** Phase 2: the node accepts the record unless it has promised a higher number. */
export const accept: ControlScript<'accept'> = {
  name: 'accept',
  args: ({ stamp, number, record }) => [stamp, String(number), recordText(record)],
  outcome: (details) => ({ kind: 'accept', accepted: details.text() === 'yes' }),
};

/**
 * Stores a chosen record on a node, if it is newer than the node's and lists the node's tag (the id of its data). The
 * tags are padded with spaces, so that the script can search for a whole tag. Servers of release 0.1.0 ignore records,
 * and stop if the stored configuration, `earlier`, differs from their own.
 */
export const install: ControlScript<'install'> = {
  name: 'install',
  args: ({ record, earlier }) => [
    recordText(record),
    record.key,
    ` ${tagsOf(record).join(' ')} `,
    configurationText(earlier),
  ],
  outcome: () => ({ kind: 'install' }),
};
