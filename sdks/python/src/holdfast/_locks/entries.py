"""Decides which lease a call means, when threads and tasks share one lock object.

A lease from `acquire` belongs to a thread or task, whose call of `release` finds it. A lease from `with` belongs to the
block, wherever that ends, and `release` never takes it.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from .blocks import Block, Statement
from .interruption import Interruption
from .kept import Use
from .lease import BaseLease

# How many lost leases from `acquire` a lock object remembers, so that `release` can report them.
MAX_LOST_ENTRIES = 100


@dataclass(eq=False)
class Entry[L: BaseLease]:
    """One use of a lock object. `block` is `None` for `acquire`."""

    lease: L
    block: Block | None
    # The thread or task that made the call.
    caller: object
    # The one that waited for the lock. It differs if `asyncio.wait_for` or `shield` ran the call in a task of its own.
    runner: object
    # Is set in a program that uses SQLAlchemy, where a lease can outlast its entry.
    use: Use | None = None
    interruption: Interruption | None = None
    # Ends the watch for a block whose exit method never runs.
    disarm: Callable[[], object] | None = None

    def give_up(self) -> None:
        """Releases the lease of a block that has ended. In this order, an interruption cannot leave the lock held."""
        self.lease._state.give_up()
        if self.disarm:
            self.disarm()

    def belongs_to(self, owner: object) -> bool:
        return owner in (self.caller, self.runner)


class Entries[L: BaseLease]:
    """The granted uses of one lock object. Other threads change them at any time, so searches work on a copy."""

    def __init__(self) -> None:
        self._entries: dict[Entry[L], None] = {}
        self._lost: deque[Entry[L]] = deque()

    def add(self, entry: Entry[L]) -> None:
        self._entries[entry] = None
        if entry.block is None:
            entry.lease._state.given_up.add_done_callback(partial(self._entries.pop, entry, None))
            entry.lease._state.released.add_done_callback(partial(self._note_end, entry))

    def abandon(self, entry: Entry[L]) -> None:
        """Ends a use that an exception has interrupted."""
        self._entries.pop(entry, None)
        entry.lease._state.give_up()

    def find_latest(self, owner: object) -> L:
        """Returns the owner's latest lease, from a block or from `acquire`."""
        for entry in self._latest_first():
            if entry.belongs_to(owner):
                return entry.lease
        raise RuntimeError("lock not held: this thread or task has no lease from this lock object")

    def find_acquired(self, *owners: object) -> L:
        """Returns the latest lease from `acquire` of the first owner that has one."""
        for owner in owners:
            for entry in self._latest_first():
                if entry.block is None and entry.belongs_to(owner):
                    return entry.lease
        raise RuntimeError("lock not held: release it in the thread or task that acquired it, or use lease.release()")

    def leave(self, statement: Statement[Entry[L]] | None, block: Block, owner: Callable[[], object]) -> Entry[L]:
        """Removes the entry of a block that ends. `owner` returns the current thread or task."""
        entry = statement.value if statement and statement.value else self._find_block(block, owner)
        self._entries.pop(entry, None)
        # The entry must not keep the block's local variables alive.
        entry.block = None
        return entry

    def _find_block(self, block: Block, owner: Callable[[], object]) -> Entry[L]:
        """Finds a block that no `with` statement entered: the latest of its function or owner, or else the only one."""
        entries = [entry for entry in self._latest_first() if entry.block is not None]
        # A generator may have moved to another thread or task meanwhile.
        found = [entry for entry in entries if entry.block == block]
        found = found or [entry for entry in entries if entry.belongs_to(owner())]
        if not found and len(entries) != 1:
            raise RuntimeError("lock not held: leave the block in the thread or task that entered it")
        return (found or entries)[0]

    def _note_end(self, entry: Entry[L]) -> None:
        """Remembers a lease that ended without a call of `release`, and forgets the oldest beyond the limit."""
        if entry in self._entries:
            self._lost.append(entry)
            if len(self._lost) > MAX_LOST_ENTRIES:
                self._entries.pop(self._lost.popleft(), None)

    def _latest_first(self) -> Iterator[Entry[L]]:
        """Omits what `release` has left to a transaction. A block stays listed until it ends, also after `release`."""
        entries = reversed(self._entries.copy())
        return (entry for entry in entries if entry.block or not (entry.use and entry.use.is_over))
