import type { ResourceKey } from '../../core/names.js';
import { CellMap } from '../../core/structures/changing-maps.js';

/** A place in the order of those who change the same resources. */
export interface Turn {
  readonly resources: readonly ResourceKey[];
  readonly begin: () => void;
  /** Who waits for this one. */
  followers: Turn[] | undefined;
  waitsFor: number;
}

/**
 * Has whatever this server does to one resource done in order, one thing at a time: calls travel on several connections, and
 * one that met a row locked by another of ours would have no answer.
 */
export class Turns {
  readonly #last = new CellMap<ResourceKey, Turn>();

  /** Calls `begin` as soon as everything that was entered before for any of the resources has left. */
  enter(resources: readonly ResourceKey[], begin: () => void): Turn {
    const turn: Turn = { resources, begin, followers: undefined, waitsFor: 0 };
    for (const resource of resources) {
      const before = this.#last.get(resource);
      if (before !== undefined) {
        before.followers ??= [];
        before.followers.push(turn);
        turn.waitsFor += 1;
      }
      this.#last.set(resource, turn);
    }
    if (turn.waitsFor === 0) begin();
    return turn;
  }

  leave(turn: Turn): void {
    for (const resource of turn.resources) {
      if (this.#last.get(resource) === turn) this.#last.delete(resource);
    }
    for (const follower of turn.followers ?? []) {
      follower.waitsFor -= 1;
      if (follower.waitsFor === 0) follower.begin();
    }
  }
}
