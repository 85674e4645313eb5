"""Keeps a lease beyond its block, until the SQLAlchemy transactions that the block has written in have ended.

Otherwise the next holder would read the old rows, and overwrite the change. Refusing the block's end is no alternative:
that would roll back the record of an effect, such as a payment, that the block has already had.
"""

import sys
from types import FrameType
from typing import Any

from .._background import Background
from .._errors import HeldError
from .._runtime.future import await_done
from ..v1.lock_service_pb2 import AcquireRequest
from .lease import BaseLease
from .session_writes import Observer, Transaction, all_transactions, next_moment, own_transactions

OVERLAP = (
    "overlapping locks: an uncommitted SQLAlchemy transaction keeps the lease on {}, and this request would wait for "
    "it. Commit first, or take all names and the write lock with the first request. If that lock protects nothing in "
    "the transaction, pass inside_atomic=True to it"
)
HELD_HERE = (
    "A SQLAlchemy session of this process has uncommitted writes under that lock, which keep it held. Commit or close "
    "that session first. If the lock protects nothing in its transaction, pass inside_atomic=True"
)
RELEASED = "released"


def lasts_until_commit(request: AcquireRequest) -> bool:
    """Whether the next holder must see this one's writes. A rate limit or a pool of permits protects no rows."""
    is_mutex = bool(request.shared_names) or request.permit.of == 1
    return bool(request.names) or (is_mutex and not request.hold_least_ms)


class KeptLease:
    """A lease, which is released when it has neither an open use nor a transaction that keeps it."""

    def __init__(self, lease: BaseLease, background: Background, names: set[object]) -> None:
        self.lease = lease
        self.background = background
        self._names = names
        self.state = lease._state
        self.state.is_kept = self._end_use
        self._keepers: set[Transaction] = set()
        # Has at most one entry: the open use, or `RELEASED`. `setdefault` lets the first of several threads win.
        self._user: dict[int, Use | str] = {}

    def claim(self, user: Use | str) -> bool:
        return self._user.setdefault(0, user) is user

    def is_used_by(self, use: Use) -> bool:
        return self._user.get(0) is use

    def reopen(self, use: Use) -> bool:
        """Gives the lease to an overlapping request of its transaction. Returns false if the server must answer."""
        held, request = self.state.request, use.request
        if self._user or self.state.is_inherited:
            return False
        if held.hold_least_ms:
            # A rate limit must make the request wait, which it could not do for a lease that its transaction keeps.
            for transaction in self._keepers.copy():
                transaction.kept.pop(self, None)
                self.leave(transaction)
            return False
        is_covered = use.names <= self._names and held.permit.of == request.permit.of
        if is_covered and not request.hold_least_ms and not (held.shared_names and request.names):
            return self.claim(use)
        if held.shared_names and request.shared_names:
            return False
        raise RuntimeError(OVERLAP.format(self.state.label))

    def leave(self, transaction: Transaction) -> None:
        """Runs at the end of a transaction, on any thread and also in a finalizer."""
        self._keepers.discard(transaction)
        if not self._keepers and self.claim(RELEASED):
            self.state.give_up()

    def await_release(self, session: Any) -> None:
        """Lets a request that follows the commit find the lock free."""
        asyncio = sys.modules.get("sqlalchemy.ext.asyncio")
        for limit in self.state.release_waits():
            if asyncio and asyncio.async_session(session):
                sys.modules["sqlalchemy.util"].await_only(await_done(self.state.released, limit))
            else:
                self.state.released.block(limit)

    def _end_use(self) -> bool:
        """Returns whether the lease must stay held. After an interruption, a second call does the rest."""
        if isinstance(use := self._user.get(0), Use):
            for transaction in use.written_transactions():
                self._keepers.add(transaction)
                transaction.kept[self] = None
                transaction.kept_by_name.update(dict.fromkeys(self._names, self))
                own_transactions().add(transaction)
                if transaction.has_ended:
                    self._keepers.discard(transaction)
            use.is_over = True
            self._user.clear()
        return bool(self._keepers) or not self.claim(RELEASED)


class Use(Observer):
    """One block of a lock, or the time from `acquire` to `release`. Create it in the caller's thread or task."""

    def __init__(self, frame: FrameType, client: object, request: AcquireRequest, *, inside_atomic: bool) -> None:
        super().__init__(frame)
        self.request = request
        # A semaphore is independent of the lock with its name.
        names = request.names or request.shared_names or [request.permit.name]
        self.names: set[object] = {(client, request.HasField("permit"), name) for name in names}
        self._may_keep = lasts_until_commit(request) and not inside_atomic
        self._own = own_transactions()
        self._since = next_moment()
        self._candidates: list[KeptLease] = []

    def find_kept(self) -> KeptLease | None:
        """Returns the lease that a transaction of the caller keeps for these names."""
        self._candidates = self._overlapping([*self._own.copy(), *self.transactions()])
        return next((kept for kept in self._candidates if kept.reopen(self)), None)

    def attach(self, lease: BaseLease, background: Background) -> None:
        """Begins the first use of a new lease."""
        KeptLease(lease, background, self.names).claim(self)

    def on_failed(self, error: BaseException) -> None:
        self.is_over = True
        for kept in self._candidates:
            if kept.is_used_by(self):
                kept.state.give_up()
        if isinstance(error, HeldError) and self._overlapping(all_transactions()):
            error.add_note(HELD_HERE)

    def written_transactions(self) -> list[Transaction]:
        used = {*self._own.copy(), *self.transactions()} if self._may_keep and not self.is_over else ()
        return [transaction for transaction in used if transaction.has_writes_since(self._since)]

    def _overlapping(self, transactions: list[Transaction]) -> list[KeptLease]:
        return [kept for each in transactions for name in self.names if (kept := each.kept_by_name.get(name))]
