import { expect } from 'chai';
import * as times from '../../../../../server/src/core/time/timing.js';

/** The bounds of L1 and L2 in docs/reference/guarantees.md. */
const L1_MS = 200;
const L2_MS = 100;
/** How long the stores keep a wait marker. */
const WAIT_MARKER_MS = 1_000;

/** Each rule holds if its first time is at most its second. */
const RULES: Readonly<Record<string, readonly [number, number]>> = {
  'an announcement survives the loss of one message': [2 * times.ANNOUNCE_EVERY_MS + times.SLACK_MS, times.SILENCE_MS],
  'a waiter is announced before a later request can overtake it (L2)': [2 * times.YOUNG_MS, times.SLACK_MS],
  'the slack leaves half of the bound of L2 to the delay of messages': [2 * times.SLACK_MS, L2_MS],
  'a tie is within the slack': [times.TIE_MS, times.SLACK_MS],
  'a try outlasts the announcement of a dead server': [times.SILENCE_MS + times.REREAD_MS, times.UNDECIDED_MS],
  'a try outlasts the absence of an expected caller': [times.EXPECTED_MS + times.REREAD_MS, times.UNDECIDED_MS],
  'an empty announcement outlasts a wait marker': [WAIT_MARKER_MS + times.SLACK_MS, times.EMPTY_VALID_MS],
  'a polling server renews its wait marker in the first half of its life': [times.MAX_BACK_OFF_MS, WAIT_MARKER_MS / 2],
  'a stuck server stops announcing before its wait marker ends': [
    times.STUCK_MS + times.ANNOUNCE_EVERY_MS,
    WAIT_MARKER_MS,
  ],
  'a yield covers the longest back-off of the competitor': [times.MAX_BACK_OFF_MS, times.YIELD_MS],
  'a yield is no longer than a turn': [times.YIELD_MS, times.TURN_MS],
  'no back-off, yield or first poll leaves a free resource idle for too long (L1)': [
    Math.max(times.FIRST_BACK_OFF_MS, times.MAX_BACK_OFF_MS, times.YIELD_MS, times.FIRST_POLL_MS),
    L1_MS,
  ],
  'the pause after a store failure covers any pause that it replaces': [
    Math.max(times.MAX_BACK_OFF_MS, times.YIELD_MS),
    times.STORE_RETRY_MS,
  ],
};

describe('core: the times of the scheduler', () => {
  for (const [rule, [shorterMs, longerMs]] of Object.entries(RULES)) {
    it(rule, () => expect(shorterMs).to.be.at.most(longerMs));
  }
});
