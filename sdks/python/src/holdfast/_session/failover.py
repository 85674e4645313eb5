"""Paces the moves away from servers that cannot reach their store.

A balancer may choose the same server again, so a session with leases keeps moving until a server confirms one of them.
"""

import math

from .._runtime import clock
from .._runtime.loop import Timer
from .link import Move, jitter
lazy from .session import Session

# Each move uses up a secret of every lease, so only this many follow each other quickly.
MAX_URGENT_MOVES = 6
MIN_MOVE_PAUSE = 0.1
OUTAGE_PAUSE = 3.0
# The backoff is long, because the store may be down for all servers.
MOVE_BACKOFF = 10.0
# A move this long after the previous one belongs to a new outage.
NEW_OUTAGE_AFTER = 60.0


class Failover:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._moves, self._moved_at, self._backoff = 0, -math.inf, 0.0
        # False if only single requests have failed.
        self._is_outage = False
        self.timer = Timer(session.loop)

    def on_store_failure(self, *, is_outage: bool) -> None:
        self._is_outage |= is_outage
        if not self.timer.is_set:
            self._move_if_due()

    def on_failed_store_call(self) -> None:
        """Handles a single request or release that has failed because of the store."""
        # A single address may be a single server, so there the session waits for the server's advice to move.
        if len(self._session.options.servers) > 1 and not self._session.link.is_pinned:
            self.on_store_failure(is_outage=False)

    def on_store_answer(self) -> None:
        self._moves, self._is_outage = 0, False
        self.timer.stop()

    def _move_if_due(self) -> None:
        now, deadline = clock.monotonic(), self._session.leases.earliest_deadline()
        if now >= self._next_move(deadline):
            if now - self._moved_at > NEW_OUTAGE_AFTER:
                self._moves = 0
            self._moved_at, self._backoff = now, jitter(MOVE_BACKOFF * 2 ** min(self._moves, 2))
            self._moves += 1
            self._session.link.move(Move.REQUIRED)
        # Leases come and go, so the plan is reconsidered every second.
        self.timer.set(min(self._next_move(deadline) - now, 1), self._reconsider)

    def _reconsider(self) -> None:
        if self._session.leases.has_movable:
            self._move_if_due()

    def _next_move(self, deadline: float) -> float:
        """Gives each server a third of the time that the most urgent lease had left."""
        pause = self._backoff
        if self._moves < MAX_URGENT_MOVES:
            third = max(MIN_MOVE_PAUSE, (deadline - self._moved_at) / 3)
            pause = min(OUTAGE_PAUSE if self._is_outage else pause, third)
        return self._moved_at + pause
