"""The blocking client."""

import functools
import inspect
import math
import threading
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from datetime import datetime
from typing import Any, Literal, Self, cast, overload

from .._django import ONCE_IN_ATOMIC, refuse_atomic_block
from .._errors import HeldError, InProgressError
from .._jobs.catch_up import CatchUp, CatchUpCall, require_choice
from .._jobs.partition_work import run_in_threads
from .._jobs.schedule import Schedule, Skipped, Tick
from .._jobs.scheduler import ErrorHandler, _is_main_thread, reporting_failure
from .._locks.lease import RELEASE_WAIT, Lease
from .._locks.lock import Lock, refuse_deferred
from .._locks.rejoining import Rejoining, pauses
from .._locks.stopping import StoppableAcquisition
from .._records.once import Answer, Attempt, Done, Host, NotDone, OnceCall
from .._runtime.cancellation import replaces_exit
from .._runtime.clock import Duration, milliseconds, time_limit
from .._runtime.future import Future
from .._watching.watch import Watch
from .._watching.watch_state import NameHolder, NameState
from .base import DEFAULT_TOLERANCE, DEFAULT_WAIT, RESYNC_TIMEOUT, BaseClient, Holder, check_tick_work, holders_of


class Client(BaseClient[Lock]):
    """A blocking client. Create one per process and share it between threads."""

    _lock_type = Lock

    @overload
    def campaign[T](
        self,
        name: str,
        lead: Callable[[Lease], T],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: None = None,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T: ...

    @overload
    def campaign[T](
        self,
        name: str,
        lead: Callable[[Lease], T],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: threading.Event,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T | None: ...

    def campaign[T](
        self,
        name: str,
        lead: Callable[[Lease], T],
        *,
        ttl: Duration | None = None,
        value: str = "",
        max_hold: Duration | None = None,
        stop: threading.Event | None = None,
        on_error: Callable[[Exception], object] | None = None,
    ) -> T | None:
        """Calls `lead` each time this client becomes leader. Resigns when `lead` returns with the lease still held.

        With `on_error`, an exception of `lead` goes there, and the client rejoins after 1 to 30 seconds.
        Once `stop` is set, a candidate returns `None`, and a leader's lease gets `should_stop`.
        """
        lock = self._work_lock(name, ttl=ttl, wait=math.inf, value=value, max_hold=max_hold)
        if stop:
            lock._acquisition_type = functools.partial(StoppableAcquisition, stop)
        rejoining = Rejoining(on_error)
        while not (stop and stop.is_set()):
            lease = None
            try:
                with lock as lease:
                    rejoining.begin_term()
                    return refuse_deferred(lead(lease))
            except Exception as error:
                # The cleanup of `lead` has raised this error in place of a signal handler's. `raise from` is
                # deliberate, as around a library that calls `sys.exit`.
                if replaces_exit(error) and not error.__suppress_context__ and _is_main_thread():
                    raise
                for pause in pauses(rejoining.delay_after(lease, error), closing := self._background().closing, stop):
                    closing.block(pause)
        return None

    def run_scheduled[T](
        self,
        name: str,
        work: Callable[[Lease, datetime], T],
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
        _check_blocking(work)
        check_tick_work(work)
        schedule = Schedule(at, every, tolerance)
        require_choice(catch_up, every_ms=schedule.every_ms)
        return self._run_tick(name, work, schedule, {"ttl": ttl, "max_hold": max_hold}, catch_up)

    def schedule(
        self,
        name: str,
        work: Callable[[Lease, datetime], object],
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
        """Runs each tick of a job on at most one replica, until the client closes.

        Give `every`, or `cron` with an IANA `time_zone`. `cron` and an `every` of an hour or more need `catch_up`,
        which is `False` if missed ticks may be lost. Errors go to `on_error(error, at)` or to the log. Only invalid
        options also end the call. The other options are those of `run_scheduled`.
        """

        def run(lease: Lease, at: datetime) -> object:
            with scheduler.working():
                return work(lease, at)

        async def run_tick(tick: Schedule) -> Tick[object]:
            return self._run_tick(name, run, tick, terms, catch_up)

        terms = {"ttl": ttl, "max_hold": max_hold}
        with reporting_failure(name, on_error):
            _check_blocking(work)
            scheduler = self._scheduler(name, work, cron, time_zone, every, tolerance, terms, catch_up, on_error)
            _finish(scheduler.run(self._background(), run_tick))

    def _run_tick[T](
        self,
        name: str,
        work: Callable[[Lease, datetime], T],
        schedule: Schedule,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | Literal[False] | None,
    ) -> Tick[T]:
        async def run(lease: Lease, at: datetime) -> T:
            return refuse_deferred(work(lease, at))

        if catch_up is not None and catch_up is not False:
            call = CatchUpCall(self._job_host(), self._job(name), schedule, catch_up, terms)
            if tick := _finish(call.run(run)):
                return tick
        try:
            with self._run_lock(name, schedule, **terms) as lease:
                return Tick(schedule.at, refuse_deferred(work(lease, schedule.at)))
        except Skipped as skipped:
            return Tick(schedule.at, reason=skipped.why)

    # Jobs are async code that both clients share. Here its hooks block, so `_finish` needs no event loop.
    async def _wait_for(self, future: Future[Any], timeout: float) -> None:
        future.block(timeout)

    async def _hold(self, lock: Lock, body: Callable[[Lease], Awaitable[Any]]) -> Any:
        with lock as lease:
            return await body(lease)

    def run_partitions(
        self,
        group: str,
        partitions: int | Sequence[str],
        work: Callable[[str, Lease], object],
        *,
        ttl: Duration | None = None,
        stop: threading.Event | None = None,
        retry_delay: Duration = 1,
        on_error: Callable[[Exception, str], object] | None = None,
    ) -> None:
        """Runs `work` in a thread for each partition that this worker owns. It must return at `lease.should_stop`.

        Returns when `stop` is set or the client closes, once all work has returned.
        """
        _check_blocking(work)
        delay = milliseconds("retry_delay", retry_delay) / 1000
        run_in_threads(self._partition_worker(group, partitions, ttl, on_error), work, stop, delay)

    def holders(self, name: str) -> list[Holder]:
        """Returns up to 1,000 holders of a name. The answer can be outdated when it arrives."""
        return holders_of(self._get_holders(name).result())

    def watch(
        self, name: str | None = None, *, prefix: str | None = None, resync_timeout: Duration = RESYNC_TIMEOUT
    ) -> Watch[NameState]:
        """Yields the state of a name, or of each held name with a prefix, and then its changes.

        Raises `UnavailableError` if no server delivers the state for `resync_timeout`.
        """
        feed = self._feed(name, prefix, resync_timeout, lock_only=False)
        return Watch(self, feed, lambda state: state, is_distinct=False)

    def observe(self, name: str, *, resync_timeout: Duration = RESYNC_TIMEOUT) -> Watch[NameHolder | None]:
        """Yields the holder of a lock, such as a leader, or `None` while the lock is free. Otherwise like `watch`."""
        feed = self._feed(name, None, resync_timeout, lock_only=True)
        return Watch(self, feed, lambda state: state.holder, is_distinct=True)

    def once(
        self,
        key: str,
        work: Callable[[Attempt[Lease]], object],
        *,
        fingerprint: object = None,
        if_unknown: Literal["fail", "retry"] | Callable[[Attempt[Lease]], Done | NotDone] = "fail",
        keep: Duration | None = None,
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
        inside_atomic: bool = False,
    ) -> Answer:
        """Runs `work` once per idempotency key, and gives every retry the same result.

        The finished record expires after `keep` seconds, which may be `math.inf`, or else as the server is set up.
        The call is refused inside Django's `atomic`, unless `inside_atomic` says that the work writes nothing there.
        """

        # `OnceCall` is async code that both clients share. Here its hooks block, so `_finish` needs no event loop.
        async def result_of(future: Future[Any]) -> Any:
            return future.result()

        async def invoke(function: Callable[[Any], Any], attempt: Any) -> Any:
            return refuse_deferred(function(attempt))

        _check_blocking(work)
        if not inside_atomic:
            refuse_atomic_block(ONCE_IN_ATOMIC)
        host = Host(self._namespace, self.name, self._call, self._withdraw, self._find_withdrawn, result_of, invoke)
        once = OnceCall(host, key, work, fingerprint, if_unknown, keep)
        with self._key_lock(once.key, ttl, wait) as lock:
            with self._lookup(once, lock) as lookup:
                if answer := _finish(once.replay(lookup)):
                    return answer
            lease = None
            try:
                with lock as lease:
                    return _finish(once.attempt(lease))
            except HeldError as error:
                # With a lease, the error came from a lock inside the work, not from the key's lock.
                if lease is not None:
                    raise
                raise InProgressError(f"in progress: {error}") from error

    def close(self, grace: Duration = 0) -> None:
        """Refuses new work, gives running work `grace` seconds to release its leases, and then ends the rest.

        A lock whose block or function still runs stays taken until that has ended, or until the lease expires.
        """
        if closed := self._close(grace):
            # The limit matters in a finalizer, which may have interrupted a thread that the releases need.
            closed.block(time_limit("grace", grace) + 2 * RELEASE_WAIT)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close(self._grace)


def _check_blocking(work: object) -> None:
    if inspect.iscoroutinefunction(work):
        raise TypeError("invalid work: an async function needs AsyncClient")


def _finish[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("the coroutine suspended")
