"""Warns of the ticks that the loop of a schedule has not handled. client/src/jobs/README.md has the rules."""

import contextlib

from .._errors import HoldfastError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import wait, warn
from ..v1.idempotency_service_pb2 import GetRequest
from ..v1.lock_service_pb2 import GetHoldersRequest
from .catch_up import CatchUpCall, JobHost, tick_key
from .schedule import CLOCK_CHECK_INTERVAL, Schedule
from .tick_times import TickTimes

# How many ticks one review looks up at the server. It passes over the rest of a longer series.
MAX_LOOKUPS = 100
WARN_INTERVAL = 60.0
CAUSES = "a run was still going, or the process was paused or cut off"


class SkippedTicks:
    """Follows the schedule on the client's loop, because a run that hangs stops the schedule's thread or event loop."""

    def __init__(
        self, host: JobHost, name: str, clock: Schedule, times: TickTimes, records: CatchUpCall | None
    ) -> None:
        self._host, self._name, self._clock, self._times, self._records = host, name, clock, times, records
        self.ended: Future[None] = Future()
        # The oldest tick that has not been reviewed. A tick from before the start is never reviewed.
        self._cursor_ms: int | None = None
        # The tick for which the schedule is requesting locks.
        self._deciding: Schedule | None = None
        # The successor of each tick that the schedule has handled since the last review.
        self._handled: dict[int, int] = {}
        # The skipped ticks that no warning has named yet.
        self._first, self._count, self._is_cut = "", 0, False
        self._warned: Stopwatch | None = None

    def begin(self, tick: Schedule) -> None:
        """Notes that the schedule has taken up a tick."""
        self._deciding = tick
        if self._cursor_ms is None:
            self._cursor_ms = int(tick.next_ms)

    def decide(self, *, is_handled: bool) -> None:
        """Notes whether the schedule came in time for that tick. Only the first call counts."""
        if is_handled and (tick := self._deciding):
            self._handled[tick.at_ms] = int(tick.next_ms)
        self._deciding = None

    async def watch(self, _: object) -> None:
        try:
            while not await wait(self.ended, CLOCK_CHECK_INTERVAL) and not self._host.closing.done():
                # If no server lists the ticks, the next review continues at the cursor.
                with contextlib.suppress(HoldfastError):
                    await self._review(self._clock.now_ms())
                for at_ms in self._handled.copy():
                    if at_ms < (self._cursor_ms or 0):
                        del self._handled[at_ms]
                if not self._warned or self._warned.elapsed >= WARN_INTERVAL:
                    self._warn()
        finally:
            self._warn()

    async def _review(self, now_ms: float) -> None:
        past, send, lookups, can_look_up = self._times.copy(), self._host.send, 0, True
        while (ms := self._cursor_ms) is not None and ms <= now_ms:
            if (deciding := self._deciding) and deciding.at_ms == ms:
                return
            if ms in self._handled:
                self._cursor_ms = self._handled[ms]
                continue
            # While a run hangs, the schedule does not refresh the list.
            latest_ms, _ = self._times.around(now_ms) or await self._times.fetch(now_ms, send, wait)
            at_ms, next_ms = past.around(ms) or await past.fetch(ms, send, wait)
            tick = self._clock.between(ms)
            records = self._records if self._records and self._records.is_recorded(tick) else None
            if now_ms < next_ms and now_ms <= ms + (records.within_ms if records else tick.tolerance_ms):
                return
            is_cut = (lookups := lookups + 1) > MAX_LOOKUPS
            is_taken = await self._look_up(ms, is_recorded=bool(records)) if can_look_up and not is_cut else None
            can_look_up = is_taken is not None
            if not can_look_up and self._host.closing.done():
                return
            # New zone data can have moved the tick.
            if not is_taken and at_ms == ms:
                self._first = self._first or tick.at.isoformat()
                self._count, self._is_cut = self._count + 1, self._is_cut or is_cut
            self._cursor_ms = max(next_ms, latest_ms) if is_cut else next_ms

    async def _look_up(self, at_ms: int, *, is_recorded: bool) -> bool | None:
        """Returns whether a record or claim shows another replica, or `None` if no server tells."""
        host = self._host
        record = GetRequest(namespace=host.namespace, key=tick_key(self._name, at_ms))
        claim = GetHoldersRequest(namespace=host.namespace, name=f"{self._name}/tick/{at_ms}")
        await wait(answer := host.send(record if is_recorded else claim, retry_for=0))
        if answer.exception():
            return None
        if is_recorded:
            return bool(answer.result().intent.state)
        return any(holder.client_name != host.name for holder in answer.result().holders)

    def _warn(self) -> None:
        if not self._count:
            return
        ticks = f"{self._count}{' or more' if self._is_cut else ''} ticks of {self._name} since {self._first} were"
        if self._count == 1 and not self._is_cut:
            ticks = f"the tick of {self._name} at {self._first} was"
        self._first, self._count, self._is_cut, self._warned = "", 0, False, Stopwatch()
        warn(f"tick skipped: {ticks} not handled here; {CAUSES}")
