import { callOf, plainArray, type Row, type SqlCall } from '../sql-call.js';
import type { ClockFloor } from './clock-floor.js';

/** Matches the calls that commit synchronously, whose results must survive a failover. A test checks the list. */
export const NEEDS_STANDBY =
  /holdfast\.(acquire\w*|adopt\w*|extend\w*|hand_off|release_shared|forget|seal|(begin|begin_kept|finish|import|probe|reopen|settle)_intents?)\(|'synchronous_commit', 'on'/;
/** A lane whose last call failed is reused only once this many exist: a stalled backend may still lock its row. */
const SPARE_LANES = 256;

/** One commit counter, stored as a row of `holdfast.commits` and used by one call at a time. */
interface Lane {
  readonly id: number;
  sent: number;
  acknowledged: number;
}

interface Lanes {
  readonly all: Lane[];
  readonly free: Lane[];
  readonly failed: Lane[];
}

/**
 * Numbers the synchronous commits of one server, so that it can tell whether a new primary has all of them. Each
 * concurrent call raises its own counter, called a lane, in its transaction. With a single counter, calls would wait
 * for each other's commits, and a later call could hide the loss of an earlier one.
 *
 * `holdfast.count_commit` raises a lane's row to `sent` only if the row has reached `acknowledged`, the number of the
 * lane's last successful call. A row that lacks an acknowledged commit therefore stays behind, and
 * `holdfast.confirm_promotion` reports the loss.
 */
export class CommitCounter {
  #lanes: Lanes = { all: [], free: [], failed: [] };
  #lastId = 0;

  constructor(private readonly serverId: string) {}

  /** Sends a call, and counts its commit if it is synchronous. Calls that write expiries need the `floor`. */
  async count(
    call: SqlCall,
    send: (call: SqlCall) => Promise<readonly Row[]>,
    floor?: ClockFloor,
  ): Promise<readonly Row[]> {
    if (!NEEDS_STANDBY.test(call.text)) return send(call);
    const lanes = this.#lanes;
    const lane = lanes.free.pop() ?? (lanes.all.length < SPARE_LANES ? undefined : lanes.failed.shift()) ?? this.#add();
    lane.sent += 1;
    const values = [this.serverId, ...[lane.id, lane.acknowledged, lane.sent].map(String)];
    const check = floor?.check();
    // `before` raises the lane's row in the call's own transaction, so a failover keeps or loses both together.
    const before = check ? callOf('count_commit_at', [...values, ...check.values]) : callOf('count_commit', values);
    try {
      const rows = await send({ ...call, before });
      lane.acknowledged = lane.sent;
      check?.committed();
      lanes.free.push(lane);
      return rows;
    } catch (error) {
      lanes.failed.push(lane);
      throw error;
    }
  }

  /** Returns the lanes and their acknowledged counts, as parameters of `holdfast.confirm_promotion`. */
  parameters(): readonly string[] {
    const { all } = this.#lanes;
    return [plainArray(all.map(({ id }) => id)), plainArray(all.map(({ acknowledged }) => acknowledged))];
  }

  /** Starts new lanes after a lost commit was reported. The old lanes would report it again at every later failover. */
  restart(): void {
    this.#lanes = { all: [], free: [], failed: [] };
  }

  #add(): Lane {
    this.#lastId += 1;
    const lane = { id: this.#lastId, sent: 0, acknowledged: 0 };
    this.#lanes.all.push(lane);
    return lane;
  }
}
