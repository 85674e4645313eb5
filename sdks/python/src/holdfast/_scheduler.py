"""Implements the clients' `schedule`, which handles each tick of a job. docs/internals/jobs.md has the rules."""

import bisect
import contextlib
import inspect
import math
import re
import secrets
from collections.abc import Awaitable, Callable, Iterator
from datetime import datetime
from typing import Any, TypeAlias
from urllib.parse import quote

from ._catch_up import CatchUp, CatchUpCall, JobHost, tick_key
from ._clock import Duration, Stopwatch, milliseconds
from ._errors import HeldError, HoldfastError, LeaseLostError, UnavailableError
from ._loop import log, warn
from ._schedule import CLOCK_CHECK_INTERVAL, EPOCH, MILLISECOND, Job, Schedule, Tick, explaining_tolerance
from .v1.schedule_service_pb2 import GetTicksRequest

ErrorHandler: TypeAlias = Callable[[Exception, datetime | None], object]

MIN_INTERVAL_MS = 100
MAX_INTERVAL_MS = 366 * 86_400_000
ASK_AGAIN_MS = 3_600_000
RETRY_MS = 1000
# Failures are reported once they have lasted longer than a restart, and then once a minute.
REPORT_DELAY = 3.0
REPORT_INTERVAL = 60.0
TOO_OLD = "server too old: it cannot compute the ticks of a cron expression; upgrade it to 0.9.0 or later"


class Scheduler:
    """One call of `schedule`. `terms` are the run lock's TTL and maximum hold."""

    def __init__(
        self,
        host: JobHost,
        job: Job,
        cron: str | None,
        time_zone: str | None,
        every: Duration | None,
        tolerance: Duration,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | None,
        on_error: ErrorHandler | None,
    ) -> None:
        self._every_ms = milliseconds("every", every)
        if every is None:
            if not (cron and time_zone and isinstance(cron, str) and isinstance(time_zone, str)):
                raise ValueError("invalid schedule: give `every`, or `cron` and a `time_zone` such as 'Europe/Berlin'")
        elif cron is not None or time_zone is not None:
            raise ValueError("invalid schedule: `every` takes neither `cron` nor `time_zone`")
        elif not MIN_INTERVAL_MS <= self._every_ms <= MAX_INTERVAL_MS:
            raise ValueError("invalid every: give from 0.1 s to 366 days")
        if on_error is not None and (not callable(on_error) or inspect.iscoroutinefunction(on_error)):
            raise TypeError("invalid on_error: give a function that is not async")
        # Describing the run lock checks its terms.
        host.lock(job.name, **terms)
        self._clock = Schedule(EPOCH, None, tolerance)
        self._records = None if catch_up is None else CatchUpCall(host, job, self._clock, catch_up, terms)
        self._host, self._name, self._terms, self._on_error = host, job.name, terms, on_error
        self._cron, self._time_zone = cron, time_zone
        # Consecutive ticks of the cron expression, and when to ask for newer ones.
        self._ticks: list[int] = []
        self._ask_at_ms = -math.inf
        self._has_started = False
        # Runs while the servers cannot be asked, and is compared with `_report_after`.
        self._failing: Stopwatch | None = None
        self._report_after = REPORT_DELAY
        self._work_error: Exception | None = None

    async def run(self, run_tick: Callable[[Schedule], Awaitable[Tick[Any]]]) -> None:
        handled_ms = -math.inf
        while not self._host.closing.done():
            now_ms = self._clock.now_ms()
            tick = self._latest(now_ms) if self._has_started else None
            if tick and tick.at_ms > handled_ms:
                handled_ms = tick.at_ms
                await self._handle(tick, run_tick)
                continue
            if (not tick or (self._cron and now_ms >= self._ask_at_ms)) and await self._prepare(now_ms):
                continue
            left_ms = tick.next_ms - self._clock.now_ms() if tick else math.inf
            await self._host.wait(self._host.closing, max(0, min(CLOCK_CHECK_INTERVAL, left_ms / 1000)))

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        """Surrounds the application's function, whose errors are reported as they are."""
        try:
            yield
        except Exception as error:
            self._work_error = error
            raise

    def _latest(self, now_ms: float) -> Schedule | None:
        """Returns the latest tick that is due, if it is known."""
        if self._every_ms:
            at_ms = int(now_ms // self._every_ms) * self._every_ms
            return self._clock.between(at_ms, at_ms + self._every_ms)
        index = bisect.bisect(self._ticks, now_ms)
        return self._clock.between(*self._ticks[index - 1 : index + 1]) if 0 < index < len(self._ticks) else None

    async def _handle(self, tick: Schedule, run_tick: Callable[[Schedule], Awaitable[Tick[Any]]]) -> None:
        try:
            if (await run_tick(tick)).reason == "overlap":
                warn(f"tick skipped: the previous run of {self._name} is still going")
        except Exception as error:
            # The work has raised this error in place of a signal handler's.
            if isinstance(error.__context__, KeyboardInterrupt | SystemExit):
                raise
            self.report(error, tick.at)
        finally:
            self._work_error = None

    async def _prepare(self, now_ms: float) -> bool:
        """Asks for the coming ticks, and at the start checks the job. Returns whether that has worked."""
        try:
            if self._cron:
                await self._ask(int(now_ms))
            if not self._has_started:
                await self._check(now_ms)
        except HoldfastError as error:
            if not self._has_started and _is_invalid(error):
                raise
            self._note_failure(error)
            return False
        self._has_started, self._failing, self._report_after = True, None, REPORT_DELAY
        return True

    async def _ask(self, now_ms: int) -> None:
        request = GetTicksRequest(cron=self._cron, time_zone=self._time_zone, at_ms=now_ms)
        await self._host.wait(answer := self._host.send(request, retry_for=0), math.inf)
        ticks = list(answer.result().ticks_ms)
        if len(ticks) < 2 or not ticks[0] <= now_ms < ticks[1] or ticks != sorted(ticks):
            raise UnavailableError("server unavailable: its ticks do not surround the present")
        self._ticks, self._ask_at_ms = ticks, min(now_ms + ASK_AGAIN_MS, ticks[len(ticks) // 2])

    async def _check(self, now_ms: float) -> None:
        """Finds what would fail the next tick, which may be hours away."""
        latest = self._latest(now_ms)
        assert latest is not None
        coming = latest.between(int(latest.next_ms))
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
        self._ask_at_ms = self._clock.now_ms() + RETRY_MS
        self._failing = self._failing or Stopwatch()
        if self._failing.elapsed >= self._report_after:
            self._report_after = self._failing.elapsed + REPORT_INTERVAL
            self.report(HoldfastError(TOO_OLD) if self._cron and error._code == "UNIMPLEMENTED" else error, None)

    def report(self, error: Exception, at: datetime | None) -> None:
        if isinstance(error, HoldfastError) and error is not self._work_error:
            if self._host.closing.done() and str(error).startswith("client closed"):
                return
            if error.reason == "NOT_PERMITTED":
                error.args = (f"{error}\n{self._permissions()}",)
        if self._on_error is None:
            return log.error("job failed: %s%s", self._name, f" at {at.isoformat()}" if at else "", exc_info=error)
        try:
            self._on_error(error, at)
        except Exception:
            log.exception("on_error failed: %s", self._name)

    def _permissions(self) -> str:
        namespace = _escape(self._host.namespace or "default").replace("/", "%2F")
        names = [_escape(self._name), f"{_escape(self._name)}/tick/*"]
        if self._records:
            names.append(f"intent:{_escape(tick_key(self._name, 0).rpartition('@')[0])}@*")
        lines = "".join(f"\n<identity> acquire {namespace}/{name}" for name in names)
        return f"The job needs these lines in the server's permissions file:{lines}"


def _escape(name: str) -> str:
    """Percent-encodes what has a meaning in the permissions file."""
    return re.sub(r"[\s#*%]", lambda match: quote(match[0]), name)


def _is_invalid(error: HoldfastError) -> bool:
    """Whether the error shows a mistake in the call, which no later try can cure."""
    return error.reason in ("FIELD_INVALID", "INTENTS_NOT_KEPT") or str(error).startswith("invalid ")
