import { sqlEdit } from '../../mutants/mutant.js';
import { guard } from '../harness/disabled-safeguards.js';
import { type Control, OVERLAPPING_HOLDERS, STALE_WRITE } from '../harness/stage.js';

/** The client trusts the server's last message and ignores its own clock. */
export const NO_OWN_CLOCK: Control = {
  without: "the client's own clock check",
  edits: guard('client-own-clock'),
  breaks: OVERLAPPING_HOLDERS,
  unfenced: true,
};

/** The resource accepts every write. */
export const NO_FENCE: Control = {
  without: 'the token check of the resource',
  edits: [],
  breaks: STALE_WRITE,
  unfenced: true,
};

/** The server does not clean up failed acquires on the nodes. */
export const NO_DELETION: Control = {
  without: 'the cleanup of failed acquires on silent or slow nodes',
  edits: [...guard('abort-silent'), ...guard('abort-late')],
  breaks: /^I6: all keys freed/,
};

/** The quorum is two of five, so two quorums need not intersect. */
export const NO_MAJORITY: Control = {
  without: 'the majority rule (two of five suffice)',
  edits: guard('majority'),
  breaks: OVERLAPPING_HOLDERS,
};

/** A node grants a lock that is already held. */
export const NO_HOLDER_CHECK: Control = {
  without: 'the holder check on the nodes',
  edits: [
    {
      file: 'server/src/store/redlock/node/scripts/lua/acquire-slow-path.lua',
      original: "local set = pcall('SET', key, request.value, 'NX', 'PX', request.px)",
      replacement: "local set = pcall('SET', key, request.value, 'PX', request.px)",
    },
  ],
  breaks: OVERLAPPING_HOLDERS,
};

/** PostgreSQL grants a lock that is already held. */
export const NO_HOLDER_CHECK_IN_SQL: Control = {
  without: 'the holder check in the database',
  edits: [sqlEdit('and l.expires_at <= holdfast.checked_time()', '')],
  breaks: OVERLAPPING_HOLDERS,
};

/** A node that lost its data votes immediately. */
export const NO_QUARANTINE: Control = {
  without: 'the quarantine',
  edits: [
    ...guard('quarantine-wait'),
    // Also disable the cluster-wide wait after a majority loses its data.
    ...guard('bootstrap-wait'),
    // And the wait of a server that has missed that bootstrap.
    {
      file: 'server/src/store/redlock/coordinator/members/record-sync.ts',
      original: 'clock.nowMs() - quarantineMs(settings, 0)',
      replacement: 'clock.nowMs()',
    },
  ],
  breaks: OVERLAPPING_HOLDERS,
};
