import type { Clock } from '../../../../core/ports/index.js';
import { replyTimeout } from '../../../../core/time/reply-timeout.js';
import { batchLength } from '../calls/batch-size.js';
import type { Voters } from '../voters.js';
import {
  type BatchOperation,
  type BatchReply,
  type ExpectedStamps,
  MAX_ENTRIES,
  type NodeBatch,
  type NodeReleaseEntry,
  type RedisNode,
  type RepairEntry,
} from './redis-node.js';

/** One call running and one in transit. More would only queue inside Redis. */
const MAX_IN_FLIGHT = 2;
/** A stuck node gets renewals until this many calls are in flight. */
const MAX_IN_FLIGHT_WHEN_STUCK = 6;
/** How many batches may queue for a slow node while the other nodes proceed. */
const MAX_QUEUED = 32;
/** How many releases are kept for an unavailable node. The keys of dropped releases expire on their own. */
const MAX_CLEANUPS = 4_096;
/** The retry delay after a failed cleanup. */
const CLEANUP_RETRY_MS = 250;

/** Whether an operation keeps a held lease. */
export function isRenewal(operation: BatchOperation): boolean {
  return operation === 'extend' || operation === 'adopt';
}

/** A call that is queued or in flight. */
export interface QueuedNodeCall {
  /**
   * Marks the call as past its deadline. Returns false if it was still queued, and drops it. Returns true if it was
   * sent, in which case a reply may still arrive.
   */
  expire(): boolean;
}

interface SentLater {
  send(): void;
}

const NO_CALL: QueuedNodeCall = { expire: () => false };

export interface NodeQueuePorts {
  readonly node: Pick<RedisNode, 'batch'>;
  readonly clock: Pick<Clock, 'nowMs' | 'after' | 'atTurnEnd'>;
  readonly voters: Pick<Voters, 'reachable' | 'observed' | 'voterSet'>;
  /** The deadline for cleanups and repairs. */
  readonly deadlineMs: number;
  /** Called when a call is answered or overdue, so the queue may have capacity again. */
  readonly onCapacity: () => void;
}

interface Repair {
  readonly entry: RepairEntry;
  /** The membership under which a quorum confirmed the lease. */
  readonly stamps: ExpectedStamps;
}

interface Cleanup {
  readonly entry: NodeReleaseEntry;
  readonly untilMs: number;
}

/**
 * Sends batches to one Redis node in order, with at most two in flight. A node that misses a deadline is stuck: calls
 * fail immediately until it answers, so that a slow node delays grants only once. Renewals are still sent,
 * because a node behind a slow path is stuck nearly all the time.
 *
 * Also runs the node's maintenance: cleanups of stale values, which wait until the node is reachable, and repairs,
 * which restore a lease that a quorum has confirmed but this node lacks.
 */
export class NodeQueue {
  #inFlight = 0;
  #overdue = 0;
  readonly #queue: SentLater[] = [];
  #cleanups: Cleanup[] = [];
  #repairs: Repair[] = [];
  /** Set after a failed cleanup, until the node's next successful reply or the retry delay. */
  #maintenancePaused = false;

  constructor(
    readonly index: number,
    private readonly ports: NodeQueuePorts,
  ) {}

  /** Whether a call would be sent, or fail, at once. */
  get ready(): boolean {
    return this.#inFlight < MAX_IN_FLIGHT || this.isStuck;
  }

  /** Whether the node has missed a deadline and not answered since. */
  get isStuck(): boolean {
    return this.#overdue > 0;
  }

  /** Whether a renewal would be sent at once. */
  get takesRenewal(): boolean {
    return this.#queue.length === 0 && this.#inFlight < (this.isStuck ? MAX_IN_FLIGHT_WHEN_STUCK : MAX_IN_FLIGHT);
  }

  /** Sends the batch once the node has capacity. `answered` is called once, unless the call expires unsent. */
  call<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): QueuedNodeCall {
    if (this.isStuck && isRenewal(batch.operation) && this.takesRenewal) {
      // Maintenance goes first, so that a stuck node runs its calls in the same order as any other.
      this.#runMaintenance(Number.POSITIVE_INFINITY);
      return this.#send(batch, answered);
    }
    if (this.isStuck || this.#queue.length >= MAX_QUEUED) {
      const message = this.isStuck ? 'has not answered for some time' : 'has too many calls waiting';
      answered({ kind: 'fault', fault: { kind: 'overloaded', message } });
      return NO_CALL;
    }
    this.#runMaintenance();
    // Reply callbacks run before the freed capacity is refilled. Their calls must not overtake queued ones.
    if (this.#inFlight < MAX_IN_FLIGHT && this.#queue.length === 0) return this.#send(batch, answered);
    let sent: QueuedNodeCall | undefined;
    const later: SentLater = {
      send: () => {
        sent = this.#send(batch, answered);
      },
    };
    this.#queue.push(later);
    return {
      expire: () => {
        if (sent !== undefined) return sent.expire();
        this.#queue.splice(this.#queue.indexOf(later), 1);
        return false;
      },
    };
  }

  /** Deletes a stale value once the node is reachable. Gives up at `untilMs`, when the value has expired. */
  cleanUp(entry: NodeReleaseEntry, untilMs: number): void {
    if (this.#cleanups.length >= MAX_CLEANUPS) this.#cleanups.shift();
    this.#cleanups.push({ entry, untilMs });
    this.#runMaintenance();
  }

  /** Restores a lease if the node is available now. Otherwise drops the repair. */
  repair(entry: RepairEntry, stamps: ExpectedStamps): void {
    const now = !this.isStuck && !this.#maintenancePaused && this.ports.voters.reachable(this.index);
    if (!now || this.#repairs.length >= MAX_ENTRIES) return;
    this.#repairs.push({ entry, stamps });
    this.#runMaintenance();
  }

  /** Sends the queued work after a reconnect. Drops old repairs: the node must report those leases as missing again. */
  onReconnect(): void {
    this.#repairs.length = 0;
    this.#resume();
  }

  #resume(): void {
    this.#maintenancePaused = false;
    this.#fill();
  }

  #fill(): void {
    this.#runMaintenance();
    while (this.#inFlight < MAX_IN_FLIGHT) {
      const later = this.#queue.shift();
      if (later === undefined) return;
      later.send();
    }
  }

  /** Maintenance goes first, because a stale value would block the next acquire. */
  #runMaintenance(maxInFlight = this.isStuck ? 0 : MAX_IN_FLIGHT): void {
    if (this.#cleanups.length === 0 && this.#repairs.length === 0) return;
    if (this.#maintenancePaused || !this.ports.voters.reachable(this.index)) return;
    if (this.#cleanups.length > 0 && this.#inFlight < maxInFlight) this.#cleanUpNow();
    if (this.#repairs.length > 0 && this.#inFlight < maxInFlight) this.#repairNow();
  }

  /** Drops repairs from before a membership change. The next extension finds what is still missing. */
  #repairNow(): void {
    const { stamps } = this.ports.voters.voterSet;
    // Each membership has its own `stamps` object, so comparing by identity is enough.
    this.#repairs = this.#repairs.filter((repair) => repair.stamps === stamps);
    const batch = this.#repairs.splice(0, batchLength(this.#repairs));
    if (batch.length === 0) return;
    this.#sendMaintenance(
      { operation: 'repair', entries: batch.map(({ entry }) => entry), expectedStamps: stamps },
      () => undefined,
    );
  }

  #cleanUpNow(): void {
    const nowMs = this.ports.clock.nowMs();
    const due = this.#cleanups.filter(({ untilMs }) => untilMs > nowMs);
    const batch = due.slice(0, batchLength(due));
    this.#cleanups = due.slice(batch.length);
    if (batch.length === 0) return;
    this.#sendMaintenance({ operation: 'release', entries: batch.map(({ entry }) => entry) }, (reply) => {
      if (reply.kind !== 'fault') return;
      this.#cleanups = [...batch, ...this.#cleanups].slice(0, MAX_CLEANUPS);
      this.#maintenancePaused = true;
      // Drop the repairs: other calls continue during the pause, and may release a lease that a repair would restore.
      this.#repairs.splice(0);
      this.ports.clock.after(CLEANUP_RETRY_MS, () => this.#resume());
    });
  }

  #sendMaintenance<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const call = this.#send(batch, answered);
    // Expiring an answered call has no effect.
    replyTimeout(this.ports.clock, this.ports.deadlineMs, () => {
      call.expire();
      // Fail the waiting calls now, rather than when the connection is dropped.
      if (this.isStuck) this.ports.onCapacity();
    });
  }

  #send<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): QueuedNodeCall {
    const { clock, voters, node, onCapacity } = this.ports;
    let state: 'sent' | 'overdue' | 'answered' = 'sent';
    this.#inFlight += 1;
    const sentMs = clock.nowMs();
    const take = (reply: BatchReply<V>): void => {
      this.#inFlight -= 1;
      if (state === 'overdue') this.#overdue -= 1;
      state = 'answered';
      if (reply.kind !== 'fault') {
        // Every reply also gives the node's clock and membership state.
        voters.observed(this.index, reply.status, sentMs, clock.nowMs());
        this.#maintenancePaused = false;
      }
      answered(reply);
      this.#fill();
      onCapacity();
    };
    node.batch(batch, take);
    return {
      expire: () => {
        if (state === 'sent') {
          state = 'overdue';
          this.#overdue += 1;
        }
        return true;
      },
    };
  }
}
