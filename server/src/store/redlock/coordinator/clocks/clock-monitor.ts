import type { Clock, Timer } from '../../../../core/ports/index.js';
import type { NodeReplyStatus } from '../nodes/redis-node.js';
import {
  MATCH_TOLERANCE_MS,
  type Movement,
  movedLess,
  movedToo,
  movementsMatch,
  NodeClock,
  type OffsetInterval,
  offsetInterval,
  shiftsMatch,
} from './node-clock.js';

/** A shift that exceeds the allowed drift by this much is a clock jump, not scheduling noise. */
const FAULT_MS = 100;
/** How long a verdict on whose clock jumped waits for the remaining nodes, once a quorum has been measured. */
const HOLD_MS = 1_000;
/** A node that fell silent this long before a suspect's shift was already down, so the verdict does not wait for it. */
const RECENT_MS = 3_000;
/** How long a verdict against a node is remembered, in case other nodes show the same shift later. */
const BLAMED_MS = 5_000;

export interface ClockMonitorPorts {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** Requests the time from every node. */
  measureAll(): void;
  /** Called when a node's clock has jumped. The node must be quarantined. */
  onNodeClockJumped(node: number, shiftMs: number): void;
  /** Called when this server's own clock may have jumped. It must grant nothing until `trusted`. */
  onOwnClockSuspected(): void;
  /** Called when a quorum of measurements is consistent again. */
  onClocksTrusted(): void;
}

/**
 * A shift that has not yet been attributed to the node (the suspect) or to this server. `shift` bounds the shift as
 * first seen, and `nowShift` as last measured.
 */
interface Suspicion extends Movement {
  readonly sinceMs: number;
  /** When the node's last normal measurement was requested. */
  readonly goodMs: number;
  /** The new baseline if the node turns out to be at fault. */
  readonly latest: Measurement;
}

/**
 * What another node says about the theory that this server's clock caused a suspect's shift.
 * - `confirms`: the node certainly shifted almost as far, although not enough to become a suspect.
 * - `contradicts`: the node did not shift the same way.
 * - `unheard`: the node has not been measured since the shift was seen.
 * - `unclear`: the node was measured, but its reply was so slow that the bounds neither prove nor exclude the shift.
 * - `partly`: both nodes are suspects, and the one that was measured earlier shows a smaller shift in the same
 *   direction. A node that answers while this server is suspended shows only the time suspended so far, so its next
 *   reply may match.
 * - `none`: the node is left out, or is counted separately as a suspect with the same shift.
 */
type Evidence = 'contradicts' | 'confirms' | 'unheard' | 'unclear' | 'partly' | 'none';

interface Measurement {
  readonly interval: OffsetInterval;
  readonly sentMs: number;
  readonly receivedMs: number;
}

/**
 * Detects clock jumps, which can expire leases early, and decides whether a Redis node's clock jumped or this server's.
 * Each reply gives bounds on the offset between the two clocks: the slower the reply, the wider the bounds. A shift is
 * a change from the earlier measurements, the baseline. A stalled process only reads replies late, which is no shift. A
 * suspended machine stops this server's clock, which is one.
 *
 * A jump on the server makes all nodes appear to shift equally at once, whereas a node's clock jumps alone. A node that
 * shifts therefore becomes a suspect, and has no vote until the others have been measured again. If most of them show
 * the same shift, the server is at fault: it discards its baselines and grants nothing until new measurements are
 * consistent. Otherwise the node is at fault.
 *
 * Example with nodes A to E and a quorum of three, after A shows a shift of 900 ms:
 * - B and C show 900 ms too. D and E cannot outvote three nodes, so the server is at fault.
 * - B and C are steady instead. D and E could still side with A, so the verdict waits. A is at fault once D or E is
 *   steady too, or after `HOLD_MS`.
 * - Only B answers. Two nodes are no quorum, so the verdict waits for a third, however long that takes.
 */
export class ClockMonitor {
  readonly #clocks: readonly NodeClock[];
  readonly #suspicions = new Map<number, Suspicion>();
  /** The latest measurement of each unsuspected node. */
  readonly #unmoved = new Map<number, { readonly shift: OffsetInterval; readonly sentMs: number }>();
  /** When the server began to suspect its own clock. `#agreeing` has the nodes measured as steady since then. */
  #ownSinceMs: number | undefined;
  readonly #agreeing = new Set<number>();
  #blamed: readonly { readonly node: number; readonly suspicion: Suspicion; readonly atMs: number }[] = [];
  /** When the server's own clock was found to have moved. */
  #resetMs = Number.NEGATIVE_INFINITY;
  #hold: Timer | undefined;

  constructor(
    size: number,
    private readonly quorum: () => number,
    clockRateDrift: number,
    private readonly ports: ClockMonitorPorts,
  ) {
    this.#clocks = Array.from({ length: size }, () => new NodeClock(clockRateDrift));
  }

  get suspectsItself(): boolean {
    return this.#ownSinceMs !== undefined;
  }

  /** Whether this node waits for a verdict. */
  suspects(node: number): boolean {
    return this.#suspicions.has(node);
  }

  clockOf(node: number): NodeClock {
    const clock = this.#clocks[node];
    if (clock === undefined) throw new RangeError(`there is no node ${node}`);
    return clock;
  }

  /** Discards a node's measurements, because it is now a different process, possibly on another host. */
  forget(node: number): void {
    this.clockOf(node).forget();
    this.#suspicions.delete(node);
    this.#unmoved.delete(node);
    this.#agreeing.delete(node);
    this.#evaluate();
  }

  /** Records the time that a node reported in a reply. */
  observed(node: number, { clockUs }: Pick<NodeReplyStatus, 'clockUs'>, sentMs: number, receivedMs: number): void {
    // The round trip spans the server's clock jump, so it gives no valid bounds.
    if (sentMs < this.#resetMs) return;
    const clock = this.clockOf(node);
    const interval = offsetInterval(clockUs, sentMs, receivedMs);
    const measurement = { interval, sentMs, receivedMs };
    // A suspect's measurements only update its suspicion. They stay out of the baseline until the verdict.
    const held = this.#suspicions.get(node);
    if (held !== undefined) {
      clock.timed(receivedMs - sentMs);
      const shift = clock.shiftTo(interval, receivedMs) ?? held.nowShift;
      // A slow answer's bounds would match any shift. Use it only if it contradicts the known shift.
      const isClear = interval.highMs - interval.lowMs <= MATCH_TOLERANCE_MS || !shiftsMatch(shift, held.nowShift);
      const nowShift = isClear ? shift : held.nowShift;
      this.#suspicions.set(node, { ...held, nowShift, latest: measurement });
      this.#evaluate();
      return;
    }
    const shift = clock.shiftTo(interval, receivedMs);
    if (shift !== undefined && (shift.lowMs > FAULT_MS || shift.highMs < -FAULT_MS)) {
      this.#suspect(node, shift, measurement);
      return;
    }
    clock.learn(interval, sentMs, receivedMs);
    if (shift !== undefined) {
      this.#unmoved.set(node, { shift, sentMs });
      if (this.#ownSinceMs !== undefined && sentMs >= this.#ownSinceMs) this.#agreeing.add(node);
    }
    this.#evaluate();
  }

  close(): void {
    this.#hold?.cancel();
  }

  #suspect(node: number, shift: OffsetInterval, latest: Measurement): void {
    const goodMs = this.clockOf(node).lastSentMs;
    const suspicion: Suspicion = { sinceMs: latest.receivedMs, goodMs, shift, nowShift: shift, latest };
    for (const other of this.#suspicions.values()) {
      // Two nodes that shift alike point to this server's clock.
      if (movementsMatch(other, suspicion)) this.#suspectItself();
    }
    this.#suspicions.set(node, suspicion);
    this.#unmoved.delete(node);
    this.#agreeing.delete(node);
    this.ports.measureAll();
    this.#evaluate();
  }

  #suspectItself(): void {
    const before = this.#ownSinceMs;
    this.#ownSinceMs = this.ports.clock.nowMs();
    this.#agreeing.clear();
    if (before === undefined) this.ports.onOwnClockSuspected();
  }

  /** Decides every suspicion that has enough evidence. One verdict may enable the next. */
  #evaluate(): void {
    for (const [node, suspicion] of this.#suspicions) {
      switch (this.#verdict(node, suspicion)) {
        case 'node':
          this.#blameNode(node, suspicion);
          break;
        case 'server':
          this.#resetBaselines(suspicion);
          break;
        case 'open':
          break;
      }
    }
    if (this.#ownSinceMs !== undefined && this.#suspicions.size === 0 && this.#agreeing.size >= this.quorum()) {
      this.#ownSinceMs = undefined;
      this.#agreeing.clear();
      this.ports.onClocksTrusted();
    }
    this.#arm();
  }

  /** Decides whose clock jumped. Returns `open` while further measurements are needed. */
  #verdict(node: number, suspicion: Suspicion): 'node' | 'server' | 'open' {
    const evidence = this.#clocks.flatMap((_, other) => (other === node ? [] : [this.#evidenceOf(other, suspicion)]));
    const count = (kind: Evidence): number => evidence.filter((each) => each === kind).length;
    const contradicting = count('contradicts');
    // Nodes that were recently blamed for the same shift confirm it too, unless any node contradicts it.
    const blamedAlike = contradicting === 0 ? this.#countBlamedAlike(node, suspicion) : 0;
    const confirming = this.#countSuspectsAlike(suspicion) + count('confirms') + blamedAlike;
    // The nodes whose next reply may still confirm or contradict the shift.
    const pending = count('unheard') + count('unclear') + count('partly');

    // The wait for a quorum has no time limit: after a suspend, the server reconnects to the nodes one by one. An
    // `unclear` node counts as having answered, because its next reply may be just as slow.
    const answered = confirming + contradicting + count('unclear');
    const moreMayAnswer = count('unheard') + count('partly') > 0;
    const awaitsQuorum = answered < this.quorum() && moreMayAnswer;
    if (awaitsQuorum) return 'open';

    // The other two reasons to wait end after `HOLD_MS`.
    const pendingCanTipMajority = confirming + pending > contradicting && confirming <= contradicting + pending;
    const awaitsWholeShift = count('partly') > 0;
    const isOverdue = this.ports.clock.nowMs() >= suspicion.sinceMs + HOLD_MS;
    if ((pendingCanTipMajority || awaitsWholeShift) && !isOverdue) return 'open';

    // `confirming` includes the suspect, so blaming the server takes a second node.
    return confirming >= 2 && confirming > contradicting ? 'server' : 'node';
  }

  /** Classifies another node's evidence on whether the server's clock jumped. */
  #evidenceOf(other: number, suspicion: Suspicion): Evidence {
    const otherSuspicion = this.#suspicions.get(other);
    if (otherSuspicion !== undefined) {
      const isCountedAsAlike = movementsMatch(otherSuspicion, suspicion);
      if (isCountedAsAlike) return 'none';
      if (mayBePart(otherSuspicion, suspicion) || mayBePart(suspicion, otherSuspicion)) return 'partly';
      // A lone suspect with a different shift may have jumped itself, which says nothing about the server's clock. Two
      // that agree suggest that the server's clock caused their shift, and therefore not this one.
      return this.#countSuspectsAlike(otherSuspicion) >= 2 ? 'contradicts' : 'none';
    }
    const clock = this.clockOf(other);
    // A baseline from after the jump includes the jump, so its node looks steady whichever clock moved.
    const hasEarlierBaseline = clock.measured && clock.firstSentMs <= suspicion.goodMs;
    const wasAlreadyDown = clock.lastReceivedMs < suspicion.goodMs - RECENT_MS;
    if (!hasEarlierBaseline || wasAlreadyDown) return 'none';
    const unmoved = this.#unmoved.get(other);
    if (unmoved === undefined || unmoved.sentMs < suspicion.sinceMs) return 'unheard';
    const boundsProveShift = movedToo(unmoved.shift, suspicion.shift);
    if (boundsProveShift) return 'confirms';
    // Bounds that merely overlap the suspect's confirm nothing: a slow reply from a steady node has such bounds too.
    const boundsAllowShift = shiftsMatch(unmoved.shift, suspicion.shift);
    return boundsAllowShift ? 'unclear' : 'contradicts';
  }

  /** Counts the suspects with this shift, as first seen or as last measured. Includes the suspect itself. */
  #countSuspectsAlike(suspicion: Suspicion): number {
    return [...this.#suspicions.values()].filter((other) => movementsMatch(other, suspicion)).length;
  }

  /** Counts the other nodes that were blamed for this shift within `BLAMED_MS`, and drops older verdicts. */
  #countBlamedAlike(node: number, suspicion: Suspicion): number {
    const sinceMs = this.ports.clock.nowMs() - BLAMED_MS;
    this.#blamed = this.#blamed.filter(({ atMs }) => atMs > sinceMs);
    return this.#blamed.filter((other) => other.node !== node && movementsMatch(other.suspicion, suspicion)).length;
  }

  #blameNode(node: number, suspicion: Suspicion): void {
    const { shift, latest } = suspicion;
    this.#suspicions.delete(node);
    const others = this.#blamed.filter((other) => other.node !== node);
    this.#blamed = [...others, { node, suspicion, atMs: this.ports.clock.nowMs() }];
    const clock = this.clockOf(node);
    clock.forget();
    clock.learn(latest.interval, latest.sentMs, latest.receivedMs);
    this.ports.onNodeClockJumped(node, (shift.lowMs + shift.highMs) / 2);
  }

  /** Discards all baselines after the server's clock jumped. Only nodes with a different shift are blamed. */
  #resetBaselines(own: Suspicion): void {
    for (const [node, suspicion] of this.#suspicions) {
      if (!movementsMatch(suspicion, own)) this.#blameNode(node, suspicion);
    }
    this.#suspicions.clear();
    this.#unmoved.clear();
    for (const clock of this.#clocks) clock.forget();
    this.#resetMs = this.ports.clock.nowMs();
    this.#suspectItself();
    this.ports.measureAll();
  }

  /** Schedules the next evaluation for when a suspicion has waited `HOLD_MS`. */
  #arm(): void {
    this.#hold?.cancel();
    this.#hold = undefined;
    const nowMs = this.ports.clock.nowMs();
    const ends = [...this.#suspicions.values()]
      .map(({ sinceMs }) => sinceMs + HOLD_MS)
      .filter((endMs) => endMs > nowMs);
    if (ends.length > 0) this.#hold = this.ports.clock.after(Math.min(...ends) - nowMs, () => this.#evaluate());
  }
}

/** Whether `part` was last measured before `whole`, and shows a smaller shift in the same direction. */
function mayBePart(part: Suspicion, whole: Suspicion): boolean {
  return part.latest.sentMs < whole.latest.sentMs && movedLess(part.nowShift, whole.nowShift);
}
