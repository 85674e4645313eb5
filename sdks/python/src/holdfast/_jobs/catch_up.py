"""Runs a tick of a job that catches up. client/src/jobs/README.md has the rules, which all SDKs follow.

A tick is owed until it has a finished record, its window has passed or a newer tick is due. Until then a call waits for
the run lock, so that it can step in for a replica that fails.
"""

import contextlib
import functools
import math
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from .._background import closed_error
from .._errors import HeldError, HoldfastError, InProgressError, LeaseLostError, OutcomeUnknownError, UnavailableError
from .._locks.lease import BaseLease, LeaseState, RecordedRun
from .._locks.lock import BaseLock
from .._records.encoding import storable_message
from .._records.once import FINISHED, MAX_MESSAGE_BYTES, STOPPED_EARLY
from .._runtime.cancellation import Cancellations, replaces_exit
from .._runtime.clock import Duration, Stopwatch, milliseconds
from .._runtime.future import Future
from .._runtime.loop import warn
from .._transport.transport import Transport
from ..v1 import idempotency_service_pb2 as pb
from .schedule import CLOCK_CHECK_INTERVAL, EPOCH, Job, Reason, Schedule, Tick, TickAcquisition

type Work = Callable[[Any, datetime], Awaitable[Any]]

LAST_TICK_MS = 9_999_999_999_999
MAX_NAME_BYTES = 256
RETRY_INTERVAL = 0.5
MAX_BACKOFF = 30.0
POLL_INTERVAL = 0.1
# A call that was shorter than this, and met no obstacle, simply came too late.
MIN_OUTAGE = 1.0
# How long a refused token is retried. After as long without a refusal, the next one is a new fault.
REFUSAL_RETRIES = 30.0
NO_OUTCOME = "was begun, but recorded no outcome"
LONG_INTERVAL_MS = 3_600_000


@dataclass(frozen=True, kw_only=True)
class CatchUp:
    """Makes a job record its ticks, and run a tick up to `within` late. Applies only to the ticks after `since`.

    `since` is a fixed date, equal on all replicas. `if_unknown` decides on a run that crashed or lost its lease.
    """

    within: Duration
    since: datetime
    if_unknown: Literal["fail", "retry"] = "fail"

    def __post_init__(self) -> None:
        if not milliseconds("within", self.within):
            raise ValueError("invalid within: give a positive number of seconds or a timedelta")
        if not isinstance(self.since, datetime) or self.since.utcoffset() is None or self.since < EPOCH:
            raise ValueError("invalid since: give a datetime with a time zone, from 1970 on")
        if self.if_unknown not in ("fail", "retry"):
            raise ValueError("invalid if_unknown: give 'fail' or 'retry'")


def require_choice(catch_up: CatchUp | Literal[False] | None, *, cron: str | None = None, every_ms: int) -> None:
    """Makes a job say whether it catches up, if a tick that a restart has cost it may not be followed soon."""
    if catch_up is None and (cron or every_ms >= LONG_INTERVAL_MS):
        raise ValueError(
            "invalid catch_up: with `cron` or an `every` of an hour or more, give holdfast.CatchUp(within=..., "
            "since=...) to run a missed tick late, or False if a tick may be lost while no replica runs"
        )


def tick_key(name: str, at_ms: int) -> str:
    return f"holdfast-job/{name.replace('%', '%25').replace('@', '%40')}@{LAST_TICK_MS - at_ms:013}"


@dataclass(frozen=True)
class JobHost:
    """What a job needs from a client. For a `Client`, the awaitables block instead of suspending."""

    namespace: str
    name: str
    closing: Future[None]
    lock: Callable[..., BaseLock[Any]]
    # Starts a call, which outlasts a cancellation of its caller.
    send: Callable[..., Future[Any]]
    withdraw: Callable[[pb.IntentAttempt, LeaseState], None]
    find_withdrawn: Callable[[str], pb.IntentAttempt | None]
    wait: Callable[[Future[Any], float], Awaitable[object]]
    hold: Callable[[Any, Callable[[Any], Awaitable[Any]]], Awaitable[Any]]
    # The one call that may request the locks and run the work, by process and job.
    runners: dict[tuple[int, str], object]

    async def touch(self, name: str, **terms: Duration | None) -> None:
        """Acquires a lock without waiting, and releases it."""

        async def nothing(_: object) -> None:
            pass

        await self.hold(self.lock(name, wait=0, **terms), nothing)


class CatchUpCall:
    """One call of `run_scheduled` with `catch_up`. `terms` are the run lock's TTL and maximum hold."""

    def __init__(
        self, host: JobHost, job: Job, schedule: Schedule, catch_up: CatchUp, terms: dict[str, Duration | None]
    ) -> None:
        if not isinstance(catch_up, CatchUp):
            raise TypeError("invalid catch_up: give a holdfast.CatchUp")
        self.within_ms = milliseconds("within", catch_up.within)
        if self.within_ms < schedule.tolerance_ms:
            raise ValueError("invalid within: give at least the tolerance")
        if len(f"intent:{tick_key(job.name, 0)}".encode()) > MAX_NAME_BYTES:
            raise ValueError("invalid name: too long for the keys of the job's records")
        self.host, self.job, self.catch_up, self.terms = host, job, catch_up, terms
        self._next = schedule

    async def run(self, work: Work) -> Tick[Any] | None:
        """Returns `None` if the call's tick is not after `since`, and so must run without a record."""
        schedule = self._next
        if schedule.every_ms and self.is_recorded(latest := schedule.latest()) and self.job.reported_ms < latest.at_ms:
            tick = await OwedTick(self, latest, work).run()
            if tick.reason not in ("claimed", "late"):
                return tick
            # That wait may have lasted beyond the next tick, which is then the latest.
            schedule = max(schedule, schedule.latest(), key=lambda each: each.at_ms)
        if not self.job.is_checked and schedule.at_ms > schedule.now_ms():
            await self._check_setup(schedule)
        return await OwedTick(self, schedule, work).run() if self.is_recorded(schedule) else None

    def is_recorded(self, schedule: Schedule) -> bool:
        return schedule.at > self.catch_up.since

    async def call(self, request: Any, **options: Any) -> Any:
        return await self.result_of(self.host.send(request, **options))

    async def result_of(self, future: Future[Any]) -> Any:
        await self.host.wait(future, math.inf)
        return future.result()

    async def read(self, key: str) -> pb.Intent:
        """Also refuses a window in which a finished tick's record could expire, because that tick would run again."""
        response: pb.GetResponse = await self.call(pb.GetRequest(namespace=self.host.namespace, key=key), retry_for=0)
        if response.HasField("keep_ms") and self.within_ms + self._next.tolerance_ms > response.keep_ms:
            limit = f"the server's --intents-keep of {response.keep_ms / 1000:g} s"
            raise HoldfastError(f"invalid within: together with the tolerance, it must not exceed {limit}")
        return response.intent

    async def check(self, schedule: Schedule) -> None:
        """Raises what a server would answer to this tick's requests."""
        key = tick_key(self.job.name, 0)
        await self.read(key)
        # A tick without a record would be skipped while the run lock is taken.
        for name in [f"intent:{key}", *([self.job.name] if self.is_recorded(schedule) else [])]:
            with contextlib.suppress(HeldError, LeaseLostError):
                await self.host.touch(name, **self.terms)

    async def _check_setup(self, schedule: Schedule) -> None:
        """Warns of a job that will fail when its tick is due, which may be hours away."""
        try:
            await self.check(schedule)
        except UnavailableError:
            return
        except HoldfastError as error:
            if not self.host.closing.done():
                self.job.warn(error)
        self.job.is_checked = True


class OwedTick:
    """The wait for one tick, and its run."""

    def __init__(self, call: CatchUpCall, schedule: Schedule, work: Work) -> None:
        self._call, self._host, self._job, self._schedule, self._work = call, call.host, call.job, schedule, work
        self._key = tick_key(call.job.name, schedule.at_ms)
        # Resolves when a call for a newer tick takes this one's place.
        self._superseded: Future[None] = Future()
        # This call's withdrawn attempts, by lease id. A tick can be owed for longer than a withdrawal lasts.
        self._withdrawn: dict[str, pb.IntentAttempt] = {}
        self._needs_tick_lock = True
        self._has_started = False
        self._is_behind_own_run = False
        # The run lock of the latest run, if that run was interrupted and this call may repeat it.
        self._interrupted: BaseLease | None = None
        self._cancellations = Cancellations()

    async def run(self) -> Tick[Any]:
        schedule, job = self._schedule, self._job
        while (early_ms := schedule.at_ms - schedule.now_ms()) > 0:
            await self._pause(min(early_ms / 1000, CLOCK_CHECK_INTERVAL))
        if reason := "late" if self._left <= 0 else job.take_turn(schedule.at_ms, self._superseded):
            return self._skip(reason)
        # After a loss or a cancellation, the next call of a loop must look at this tick again.
        is_reported = False
        try:
            tick = await self._run_while_owed()
            is_reported = True
            return tick
        except Exception as error:
            is_reported = not isinstance(error, LeaseLostError) and not self._is_cancelled(error)
            raise
        finally:
            self._superseded.set_result()
            if is_reported:
                job.reported_ms = max(job.reported_ms, schedule.at_ms)

    @property
    def _left(self) -> float:
        """The seconds for which the tick is still owed, unless it gets a record."""
        if self._superseded.done() or self._host.closing.done():
            return 0
        window_ms = min(self._call.within_ms, self._schedule.every_ms or math.inf)
        return max(0, min(self._schedule.at_ms + window_ms, self._schedule.next_ms) - self._schedule.now_ms()) / 1000

    def _skip(self, reason: Reason) -> Tick[Any]:
        return Tick(self._schedule.at, reason=reason)

    async def _pause(self, seconds: float) -> None:
        await self._host.wait(self._host.closing, seconds)
        if self._host.closing.done():
            raise closed_error()

    async def _wait_while_owed(self, is_ready: Callable[[], bool]) -> bool:
        while self._left > 0:
            if is_ready():
                return True
            await self._pause(min(POLL_INTERVAL, self._left))
        return False

    @property
    def _may_retry(self) -> bool:
        return self._call.catch_up.if_unknown == "retry" and self._job.overrun_ms != self._schedule.at_ms

    def _is_cancelled(self, error: Exception) -> bool:
        """Whether the work has raised this error in place of a cancellation."""
        return self._cancellations.are_pending or replaces_exit(error)

    async def _run_while_owed(self) -> Tick[Any]:
        outage: HoldfastError | None = None
        since, backoff = Stopwatch(), RETRY_INTERVAL
        first_refusal = last_refusal = -math.inf
        while True:
            await self._pause(min(RETRY_INTERVAL, self._left) if outage else 0)
            is_over, self._cancellations = self._left <= 0, Cancellations()
            try:
                if tick := await self._try(is_over):
                    return tick
            except Exception as error:
                if self._has_started:
                    if not await self._prepare_retry(error, backoff):
                        raise
                    backoff = min(2 * backoff, MAX_BACKOFF)
                elif isinstance(error, HeldError | InProgressError | LeaseLostError | UnavailableError):
                    outage = None if isinstance(error, HeldError) else error
                elif isinstance(error, HoldfastError) and error.reason == "UNAUTHENTICATED":
                    if (now := since.elapsed) - last_refusal > REFUSAL_RETRIES:
                        first_refusal = now
                    outage, last_refusal = error, now
                    if now - first_refusal >= REFUSAL_RETRIES:
                        raise
                else:
                    raise
            if is_over:
                return await self._give_up(outage, since.elapsed)

    async def _prepare_retry(self, error: Exception, backoff: float) -> bool:
        """Returns whether the run that has ended with this error is to be repeated, and backs off if so."""
        if self._interrupted and self._interrupted._state.ended_at_max_hold:
            self._job.overrun_ms = self._schedule.at_ms
        if not self._interrupted or not self._may_retry or self._left <= 0 or self._is_cancelled(error):
            return False
        warn(f"run interrupted, and to be repeated: {self._job.name}: {error}")
        self._has_started, self._interrupted, since = False, None, Stopwatch()
        await self._wait_while_owed(lambda: since.elapsed >= backoff)
        return True

    async def _give_up(self, outage: HoldfastError | None, waited: float) -> Tick[Any]:
        """A wait also runs out while a store grants nothing, so only a refusal without a wait shows an overlap."""
        if outage and outage.reason == "UNAUTHENTICATED":
            raise outage
        if outage is None:
            if self._is_behind_own_run:
                return self._skip("overlap")
            try:
                await self._host.touch(self._job.name, **self._call.terms)
                if waited < MIN_OUTAGE:
                    return self._skip("late")
            except HeldError:
                return self._skip("overlap")
            except UnavailableError as error:
                outage = error
        raise UnavailableError(f"tick missed: {outage or 'its locks were not granted in time'}") from outage

    async def _try(self, is_over: bool) -> Tick[Any] | None:
        """Returns `None` if the tick was not decided. Once the window is over, only reads the record."""
        state = (await self._call.read(self._key)).state
        if state in FINISHED or (is_over and state == pb.Intent.STATE_IN_PROGRESS):
            return self._skip("claimed")
        if is_over and state == pb.Intent.STATE_UNKNOWN:
            raise self._unknown(NO_OUTCOME)
        if is_over:
            return None
        runners, job = self._host.runners, (os.getpid(), self._job.name)

        def become_runner() -> bool:
            self._is_behind_own_run = runners.setdefault(job, self) is not self
            return not self._is_behind_own_run

        async def under_run_lock(lease: BaseLease) -> Any:
            key_lock = self._lock(f"intent:{self._key}", ttl=self._call.terms["ttl"])
            # The run lock protects the work, and the record refuses a stale attempt.
            key_lock._raises_loss = False
            return await self._host.hold(key_lock, functools.partial(self._attempt, lease))

        tick: Tick[Any] | None = None
        try:
            # Earlier work may outlast its lease. Without a lock, this wait lets another replica run the tick.
            if await self._wait_while_owed(become_runner):
                tick = await self._host.hold(self._lock(self._job.name, **self._call.terms), under_run_lock)
            return tick
        finally:
            if runners.get(job) is self:
                del runners[job]

    def _lock(self, name: str, **terms: Duration | None) -> BaseLock[Any]:
        lock = self._host.lock(name, wait=self._left, **terms)
        arguments = self._needs_tick_lock, self._superseded, self._schedule, self._host.lock, self._host.closing
        lock._acquisition_type = functools.partial(OwedAcquisition, *arguments, self._job)
        self._needs_tick_lock = False
        return lock

    async def _attempt(self, lease: BaseLease, key_lease: BaseLease) -> Tick[Any] | None:
        if self._left <= 0:
            return None
        host, state = self._host, key_lease._state
        attempt = pb.IntentAttempt(
            namespace=host.namespace, key=self._key, lease_id=key_lease.id, token=key_lease.token
        )

        def send(request: Any) -> Future[Any]:
            return host.send(request, state)

        async def begin(take_over: bool) -> Any:
            request = pb.BeginRequest(attempt=attempt, client_name=host.name, take_over=take_over)
            return (await self._call.result_of(send(request))).intent

        record, is_takeover = None, False
        try:
            state.unstarted.append(attempt)
            first = await begin(False)
            if abandoned := self._withdrawn.get(first.lease_id) or host.find_withdrawn(first.lease_id):
                await self._call.result_of(send(pb.FailRequest(attempt=abandoned)))
                first = await begin(False)
            # Once the client is closing, no run starts, so the attempt stays with `close`.
            if first.state not in FINISHED and (host.closing.done() or not state.claim_attempt()):
                raise closed_error()
            is_takeover = first.state == pb.Intent.STATE_UNKNOWN and self._may_retry
            record = await begin(True) if is_takeover else first
            self._has_started = record.state == pb.Intent.STATE_NEW and self._left > 0 and lease.remaining > 0
        finally:
            # A record that was taken over must stay: it is the only trace of a run that may have had an effect.
            if not self._has_started and not is_takeover and (record is None or record.state == pb.Intent.STATE_NEW):
                self._withdrawn[key_lease.id] = attempt
                host.withdraw(attempt, state)
        if record.state in FINISHED:
            return self._skip("claimed")
        if record.state == pb.Intent.STATE_UNKNOWN:
            raise self._unknown(NO_OUTCOME)
        if record.state == pb.Intent.STATE_IN_PROGRESS:
            raise InProgressError(f"in progress: a later attempt at {self._key} has taken over")
        # Work that outlasts its lease must not keep other replicas from the record.
        run_lock = lease._state
        run_lock.ended.add_done_callback(lambda: state.release() if run_lock.was_lost else None)
        return await self._run_and_record(lease, attempt, send) if self._has_started else None

    async def _run_and_record(
        self, lease: BaseLease, attempt: pb.IntentAttempt, send: Callable[[Any], Future[Any]]
    ) -> Tick[Any]:
        state, run = lease._state, RecordedRun()
        try:
            try:
                with run.under(state):
                    result = await self._work(lease, self._schedule.at)
                lease.check()
                if run.stopped_by:
                    raise self._unknown(STOPPED_EARLY)
            finally:
                # From here on, a loss of the run lock must not disturb the recording.
                loss = state.give_up()
            if loss:
                raise loss
        except BaseException as error:
            is_stopped = loss or run.stopped_by or state.revoke_requested or self._host.closing.done()
            is_refused = isinstance(error, LeaseLostError) and error._stale_token == state.grant.token
            if is_stopped or is_refused or not isinstance(error, Exception) or self._is_cancelled(error):
                # A lease around this call, such as a partition's, would stop every further run too.
                self._interrupted = None if run.stopped_by and run not in run.stopped_by.runs else lease
            else:
                failure = pb.IntentFailure(message=storable_message(str(error) or repr(error), MAX_MESSAGE_BYTES))
                # If this fails, the outcome stays unknown. The work's error tells the caller more.
                with contextlib.suppress(HoldfastError):
                    await self._call.result_of(send(pb.FailRequest(attempt=attempt, failure=failure)))
            raise
        try:
            response = await self._call.result_of(send(pb.CompleteRequest(attempt=attempt, result=pb.IntentResult())))
        except HoldfastError as error:
            raise self._unknown(f"has run, but could not be recorded: {error}") from error
        if not response.recorded:
            raise self._unknown("has run, but its record was taken over or deleted")
        return Tick(self._schedule.at, result)

    def _unknown(self, what: str) -> OutcomeUnknownError:
        return OutcomeUnknownError(
            f"outcome unknown: the tick of {self._job.name} at {self._schedule.at.isoformat()} {what}. "
            f"Check whether its work was done, and settle the key {self._key}"
        )


class OwedAcquisition(TickAcquisition):
    """A request for an owed tick, which is withdrawn once that tick is superseded. Runs on the client's loop."""

    def __init__(self, needs_tick_lock: bool, superseded: Future[None], *arguments: Any) -> None:
        super().__init__(*arguments)
        self._needs_tick_lock = needs_tick_lock
        self._superseded = superseded

    async def run(self, transport: Transport) -> None:
        withdraw = functools.partial(transport.loop.call_soon, self._withdraw)
        self._superseded.add_done_callback(withdraw)
        try:
            if self._needs_tick_lock:
                # This lock only keeps clients without `catch_up` from a timely tick, so its outcome does not matter.
                with contextlib.suppress(HoldfastError):
                    await self._claim()
            await super(TickAcquisition, self).run(transport)
        finally:
            self._superseded.remove_done_callback(withdraw)

    def _withdraw(self) -> None:
        if not self.state.is_granted:
            self.state.end(HeldError("lock held: a newer tick is due"))
