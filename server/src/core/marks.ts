import type { LeaseRequest, Resource } from './model/lease-request.js';
import { Deadline, type TimerQueue } from './structures/timer-queue.js';

/**
 * The resources whose wait queues the scheduler has to look at again, at the end of the event-loop turn. Code that can
 * change who may be served only marks the resource, so that no decision is made from a half-finished transition. A
 * needless mark costs only time.
 */
export class Marks {
  #marked: Resource[] = [];

  /** `onFirst` must arrange for a call of `drain` at the end of the turn. */
  constructor(
    private readonly timers: TimerQueue,
    private readonly onFirst: () => void,
  ) {}

  get isEmpty(): boolean {
    return this.#marked.length === 0;
  }

  readonly add = (resource: Resource): void => {
    if (!resource.isMarked) {
      resource.isMarked = true;
      if (this.#marked.push(resource) === 1) this.onFirst();
    }
    this.addDependents(resource);
  };

  /** Marks every resource of a request. */
  addAll({ places }: LeaseRequest): void {
    for (const { resource } of places) this.add(resource);
  }

  /**
   * Marks a resource at this time or earlier, for a change that no event announces, such as a client falling silent.
   */
  addAt(resource: Resource, atMs: number): void {
    if (atMs === Number.POSITIVE_INFINITY) return;
    resource.recheck ??= new Deadline(resource, this.add);
    if (!resource.recheck.isPending || atMs < resource.recheck.atMs) this.timers.set(resource.recheck, atMs);
  }

  /**
   * Marks a resource at the next change to any resource of a multi-resource waiter. Such a waiter holds others up only
   * while its remaining resources are available.
   */
  addWith(resource: Resource, waiter: LeaseRequest): void {
    if (!waiter.isMultiResource) return;
    for (const { resource: other } of waiter.places) {
      other.dependents ??= new Set();
      other.dependents.add(resource);
    }
  }

  /** Marks the resources that `addWith` has tied to this one. */
  addDependents(resource: Resource): void {
    const { dependents } = resource;
    if (dependents === undefined) return;
    resource.dependents = undefined;
    for (const dependent of dependents) this.add(dependent);
  }

  /** Visits the marked resources in the order of their marks, including those that a visit marks. */
  drain(visit: (resource: Resource) => void): void {
    if (this.isEmpty) return;
    for (const resource of this.#marked) {
      resource.isMarked = false;
      visit(resource);
    }
    this.#marked = [];
  }
}
