"""Claims one tick of a scheduled job. docs/internals/jobs.md has the rules, which all SDKs follow."""

import math
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Generic, Literal, TypeAlias, TypeVar

from ._background import closed_error
from ._clock import Duration, milliseconds
from ._errors import HeldError, HoldfastError, UnavailableError
from ._lock import BaseLock
from ._loop import wait

T = TypeVar("T")
Reason: TypeAlias = Literal["claimed", "overlap", "late"]

EPOCH = datetime.fromtimestamp(0, UTC)
MILLISECOND = timedelta(milliseconds=1)
MIN_TOLERANCE_MS = 500
# Simultaneous requests can split a Redis quorum so that all are refused. A server repeats those that wait.
TICK_LOCK_WAIT = 1.0
RETRY_INTERVAL = 0.25
# A wait for a tick reads the wall clock this often, because that clock can be set.
CLOCK_CHECK_INTERVAL = 1.0


@dataclass(frozen=True)
class Tick(Generic[T]):
    """What became of a tick in this call: the `result` of its run, or the `reason` for which it was skipped."""

    at: datetime
    result: T | None = None
    reason: Reason | None = None

    @property
    def ran(self) -> bool:
        return self.reason is None


class TickLock:
    """The right to run one tick. Its minimum hold outlasts the time in which any other replica may start that tick."""

    def __init__(
        self,
        lock: Callable[..., BaseLock[Any]],
        name: str,
        at: datetime | None,
        every: Duration | None,
        tolerance: Duration,
    ) -> None:
        self._tolerance_ms = milliseconds("tolerance", tolerance)
        if self._tolerance_ms < MIN_TOLERANCE_MS:
            raise ValueError("invalid tolerance: give at least half a second")
        if at is None and (every_ms := milliseconds("every", every)):
            self._at_ms = (math.floor(_now_ms() / every_ms) + 1) * every_ms
        elif isinstance(at, datetime) and at.utcoffset() is not None and every is None:
            self._at_ms = (at - EPOCH) // MILLISECOND
        else:
            raise ValueError("invalid tick: give either `at`, a datetime with a time zone, or `every`")
        self.at = EPOCH + self._at_ms * MILLISECOND
        hold = (2 * self._tolerance_ms + self._tolerance_ms // 10) * MILLISECOND
        self._lock = lock(f"{name}/tick/{self._at_ms}", ttl=hold, hold_least=hold, wait=TICK_LOCK_WAIT)

    async def take(self, closing: Future[None]) -> Reason | None:
        """Waits for the tick, and returns why it must be skipped, if it must. Runs on the client's loop."""
        outage = None
        while True:
            while (early_ms := self._at_ms - _now_ms()) > 0:
                if await wait(closing, min(early_ms / 1000, CLOCK_CHECK_INTERVAL)):
                    raise closed_error()
            if self._is_late():
                if outage:
                    raise UnavailableError(f"tick missed: {outage}") from outage
                return "late"
            state = self._lock._start()
            try:
                await wait(state.answered)
                error = None if state.is_granted else state.error()
            finally:
                state.give_up()
            if error is None:
                # A request that was delayed may have been granted after another replica's tick lock had ended.
                return "late" if self._is_late() else None
            if isinstance(error, HeldError):
                return "claimed"
            if error.reason == "FIELD_INVALID" and str(error).startswith(("ttl", "TTL", "hold_least")):
                raise HoldfastError(f"invalid tolerance: 2.1 times it must be a valid TTL ({error})") from error
            if not isinstance(error, UnavailableError):
                raise error
            outage = error
            await wait(closing, RETRY_INTERVAL)

    def _is_late(self) -> bool:
        return _now_ms() > self._at_ms + self._tolerance_ms


def _now_ms() -> float:
    return time.time() * 1000
