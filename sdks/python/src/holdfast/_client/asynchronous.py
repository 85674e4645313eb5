"""The asyncio client."""

import asyncio
import functools
import inspect
import math
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import Any, Literal, Self, overload

from .._errors import HeldError, HoldfastError, InProgressError
from .._jobs.catch_up import CatchUp, CatchUpCall, require_choice
from .._jobs.partition_work import outlast, run_in_tasks
from .._jobs.schedule import Schedule, Skipped, Tick
from .._jobs.scheduler import ErrorHandler, reporting_failure
from .._locks.lease import AsyncLease
from .._locks.lock import AsyncLock, refuse_deferred
from .._locks.rejoining import Rejoining, pauses
from .._locks.stopping import StoppableAcquisition, cancelled_by
from .._records.once import Answer, Attempt, Done, Host, NotDone, OnceCall
from .._runtime.cancellation import Cancellations
from .._runtime.clock import Duration, milliseconds
from .._runtime.future import Future, await_done, awaitable, may_block, yielding
from .._watching.watch import AsyncWatch
from .._watching.watch_state import NameHolder, NameState
from .base import DEFAULT_TOLERANCE, DEFAULT_WAIT, RESYNC_TIMEOUT, BaseClient, Holder, check_tick_work, holders_of


class AsyncClient(BaseClient[AsyncLock]):
    """A client for asyncio. Create one per process and share it between tasks."""

    _lock_type = AsyncLock

    @overload
    async def campaign[T](
        self,
        name: str,
        lead: Callable[[AsyncLease], Awaitable[T]],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: None = None,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T: ...

    @overload
    async def campaign[T](
        self,
        name: str,
        lead: Callable[[AsyncLease], Awaitable[T]],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: asyncio.Event,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T | None: ...

    @yielding
    async def campaign[T](
        self,
        name: str,
        lead: Callable[[AsyncLease], Awaitable[T]],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: asyncio.Event | None = None,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T | None:
        """Awaits `lead` each time this client becomes leader, and cancels it on loss. Resigns when `lead` returns.

        With `on_error`, an exception of `lead` goes there, and the client rejoins after 1 to 30 seconds.
        Once `stop` is set, this cancels `lead`, resigns and returns `None`.
        """
        lock = self._work_lock(name, ttl=ttl, wait=math.inf, value=value, max_hold=max_hold)
        if stop:
            lock._acquisition_type = functools.partial(StoppableAcquisition, stop)
        rejoining = Rejoining(on_error)
        while not (stop and stop.is_set()):
            lease, cancellations = None, Cancellations()
            try:
                async with lock as lease, cancelled_by(stop):
                    rejoining.begin_term()
                    return await lead(lease)
            except Exception as error:
                if cancellations.are_pending:
                    raise
                delay = rejoining.delay_after(lease, error)
                for pause in pauses(delay, closing := self._background().closing, stop):
                    await await_done(closing, pause)
        return None

    @yielding
    async def run_scheduled[T](
        self,
        name: str,
        work: Callable[[AsyncLease, datetime], Awaitable[T]],
        *,
        at: datetime | None = None,
        every: Duration | None = None,
        tolerance: Duration = DEFAULT_TOLERANCE,
        ttl: Duration | None = None,
        max_hold: Duration | None = None,
        catch_up: CatchUp | Literal[False] | None = None,
    ) -> Tick[T]:
        """Runs one tick of a job on at most one replica: the tick `at`, or the next multiple of `every` since 1970.

        The replicas' clocks may differ by `tolerance`. A tick is skipped while an earlier run is still going,
        unless the job has `catch_up`. An `every` of an hour or more needs `catch_up`, which may be `False`.
        """
        check_tick_work(work)
        schedule = Schedule(at, every, tolerance)
        require_choice(catch_up, every_ms=schedule.every_ms)
        return await self._run_tick(name, work, schedule, {"ttl": ttl, "max_hold": max_hold}, catch_up)

    @yielding
    async def schedule(
        self,
        name: str,
        work: Callable[[AsyncLease, datetime], Awaitable[object]],
        *,
        cron: str | None = None,
        time_zone: str | None = None,
        every: Duration | None = None,
        tolerance: Duration = DEFAULT_TOLERANCE,
        ttl: Duration | None = None,
        max_hold: Duration | None = None,
        catch_up: CatchUp | Literal[False] | None = None,
        on_error: ErrorHandler | None = None,
    ) -> None:
        """Runs each tick of a job on at most one replica, until the client closes or the task is cancelled.

        Give `every`, or `cron` with an IANA `time_zone`. `cron` and an `every` of an hour or more need `catch_up`,
        which is `False` if missed ticks may be lost. Errors go to `on_error(error, at)` or to the log. Only invalid
        options also end the call. The other options are those of `run_scheduled`.
        """

        async def run(lease: AsyncLease, at: datetime) -> object:
            with scheduler.working():
                return await work(lease, at)

        async def run_tick(tick: Schedule) -> Tick[object]:
            # With a task for each tick, the work can neither swallow this call's cancellation nor pass on its own.
            task = asyncio.create_task(self._run_tick(name, run, tick, terms, catch_up))
            try:
                await outlast({task}, on_cancel=task.cancel)
            except asyncio.CancelledError:
                if not task.cancelled() and isinstance(error := task.exception(), Exception):
                    scheduler.report(error, tick.at)
                raise
            if task.cancelled():
                raise HoldfastError("work cancelled: the function raised CancelledError while it should have run")
            return task.result()

        terms = {"ttl": ttl, "max_hold": max_hold}
        with reporting_failure(name, on_error):
            scheduler = self._scheduler(name, work, cron, time_zone, every, tolerance, terms, catch_up, on_error)
            await scheduler.run(self._background(), run_tick)

    async def _run_tick[T](
        self,
        name: str,
        work: Callable[[AsyncLease, datetime], Awaitable[T]],
        schedule: Schedule,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | Literal[False] | None,
    ) -> Tick[T]:
        if catch_up is not None and catch_up is not False:
            call = CatchUpCall(self._job_host(), self._job(name), schedule, catch_up, terms)
            if tick := await call.run(work):
                return tick
        try:
            async with self._run_lock(name, schedule, **terms) as lease:
                return Tick(schedule.at, await work(lease, schedule.at))
        except Skipped as skipped:
            return Tick(schedule.at, reason=skipped.why)

    async def _wait_for(self, future: Future[Any], timeout: float) -> None:
        await await_done(future, timeout)

    async def _hold(self, lock: AsyncLock, body: Callable[[AsyncLease], Awaitable[Any]]) -> Any:
        async with lock as lease:
            return await body(lease)

    @yielding
    async def run_partitions(
        self,
        group: str,
        partitions: int | Sequence[str],
        work: Callable[[str, AsyncLease], Awaitable[object]],
        *,
        ttl: Duration | None = None,
        stop: asyncio.Event | None = None,
        retry_delay: Duration = 1,
        on_error: Callable[[Exception, str], object] | None = None,
    ) -> None:
        """Runs `work` in a task for each partition that this worker owns, and cancels it when the partition must move.

        Returns when `stop` is set or the client closes, once all work has ended.
        """
        delay = milliseconds("retry_delay", retry_delay) / 1000
        await run_in_tasks(self._partition_worker(group, partitions, ttl, on_error), work, stop, delay)

    @yielding
    async def holders(self, name: str) -> list[Holder]:
        """Returns up to 1,000 holders of a name. The answer can be outdated when it arrives."""
        return holders_of(await _result_of(self._get_holders(name)))

    def watch(
        self, name: str | None = None, *, prefix: str | None = None, resync_timeout: Duration = RESYNC_TIMEOUT
    ) -> AsyncWatch[NameState]:
        """Yields the state of a name, or of each held name with a prefix, and then its changes.

        Raises `UnavailableError` if no server delivers the state for `resync_timeout`.
        """
        feed = self._feed(name, prefix, resync_timeout, lock_only=False)
        return AsyncWatch(self, feed, lambda state: state, is_distinct=False)

    def observe(self, name: str, *, resync_timeout: Duration = RESYNC_TIMEOUT) -> AsyncWatch[NameHolder | None]:
        """Yields the holder of a lock, such as a leader, or `None` while the lock is free. Otherwise like `watch`."""
        feed = self._feed(name, None, resync_timeout, lock_only=True)
        return AsyncWatch(self, feed, lambda state: state.holder, is_distinct=True)

    @yielding
    async def once(
        self,
        key: str,
        work: Callable[[Attempt[AsyncLease]], Awaitable[object]],
        *,
        fingerprint: object = None,
        if_unknown: Literal["fail", "retry"] | Callable[[Attempt[AsyncLease]], Awaitable[Done | NotDone]] = "fail",
        keep: Duration | None = None,
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
    ) -> Answer:
        """Runs `work` once per idempotency key, and gives every retry the same result. A loss does not cancel it.

        The finished record expires after `keep` seconds, which may be `math.inf`, or else as the server is set up.
        """

        async def invoke(function: Callable[[Any], Any], attempt: Any) -> Any:
            result = function(attempt)
            while inspect.isawaitable(result):
                result = await result
            return refuse_deferred(result)

        host = Host(self._namespace, self.name, self._call, self._withdraw, self._find_withdrawn, _result_of, invoke)
        once = OnceCall(host, key, work, fingerprint, if_unknown, keep)
        with self._key_lock(once.key, ttl, wait) as lock:
            with self._lookup(once, lock) as lookup:
                if answer := await once.replay(lookup):
                    return answer
            lease = None
            try:
                async with lock as lease:
                    return await once.attempt(lease)
            except HeldError as error:
                # With a lease, the error came from a lock inside the work, not from the key's lock.
                if lease is not None:
                    raise
                raise InProgressError(f"in progress: {error}") from error

    async def close(self, grace: Duration = 0) -> None:
        """Refuses new work, gives running work `grace` seconds to release its leases, and then ends the rest.

        A lock whose block or function still runs stays taken until that has ended, or until the lease expires.
        """
        if (closed := self._close(grace)) and may_block():
            await awaitable(closed)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close(self._grace)


async def _result_of[T](future: Future[T]) -> T:
    await awaitable(future)
    return future.result()
