"""Claims one tick of a scheduled job. client/src/jobs/README.md has the rules, which all SDKs follow.

A tick is one scheduled time of a job. The tick lock, named after that time, picks the one replica that runs it. The run
lock, named after the job, keeps runs from overlapping. Terms are the run lock's TTL and maximum hold.
"""

import contextlib
import copy
import math
import secrets
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from .._background import closed_error
from .._errors import HeldError, HoldfastError, UnavailableError
from .._locks.acquisition import Acquisition
from .._locks.lock import BaseLock
from .._runtime import clock
from .._runtime.clock import Duration, Stopwatch, fake_time_offset, milliseconds
from .._runtime.future import Future
from .._runtime.loop import wait, warn
from .._transport.transport import Transport
from ..v1.lock_service_pb2 import AcquireRequest

# A `type` statement would hide the values from `typing.get_args`.
Reason = Literal["claimed", "overlap", "late"]

EPOCH = datetime.fromtimestamp(0, UTC)
MILLISECOND = timedelta(milliseconds=1)
MIN_TOLERANCE_MS = 500
# Simultaneous requests can split a Redis quorum so that all are refused. A server repeats those that wait.
TICK_LOCK_WAIT = 1.0
# A refusal that takes this long comes from a server that has stalled, perhaps with the lock still free.
SLOW_REFUSAL = 1.25 * TICK_LOCK_WAIT
MAX_CHECKED_TERMS = 100
# A wait for a tick reads the wall clock this often, because that clock can be set.
CLOCK_CHECK_INTERVAL = 1.0


@dataclass(frozen=True)
class Tick[T]:
    """What became of a tick in this call: the `result` of its run, or the `reason` for which it was skipped."""

    at: datetime
    result: T | None = None
    reason: Reason | None = None

    @property
    def ran(self) -> bool:
        return self.reason is None


class Skipped(HoldfastError):
    """Ends the request for the run lock of a tick that this call must not run."""

    def __init__(self, reason: Reason) -> None:
        super().__init__(f"tick skipped: {reason}")
        self.why: Reason = reason


class Schedule:
    """The time of one tick, and the period after it in which the tick may start."""

    def __init__(self, at: datetime | None, every: Duration | None, tolerance: Duration) -> None:
        self.tolerance_ms = milliseconds("tolerance", tolerance)
        if self.tolerance_ms < MIN_TOLERANCE_MS:
            raise ValueError("invalid tolerance: give at least half a second")
        # In a test with a frozen clock, time runs on from the moment that this clock shows.
        self._offset = fake_time_offset()
        self.every_ms = milliseconds("every", every)
        # When the next tick is due, if `schedule` knows that.
        self.next_ms = math.inf
        if at is None and self.every_ms:
            self.at_ms = (math.floor(self.now_ms() / self.every_ms) + 1) * self.every_ms
        elif isinstance(at, datetime) and at.utcoffset() is not None and every is None:
            self.at_ms = (at - EPOCH) // MILLISECOND
        else:
            raise ValueError("invalid tick: give either `at`, a datetime with a time zone, or `every`")

    @property
    def at(self) -> datetime:
        return EPOCH + self.at_ms * MILLISECOND

    @property
    def tick_lock_ms(self) -> int:
        """Clocks may differ by the tolerance, and a tick may start as much too late. A tenth is added for drift."""
        return 2 * self.tolerance_ms + self.tolerance_ms // 10

    def latest(self) -> Schedule:
        """Returns the latest tick of the interval that is due."""
        return self.between(math.floor(self.now_ms() / self.every_ms) * self.every_ms)

    def between(self, at_ms: int, next_ms: float = math.inf) -> Schedule:
        """Returns another tick of this job, which may start only before `next_ms`."""
        tick = copy.copy(self)
        tick.at_ms, tick.next_ms = at_ms, next_ms
        return tick

    def now_ms(self) -> float:
        return (clock.wall() + self._offset) * 1000

    def is_in_time(self) -> bool:
        return self.now_ms() <= self.at_ms + self.tolerance_ms

    def may_start(self) -> bool:
        return (now_ms := self.now_ms()) <= self.at_ms + self.tolerance_ms and now_ms < self.next_ms


class Job:
    """What a client remembers of a job between calls. Forgetting it can repeat a warning, an error or a retry."""

    def __init__(self, name: str, checked_terms: set[tuple[int, int]]) -> None:
        self.name = name
        # The terms that a server has accepted, for any job of the client.
        self.checked_terms = checked_terms
        # Whether a server has judged the options of `catch_up`.
        self.is_checked = False
        self.has_warned = False
        # The newest tick with `catch_up` whose outcome a call has returned or raised.
        self.reported_ms = -math.inf
        # The latest tick whose run reached its maximum hold. This client does not retry it.
        self.overrun_ms = -math.inf
        self._due_ms = -math.inf
        self._waiter: Future[None] = Future()
        self._mutex = threading.Lock()

    def warn(self, error: HoldfastError) -> None:
        if not self.has_warned:
            self.has_warned = True
            warn(f"job cannot run: {self.name}: {error}")

    def take_turn(self, at_ms: int, waiter: Future[None]) -> Reason | None:
        """Makes a call the job's only waiter by resolving the last one's future, or returns why it must skip."""
        with self._mutex:
            if at_ms < self._due_ms:
                return "late"
            if at_ms == self._due_ms and not self._waiter.done():
                return "claimed"
            last, self._waiter, self._due_ms = self._waiter, waiter, at_ms
        last.set_result()
        return None


class TickAcquisition(Acquisition):
    """The request for a job's run lock, which waits for the tick and claims it first. Runs on the client's loop."""

    def __init__(
        self,
        schedule: Schedule,
        lock: Callable[..., BaseLock[Any]],
        closing: Future[None],
        job: Job,
        template: AcquireRequest,
        wait: float,
        headers: dict[str, str],
    ) -> None:
        super().__init__(template, wait, headers)
        self._schedule = schedule
        self._lock = lock
        self._closing = closing
        self._job = job
        self._terms = template.ttl_ms, template.max_hold_ms

    def closed_error(self) -> HoldfastError:
        # A loop that continues after a lost run must not take this for one.
        return closed_error()

    async def run(self, transport: Transport) -> None:
        try:
            await self._check_terms()
            await self._wait_for_tick()
            # Other replicas skip a claimed tick, so from here on a graceful close must let this request finish.
            self.is_running_work, since = True, Stopwatch()
            await self._claim()
            await self._take_run_lock(transport, since)
        except UnavailableError as outage:
            raise UnavailableError(f"tick missed: {outage}") from outage

    async def _check_terms(self) -> None:
        """Only a server knows its bounds. A replica that exceeds them must not claim a tick that it cannot run."""
        is_early = self._schedule.at_ms - self._schedule.now_ms() > TICK_LOCK_WAIT * 1000
        try:
            await self._check(self._terms)
            if is_early:
                with explaining_tolerance():
                    await self._check((self._schedule.tick_lock_ms, 0))
        except HoldfastError as error:
            # Only a server's refusal has a reason. Raised any sooner, it would make a loop flood the server.
            if is_early and error.reason and not isinstance(error, UnavailableError):
                self._job.warn(error)
            await self._wait_for_tick()
            raise

    async def _check(self, terms: tuple[int, int]) -> None:
        checked = self._job.checked_terms
        if any(terms) and terms not in checked:
            ttl, max_hold = (ms * MILLISECOND or None for ms in terms)
            # The name is as long as that of a tick lock, so that it fits whenever that one does.
            await self._touch(f"check-{secrets.token_hex(4)[:7]}", ttl=ttl, max_hold=max_hold)
            if len(checked) >= MAX_CHECKED_TERMS:
                checked.clear()
            checked.add(terms)

    async def _wait_for_tick(self) -> None:
        while (early_ms := self._schedule.at_ms - self._schedule.now_ms()) > 0:
            if await wait(self._closing, min(early_ms / 1000, CLOCK_CHECK_INTERVAL)):
                raise closed_error()

    async def _claim(self) -> None:
        """Takes the tick lock. Its minimum hold outlasts the time in which any other replica may start the tick."""
        hold = self._schedule.tick_lock_ms * MILLISECOND
        try:
            with explaining_tolerance():
                await self._touch(str(self._schedule.at_ms), ttl=hold, hold_least=hold)
        except HeldError:
            raise Skipped("claimed") from None
        # A request that was delayed may have been granted after another replica's tick lock had ended.
        if not self._schedule.may_start():
            raise Skipped("late")

    async def _touch(self, suffix: str, **terms: timedelta | None) -> None:
        """Acquires and releases a name among those of the job's ticks."""
        if not self._schedule.may_start():
            raise Skipped("late")
        lock = self._lock(f"{self.state.label}/tick/{suffix}", **terms)
        acquisition = InsistentAcquisition(lock._request, self._schedule.is_in_time, self._headers)
        acquisition.is_running_work, acquisition.state.owner = self.is_running_work, self.state.owner
        try:
            lock._submit(acquisition)
            await wait(acquisition.state.answered)
            if not acquisition.state.is_granted:
                raise acquisition.state.ended.result().error
        finally:
            acquisition.state.give_up()

    async def _take_run_lock(self, transport: Transport, since: Stopwatch) -> None:
        try:
            try:
                await self.run_until_decided(transport, 0, self._schedule.is_in_time)
            except HeldError:
                if since.elapsed < TICK_LOCK_WAIT:
                    raise
                # Whatever delayed this tick may also have delayed the release of the previous run.
                await self.run_until_decided(transport, TICK_LOCK_WAIT, self._schedule.is_in_time)
        except HeldError:
            raise Skipped("overlap") from None
        except HoldfastError:
            # The server's bounds may have changed.
            self._job.checked_terms.discard(self._terms)
            raise


@contextlib.contextmanager
def explaining_tolerance() -> Iterator[None]:
    """Names the cause if a server refuses the TTL of a tick lock."""
    try:
        yield
    except HoldfastError as error:
        if error.reason != "FIELD_INVALID" or not str(error).startswith(("ttl", "TTL", "hold_least")):
            raise
        explained = HoldfastError(f"invalid tolerance: 2.1 times it must be a valid TTL ({error})")
        explained.reason = error.reason
        raise explained from error


class InsistentAcquisition(Acquisition):
    """Asks until a server grants the lock or shows that it is held, for as long as `persist()` is true."""

    def __init__(self, template: AcquireRequest, persist: Callable[[], bool], headers: dict[str, str]) -> None:
        super().__init__(template, TICK_LOCK_WAIT, headers)
        self._persist = persist

    async def run(self, transport: Transport) -> None:
        while True:
            try:
                return await self.run_until_decided(transport, TICK_LOCK_WAIT, self._persist)
            except HeldError:
                if self._started.elapsed < SLOW_REFUSAL or not self._persist():
                    break
        # A wait can also run out before the store has answered. A request that does not wait gets the store's answer.
        await self.run_until_decided(transport, 0, self._persist)
