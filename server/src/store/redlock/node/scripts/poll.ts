import { readConfiguration, readRecord } from '../record-text.js';
import type { ControlScript } from './script.js';

/**
 * The codec of `lua/poll.lua`, with which a server regularly reads a Redis node's membership state. That state is the
 * cluster record (the agreed list of voting nodes) and the node's tag: a random id of its data, replaced whenever that
 * data may be incomplete. A node votes only while the record lists its tag. The tag is stored in the stamp, a key with
 * a TTL that each poll renews.
 */
export const poll: ControlScript<'poll'> = {
  name: 'poll',
  args: ({ tag, v1Identity, maxTtlMs, server, sees, skipIfExpired }) => [
    // Used only if the node has no valid tag.
    tag,
    String(Math.ceil(maxTtlMs)),
    // The id under which servers of release 0.1.0, which use no record or tags, know this Redis process.
    v1Identity,
    // This server's id, and the voting nodes that it reaches. Other servers read that list as `seenByOthers`.
    server,
    sees.join(' '),
    // If set, an expired stamp is not restored and the reply's values are empty: a clock jump may have expired it.
    skipIfExpired === true ? '1' : '0',
  ],
  outcome(details) {
    // Each `details` call consumes the reply's next value, so the order of the calls must match the script.
    return {
      kind: 'poll',
      record: readRecord(details.text()),
      // The time until every lease that this node has accepted has expired.
      longestLeaseMs: details.number(),
      // A setting: the greatest `maxTtlMs` that servers sent while the node had no record. It bounds any lost lease.
      greatestTtlMs: details.number(),
      // What servers of release 0.1.0 have stored on the node.
      earlier: { configuration: readConfiguration(details.text()), admission: admissionOf(details.text()) },
      seenByOthers: details.text().split(' ').filter(Boolean),
      // Another database of this Redis that has a record of the same cluster. Its servers would not see these locks.
      otherDatabase: details.numberIfAny(),
    };
  },
};

/**
 * `voter`: servers of release 0.1.0 have given the node's current data a vote. `present`: they used the node recently,
 * but admitted it under another `v1Identity`. `none`: there is no sign of such servers.
 */
function admissionOf(text: string): 'voter' | 'present' | 'none' {
  return text === 'voter' || text === 'present' ? text : 'none';
}

/** Gives the node's data a new tag, so that the node loses its vote as if it had lost that data. */
export const retag: ControlScript<'retag'> = {
  name: 'retag',
  args: ({ tag }) => [tag],
  outcome: () => ({ kind: 'retag' }),
};
