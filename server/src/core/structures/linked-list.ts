/** A list node, which its owner allocates once and reuses. */
export class Link<Owner> {
  list: LinkedList<Owner> | undefined;
  before: Link<Owner> | undefined;
  after: Link<Owner> | undefined;

  constructor(readonly owner: Owner) {}
}

/** An intrusive doubly linked list. Adding, moving and removing a link allocate nothing. */
export class LinkedList<Owner> {
  #first: Link<Owner> | undefined;
  #last: Link<Owner> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): Owner | undefined {
    return this.#first?.owner;
  }

  get last(): Owner | undefined {
    return this.#last?.owner;
  }

  /** Adds a link that is in no list, or moves one of this list, to the end. */
  append(link: Link<Owner>): void {
    if (link === this.#last) return;
    if (link.list === this) this.remove(link);
    this.#insert(link, undefined);
  }

  /** Moves a link of this list before the first that it `precedes`, or to the end where there is none. */
  moveBefore(link: Link<Owner>, precedes: (other: Owner) => boolean): void {
    this.remove(link);
    let next = this.#first;
    while (next !== undefined && !precedes(next.owner)) next = next.after;
    this.#insert(link, next);
  }

  /** Takes out a link of this list. */
  remove(link: Link<Owner>): void {
    const { before, after } = link;
    if (before === undefined) this.#first = after;
    else before.after = after;
    if (after === undefined) this.#last = before;
    else after.before = before;
    link.list = undefined;
    link.before = undefined;
    link.after = undefined;
    this.#size -= 1;
  }

  /** Returns the first owner that satisfies the condition, optionally behind a link. Nothing may move meanwhile. */
  find(matches: (owner: Owner) => boolean, behind?: Link<Owner>): Owner | undefined {
    for (let link = behind === undefined ? this.#first : behind.after; link !== undefined; link = link.after) {
      if (matches(link.owner)) return link.owner;
    }
    return undefined;
  }

  /** Iterates from first to last. The list must not change meanwhile. */
  *owners(): Generator<Owner> {
    for (let link = this.#first; link !== undefined; link = link.after) yield link.owner;
  }

  #insert(link: Link<Owner>, next: Link<Owner> | undefined): void {
    const before = next === undefined ? this.#last : next.before;
    link.list = this;
    link.before = before;
    link.after = next;
    if (before === undefined) this.#first = link;
    else before.after = link;
    if (next === undefined) this.#last = link;
    else next.before = link;
    this.#size += 1;
  }
}
