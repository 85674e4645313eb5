"""Implements the clients' `schedule`, which handles each tick of a job. client/src/jobs/README.md has the rules."""

import contextlib
import inspect
import math
import os
import re
import secrets
import threading
from collections.abc import Awaitable, Callable, Iterator
from datetime import datetime
from functools import partial
from typing import Any, Literal
from urllib.parse import quote

from .._background import Background, end_daemon_at_exit
from .._errors import HeldError, HoldfastError, LeaseLostError, UnavailableError
from .._runtime.cancellation import replaces_exit
from .._runtime.clock import Duration, Stopwatch, milliseconds
from .._runtime.future import Future
from .._runtime.loop import log, warn
from ..v1.schedule_service_pb2 import DeclareJobRequest
from .catch_up import CatchUp, CatchUpCall, JobHost, require_choice
from .cron import refuse_ambiguous
from .declaration import keep_declared
from .schedule import CLOCK_CHECK_INTERVAL, EPOCH, MILLISECOND, Job, Schedule, Tick, explaining_tolerance
from .skipped_ticks import SkippedTicks
from .tick_times import TickTimes

type ErrorHandler = Callable[[Exception, datetime | None], object]

MIN_INTERVAL_MS = 100
MAX_INTERVAL_MS = 366 * 86_400_000
RETRY_MS = 1000
# Failures are reported once they have lasted longer than a restart, and then once a minute.
REPORT_DELAY = 3.0
REPORT_INTERVAL = 60.0
NO_ROUTE = "method not found: cron needs holdfast.v1.ScheduleService; check that every proxy has a route for it"


class Scheduler:
    """One call of `schedule`. `terms` are the run lock's TTL and maximum hold."""

    def __init__(
        self,
        host: JobHost,
        job: Job,
        times_of: Callable[[str | None, str | None, int], TickTimes],
        cron: str | None,
        time_zone: str | None,
        every: Duration | None,
        tolerance: Duration,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | Literal[False] | None,
        on_error: ErrorHandler | None,
    ) -> None:
        every_ms = milliseconds("every", every)
        if every is None:
            if not (cron and time_zone and isinstance(cron, str) and isinstance(time_zone, str)):
                raise ValueError("invalid schedule: give `every`, or `cron` and a `time_zone` such as 'Europe/Berlin'")
            refuse_ambiguous(cron)
        elif cron is not None or time_zone is not None:
            raise ValueError("invalid schedule: `every` takes neither `cron` nor `time_zone`")
        elif not MIN_INTERVAL_MS <= every_ms <= MAX_INTERVAL_MS:
            raise ValueError("invalid every: give from 0.1 s to 366 days")
        require_choice(catch_up, cron=cron, every_ms=every_ms)
        if on_error is not None and not _is_handler(on_error):
            raise TypeError("invalid on_error: give a function that is not async")
        catch_up = None if catch_up is False else catch_up
        # Describing the run lock checks its terms.
        host.lock(job.name, **terms)
        self._clock = Schedule(EPOCH, None, tolerance)
        self._records = None if catch_up is None else CatchUpCall(host, job, self._clock, catch_up, terms)
        self._host, self._name, self._terms, self._on_error = host, job.name, terms, on_error
        self._cron, self._times = cron, times_of(cron, time_zone, every_ms)
        self._skipped = SkippedTicks(host, job.name, self._clock, self._times, self._records)
        # When to ask again for a list that is stale, but still has ticks.
        self._retry_at_ms = -math.inf
        self._started: Future[None] = Future()
        self._declaration: DeclareJobRequest | None = None
        if catch_up is not None:
            self._declaration = DeclareJobRequest(
                namespace=host.namespace, name=job.name, cron=cron, time_zone=time_zone, every_ms=every_ms
            )
            self._declaration.since_ms = (catch_up.since - EPOCH) // MILLISECOND
        # Runs while the servers cannot be asked, and is compared with `_report_after`.
        self._failing: Stopwatch | None = None
        self._report_after = REPORT_DELAY
        self._work_error: Exception | None = None

    async def run(self, background: Background, run_tick: Callable[[Schedule], Awaitable[Tick[Any]]]) -> None:
        declaring = None
        try:
            # If the client has just closed, the loop ends at once.
            with contextlib.suppress(HoldfastError):
                background.submit(self._skipped.watch, is_endless=True)
                if request := self._declaration:
                    declaring = background.submit(partial(keep_declared, request, self._started), is_endless=True)
            await self._loop(run_tick)
        finally:
            self._skipped.ended.set_result()
            if declaring:
                declaring.cancel()

    async def _loop(self, run_tick: Callable[[Schedule], Awaitable[Tick[Any]]]) -> None:
        handled_ms, is_behind = -math.inf, False
        while not self._host.closing.done():
            now_ms = self._clock.now_ms()
            tick = self._latest(now_ms) if self._started.done() else None
            if tick and tick.at_ms < handled_ms and not is_behind:
                is_behind, until = True, (EPOCH + handled_ms * MILLISECOND).isoformat()
                warn(f"tick skipped: the clock was set back, so {self._name} has no tick here until after {until}")
            if tick and tick.at_ms > handled_ms:
                handled_ms, is_behind = tick.at_ms, False
                await self._handle(tick, run_tick)
                continue
            must_ask = not tick or (self._times.is_stale(now_ms) and now_ms >= self._retry_at_ms)
            if must_ask and await self._prepare(now_ms):
                continue
            left_ms = tick.next_ms - self._clock.now_ms() if tick else math.inf
            await self._host.wait(self._host.closing, max(0, min(CLOCK_CHECK_INTERVAL, left_ms / 1000)))

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        """Surrounds the application's function, whose errors are reported as they are."""
        self._skipped.decide(is_handled=True)
        try:
            yield
        except SystemExit as end:
            end_daemon_at_exit()
            if _is_main_thread():
                warn(f"schedule ended: a run of {self._name} was stopped by {end!r}")
                raise
            # Python would end only this thread, without a word.
            raise HoldfastError(f"work exited: the function raised {end!r}; return from it instead") from end
        except Exception as error:
            self._work_error = error
            raise

    def _latest(self, now_ms: float) -> Schedule | None:
        """Returns the latest tick that is due, if it is known."""
        return self._clock.between(*span) if (span := self._times.around(now_ms)) else None

    async def _handle(self, tick: Schedule, run_tick: Callable[[Schedule], Awaitable[Tick[Any]]]) -> None:
        self._skipped.begin(tick)
        try:
            reason = (await run_tick(tick)).reason
            self._skipped.decide(is_handled=reason != "late")
            if reason == "overlap":
                warn(f"tick skipped: the previous run of {self._name} is still going")
        except Exception as error:
            self._skipped.decide(is_handled=True)
            # The work has raised this error in place of a signal handler's.
            if replaces_exit(error) and _is_main_thread():
                raise
            self.report(error, tick.at)
        finally:
            self._work_error = None

    async def _prepare(self, now_ms: float) -> bool:
        """Asks for the coming ticks, and at the start checks the job. Returns whether that has worked."""
        try:
            _, next_ms = await self._times.fetch(now_ms, self._host.send, self._host.wait)
            if not self._started.done():
                await self._check(self._clock.between(next_ms))
                if self._times.warning:
                    warn(f"ambiguous schedule: {self._name}: {self._times.warning}")
        except HoldfastError as error:
            if not self._started.done() and _is_invalid(error):
                raise
            self._note_failure(error)
            return False
        self._started.set_result()
        self._failing, self._report_after = None, REPORT_DELAY
        return True

    async def _check(self, coming: Schedule) -> None:
        """Finds what would fail the next tick, which may be hours away."""
        # The name is as long as that of a tick lock, so that it fits whenever that one does.
        unused = f"{self._name}/tick/check-{secrets.token_hex(4)[:7]}"
        try:
            if self._records:
                await self._records.check(coming)
            if not (self._records and self._records.is_recorded(coming)):
                with contextlib.suppress(HeldError, LeaseLostError):
                    await self._host.touch(unused, **self._terms)
                with contextlib.suppress(HeldError, LeaseLostError), explaining_tolerance():
                    await self._host.touch(unused, ttl=coming.tick_lock_ms * MILLISECOND)
        except HoldfastError as error:
            if isinstance(error, UnavailableError) or _is_invalid(error):
                raise
            # The schedule starts all the same, because an operator can reload the permissions.
            self.report(error, None)

    def _note_failure(self, error: HoldfastError) -> None:
        self._retry_at_ms = self._clock.now_ms() + RETRY_MS
        self._failing = self._failing or Stopwatch()
        if self._failing.elapsed >= self._report_after:
            self._report_after = self._failing.elapsed + REPORT_INTERVAL
            self.report(HoldfastError(NO_ROUTE) if self._cron and error._code == "UNIMPLEMENTED" else error, None)

    def report(self, error: Exception, at: datetime | None) -> None:
        if isinstance(error, HoldfastError) and error is not self._work_error:
            if self._host.closing.done() and str(error).startswith("client closed"):
                return
            if error.reason == "NOT_PERMITTED":
                error.args = (f"{error}\n{self._permissions()}",)
        _deliver(self._name, self._on_error, error, at)

    def _permissions(self) -> str:
        namespace = _escape(self._host.namespace or "default").replace("/", "%2F")
        line = f"<identity> schedule {namespace}/{_escape(self._name)}"
        return f"The job needs this line in the server's permissions file:\n{line}"


@contextlib.contextmanager
def reporting_failure(name: str, on_error: ErrorHandler | None) -> Iterator[None]:
    """Also reports the error that ends a call, because a task or future may be looked at only at shutdown."""
    try:
        yield
    except Exception as error:
        if not str(error).startswith("client closed"):
            _deliver(name, on_error if _is_handler(on_error) else None, error, None)
        raise


def _deliver(name: str, on_error: ErrorHandler | None, error: Exception, at: datetime | None) -> None:
    if on_error is None:
        return _log_error(f"job failed: {name}{f' at {at.isoformat()}' if at else ''}", error)
    try:
        on_error(error, at)
    except (Exception, SystemExit) as failure:
        if isinstance(failure, SystemExit) and _is_main_thread():
            raise
        _log_error(f"on_error failed: {name}", failure)


def _log_error(text: str, error: BaseException) -> None:
    log.error("%s", text, exc_info=error)
    if log.disabled:
        warn(f"{text}: {error!r}")


def _is_handler(on_error: object) -> bool:
    return callable(on_error) and not inspect.iscoroutinefunction(on_error)


def _is_main_thread() -> bool:
    """Whether a signal handler can raise here. Under gevent, that holds for every greenlet of the main thread."""
    main = threading.main_thread()
    return threading.current_thread() is main or threading.get_native_id() in (main.native_id, os.getpid())


def _escape(name: str) -> str:
    """Percent-encodes what has a meaning in the permissions file."""
    return re.sub(r"[\s#*%]", lambda match: quote(match[0]), name)


def _is_invalid(error: HoldfastError) -> bool:
    """Whether the error shows a mistake in the call, which no later try can cure."""
    return error.reason in ("FIELD_INVALID", "INTENTS_NOT_KEPT") or str(error).startswith("invalid ")
