"""The times of a schedule's ticks. A client's equal cron schedules share one list, and the requests for it."""

import bisect
import math
from collections.abc import Awaitable, Callable
from typing import Any

from .._errors import UnavailableError
from .._runtime.future import Future
from ..v1.schedule_service_pb2 import GetTicksRequest

# A list is used for at most this long, so that new zone data at the servers reaches every client.
REFRESH_MS = 3_600_000


class TickTimes:
    """An interval or a cron expression. Threads share it without a lock, so a race can only repeat a request."""

    def __init__(self, cron: str | None, time_zone: str | None, every_ms: int) -> None:
        self._cron, self._time_zone, self._every_ms = cron, time_zone, every_ms
        # The server's warning of an ambiguous schedule.
        self.warning = ""
        # Consecutive ticks, and when to ask for newer ones.
        self._list: tuple[list[int], float] = [], math.inf
        # The latest request's time, and its answer.
        self._asking: tuple[int, Future[Any]] | None = None

    def copy(self) -> TickTimes:
        """Returns a copy that can look at the past without replacing this list."""
        other = TickTimes(self._cron, self._time_zone, self._every_ms)
        other._list = self._list
        return other

    def around(self, ms: float) -> tuple[int, int] | None:
        """Returns the latest tick up to a time and the one after it, if they are known."""
        if self._every_ms:
            at_ms = int(ms // self._every_ms) * self._every_ms
            return at_ms, at_ms + self._every_ms
        index = bisect.bisect(ticks := self._list[0], ms)
        return (ticks[index - 1], ticks[index]) if 0 < index < len(ticks) else None

    def is_stale(self, ms: float) -> bool:
        return ms >= self._list[1] or not self.around(ms)

    async def fetch(
        self, ms: float, send: Callable[..., Future[Any]], wait: Callable[[Future[Any], float], Awaitable[object]]
    ) -> tuple[int, int]:
        """Like `around`, but first replaces a stale list. A failure leaves the old list in use."""
        if self.is_stale(ms):
            if not (asking := self._asking) or asking[1].done():
                request = GetTicksRequest(cron=self._cron, time_zone=self._time_zone, at_ms=int(ms))
                self._asking = asking = int(ms), send(request, retry_for=0)
            asked_ms, answer = asking
            await wait(answer, math.inf)
            # The traceback of a failure would keep the client alive.
            self._asking = None
            ticks = list(answer.result().ticks_ms)
            if len(ticks) < 2 or not ticks[0] <= asked_ms < ticks[1] or ticks != sorted(ticks):
                raise _no_ticks()
            self.warning = answer.result().warning
            # Half the list is left as a reserve for a time in which no server can answer.
            self._list = ticks, min(asked_ms + REFRESH_MS, ticks[len(ticks) // 2])
        if span := self.around(ms):
            return span
        raise _no_ticks()


def _no_ticks() -> UnavailableError:
    return UnavailableError("server unavailable: its ticks do not surround the present")
