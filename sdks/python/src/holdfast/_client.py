"""The blocking client and the asyncio client."""

import asyncio
import contextlib
import functools
import inspect
import math
import os
import socket
import sys
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from types import FunctionType
from typing import Any, Generic, Literal, Self, TypeVar, cast, overload

from . import _environment
from ._acquisition import Acquisition
from ._background import Background, closed_error
from ._catch_up import CatchUp, CatchUpCall, JobHost
from ._clock import Duration, Stopwatch, milliseconds, monotonic, time_limit
from ._encoding import lease_name
from ._endpoint import Tls
from ._errors import HeldError, HoldfastError, InProgressError, NothingDoneError
from ._future import Future, await_done, awaitable, may_block, refuse_while_finalizing, yielding
from ._lease import RELEASE_WAIT, AsyncLease, Lease, LeaseState
from ._lock import AsyncLock, BaseLock, Lock, refuse_deferred
from ._loop import wait as wait_for
from ._once import Answer, Attempt, Done, Host, NotDone, OnceCall
from ._partition_work import outlast, run_in_tasks, run_in_threads
from ._partitions import PartitionWorker, partitions_of
from ._rejoining import Rejoining, is_from_cancelled_group, pauses
from ._schedule import Job, Schedule, Skipped, Tick, TickAcquisition
from ._scheduler import ErrorHandler, Scheduler, _is_main_thread, reporting_failure
from ._servers import DEFAULT_SERVER, Servers, addresses_of
from ._stopping import StoppableAcquisition, cancelled_by
from ._tick_times import TickTimes
from ._transport import Transport
from ._watch import AsyncWatch, Feed, Watch
from ._watch_state import NameHolder, NameState
from .v1 import lock_service_pb2 as pb
from .v1.idempotency_service_pb2 import CompleteRequest, FailRequest, IntentAttempt

T = TypeVar("T")
B = TypeVar("B", bound=BaseLock[Any])

DEFAULT_WAIT = 30.0
DEFAULT_TOLERANCE = 20.0
# How long the calls of `once` are retried, which covers a restart or a failover.
RECORD_RETRIES = 20.0
# The outcome of finished work is retried for longer, while the key's lease is valid.
OUTCOME_RETRIES = 300.0
RESYNC_TIMEOUT = 30.0
MAX_JOBS = 10_000


@dataclass(frozen=True)
class Holder:
    """One holder of a name. `slot` is `None` unless it holds a semaphore permit. `remaining` is in seconds."""

    client_name: str
    value: str
    lease_id: str
    token: int
    shared: bool
    slot: int | None
    remaining: float


class BaseClient(Generic[B]):
    _lock_type: type[B]
    # The hooks of `JobHost`.
    _wait_for: Callable[..., Awaitable[object]]
    _hold: Callable[..., Awaitable[Any]]

    def __init__(
        self,
        servers: str | Sequence[str] = DEFAULT_SERVER,
        *,
        name: str | None = None,
        namespace: str = "default",
        tls: Tls | bool | None = None,
        token: str | Callable[[], str] | None = None,
        prefer_first: bool = False,
    ) -> None:
        """Creates a client for one address, or for several servers that share a store. Connects on first use.

        With `prefer_first`, it returns to the first working address after a failover.
        """
        self._name = name
        self._namespace = namespace
        self._servers = Servers(servers, tls, token, prefer_first)
        self._backgrounds: dict[int, Background] = {}
        # The terms of scheduled runs that a server has accepted.
        self._checked_terms: set[tuple[int, int]] = set()
        self._jobs: dict[tuple[int, str], Job] = {}
        self._job_runners: dict[tuple[int, str], object] = {}
        self._tick_times: dict[tuple[object, ...], TickTimes] = {}
        self._is_closed = False
        # The grace period of the latest `close`. Closing again with it waits for that close, and does not shorten it.
        self._grace = 0.0

    @classmethod
    def from_env(
        cls,
        servers: str | Sequence[str] | None = None,
        *,
        name: str | None = None,
        namespace: str | None = None,
        tls: Tls | bool | None = None,
        token: str | Callable[[], str] | None = None,
        prefer_first: bool = False,
    ) -> Self:
        """Creates a client from `HOLDFAST_SERVER` and the other variables of the `holdfast` command.

        `HOLDFAST_HTTP_SERVER` goes before `HOLDFAST_SERVER`, and an argument before its variables.
        """
        if tls is None or isinstance(tls, bool):
            tls = _environment.read_tls(tls)
        addresses = _environment.read_servers(uses_tls=bool(tls)) if servers is None else addresses_of(servers)
        return cls(
            addresses,
            name=name,
            namespace=_environment.read_namespace() if namespace is None else namespace,
            tls=tls,
            token=_environment.read_token(addresses, tls) if token is None else token,
            prefer_first=prefer_first,
        )

    def lock(
        self,
        names: str | Sequence[str],
        *,
        shared: bool = False,
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
        value: str = "",
        max_hold: Duration | None = None,
        hold_least: Duration | None = None,
    ) -> B:
        """Describes a lock on one name, or on all of several. `shared` takes a read lock. Times are in seconds.

        Use the result in `with`, as a decorator, or through `acquire`. Each raises `HeldError` if the lock is still
        taken after `wait`.
        """
        listed = [names] if isinstance(names, str) else list(names)
        if not listed or not all(isinstance(name, str) for name in listed):
            raise ValueError("invalid names: give a string or a non-empty list of strings")
        return self._request({"shared_names" if shared else "names": listed}, ttl, wait, value, max_hold, hold_least)

    def semaphore(
        self,
        name: str,
        limit: int,
        *,
        permits: int = 1,
        resizable: bool = False,
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
        value: str = "",
        max_hold: Duration | None = None,
        hold_least: Duration | None = None,
    ) -> B:
        """Describes `permits` of `limit` permits, at most 15, taken together. The other options are those of `lock`."""
        if not (0 <= limit < 2**32 and 0 <= permits < 2**32):
            raise ValueError("invalid semaphore: limit and permits must be at least 1, and within the server's limits")
        # A weight goes without `of`, so that a server before 0.4.0 refuses it instead of granting one permit.
        size = {"of": limit} if permits == 1 else {"weight": permits, "capacity": limit}
        permit = {"name": name, **size, "resizable": resizable}
        return self._request({"permit": permit}, ttl, wait, value, max_hold, hold_least)

    @property
    def name(self) -> str:
        """The name that other clients and operators see. Defaults to the host name and the process id."""
        return self._name or f"{socket.gethostname()}:{os.getpid()}"

    def _request(
        self,
        target: dict[str, Any],
        ttl: Duration | None,
        wait: Duration,
        value: str,
        max_hold: Duration | None,
        hold_least: Duration | None,
    ) -> B:
        refuse_while_finalizing()
        request = pb.AcquireRequest(
            **target,
            namespace=self._namespace,
            value=value,
            ttl_ms=milliseconds("ttl", ttl),
            max_hold_ms=milliseconds("max_hold", max_hold),
            hold_least_ms=milliseconds("hold_least", hold_least),
        )
        return self._lock_type(self._submit, request, time_limit("wait", wait))

    def _submit(self, acquisition: Acquisition) -> Background:
        # A lock object can be created before a fork, and the default name has the process id.
        acquisition.request.client_name = self.name
        background = self._background()
        background.acquire(acquisition, self)
        return background

    def _background(self) -> Background:
        """Starts with the first call in each process. A forked child shares no thread or socket with its parent."""
        pid = os.getpid()
        if pid not in self._backgrounds:
            if self._is_closed:
                raise closed_error()
            background = Background(self._servers)
            try:
                # Calls would wait forever for a background that is registered, but whose start was interrupted.
                background.start(self)
                self._backgrounds.setdefault(pid, background)
            finally:
                if self._backgrounds.get(pid) is not background or self._is_closed:
                    background.close(0)
            for ancestor in self._backgrounds.keys() - {pid}:
                self._backgrounds.pop(ancestor, None)
        return self._backgrounds[pid]

    def _close(self, grace: Duration) -> Future[None] | None:
        limit = time_limit("grace", grace)
        self._grace, self._is_closed = limit, True
        if background := self._backgrounds.get(os.getpid()):
            background.close(limit)
        return background.closed if background else None

    def _call(self, request: Any, lease: LeaseState | None = None, retry_for: float = RECORD_RETRIES) -> Future[Any]:
        """Starts a call, and retries it through outages for `retry_for` seconds.

        The calls under a key's lease and its release go one after another, even if nobody awaits them any more.
        """
        since, background, after = Stopwatch(), self._background(), lease and lease.last_call
        is_outcome = isinstance(request, CompleteRequest | FailRequest)

        def persist() -> bool:
            if lease and is_outcome:
                limit = OUTCOME_RETRIES if lease.remaining() > 0 else retry_for
                return since.elapsed < limit and not background._is_closed
            return since.elapsed < retry_for

        async def call(transport: Transport) -> Any:
            if after:
                await wait_for(after)
            return await transport.call(lambda: request, persist=persist, token_wait=retry_for if is_outcome else 0)

        outcome = background.submit(call).outcome
        if lease:
            lease.last_call = outcome
        return outcome

    def _withdraw(self, attempt: IntentAttempt, lease: LeaseState) -> None:
        """Deletes the record of an attempt before its lease is released, and repeats that in the background.

        The attempt must not have called its work or sent a takeover, and must never be used again.
        """
        request = FailRequest(attempt=attempt)
        with contextlib.suppress(HoldfastError):
            # A `Begin` outlasts the cancellation of its caller.
            if begin := lease.last_call:
                begin.add_done_callback(functools.partial(self._background().withdraw, request))
            self._call(request, lease)

    def _get_holders(self, name: str) -> Future[pb.GetHoldersResponse]:
        refuse_while_finalizing()
        return self._call(pb.GetHoldersRequest(namespace=self._namespace, name=name), retry_for=0)

    def _feed(self, name: str | None, prefix: str | None, resync_timeout: Duration, *, lock_only: bool) -> Feed:
        if (name is None) == (prefix is None):
            raise ValueError("invalid watch: give either a name or a prefix")
        refuse_while_finalizing()
        what: dict[str, Any] = {"name": name} if prefix is None else {"name_prefix": prefix}
        request = pb.WatchRequest(**what, namespace=self._namespace, progress=True, lock_only=lock_only)
        return Feed(self._background(), request, time_limit("resync_timeout", resync_timeout))

    def _run_lock(self, name: str, schedule: Schedule, ttl: Duration | None, max_hold: Duration | None) -> B:
        """Describes a job's run lock, whose request raises `Skipped` unless this call is to run the tick."""
        lock = self.lock(name, wait=0, ttl=ttl, max_hold=max_hold)
        closing = self._background().closing
        lock._acquisition_type = functools.partial(TickAcquisition, schedule, self.lock, closing, self._job(name))
        return lock

    def _job(self, name: str) -> Job:
        if len(self._jobs) >= MAX_JOBS:
            self._jobs.clear()
        # A forked child has none of its parent's waiters.
        return self._jobs.setdefault((os.getpid(), name), Job(name, self._checked_terms))

    def _times_of(self, cron: str | None, time_zone: str | None, every_ms: int) -> TickTimes:
        if len(self._tick_times) >= MAX_JOBS:
            self._tick_times.clear()
        times = cron, time_zone, every_ms
        return self._tick_times.setdefault((os.getpid(), *times), TickTimes(*times))

    def _job_host(self) -> JobHost:
        closing, hooks = self._background().closing, (self._withdraw, self._wait_for, self._hold)
        return JobHost(self._namespace, self.name, closing, self.lock, self._call, *hooks, self._job_runners)

    def _scheduler(self, name: str, work: object, *options: Any) -> Scheduler:
        _check_tick_work(work)
        if self._is_closed:
            raise closed_error()
        return Scheduler(self._job_host(), self._job(name), self._times_of, *options)

    def _partition_worker(
        self,
        group: str,
        partitions: int | Sequence[str],
        ttl: Duration | None,
        on_error: Callable[[Exception, str], object] | None,
    ) -> PartitionWorker:
        if not isinstance(group, str) or not group:
            raise ValueError("invalid group: give a non-empty string")
        return PartitionWorker(
            group,
            partitions_of(partitions),
            functools.partial(self.lock, ttl=ttl),
            lambda prefix: self._feed(None, prefix, math.inf, lock_only=False),
            self._background().closing,
            on_error,
        )

    @contextlib.contextmanager
    def _lookup(self, once: OnceCall, lock: B) -> Iterator[Future[Any]]:
        """Reads a key's record through an outage, and leaves the rest of the wait to the key's lock."""
        since, retry_for = Stopwatch(), max(lock._wait, RECORD_RETRIES)

        async def call(transport: Transport) -> Any:
            return await transport.call(lambda: once.get_request, persist=lambda: since.elapsed < retry_for)

        try:
            yield self._background().submit(call).outcome
        finally:
            # A caller that was cancelled must not leave its retries behind.
            retry_for = 0
        lock._wait = max(0, lock._wait - round(since.elapsed, 1))

    @contextlib.contextmanager
    def _key_lock(self, key: str, ttl: Duration | None, wait: Duration) -> Iterator[B]:
        """Prepares the lock of an idempotency key."""
        name = lease_name(key)
        # The server needs the key behind a hashed name to check permissions.
        lock = self.lock(name, ttl=ttl, wait=wait, value="" if name.endswith(key) else key)
        # The key's record at the server decides the outcome, so a lost lease raises nothing.
        lock._raises_loss = False
        try:
            yield lock
        except NothingDoneError as error:
            # An enclosing `once` must not take this as proof that its own work had no effect.
            error._left_once_at = monotonic()
            raise


class Client(BaseClient[Lock]):
    """A blocking client. Create one per process and share it between threads."""

    _lock_type = Lock

    @overload
    def campaign(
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
    def campaign(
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

    def campaign(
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
        lock = self.lock(name, ttl=ttl, wait=math.inf, value=value, max_hold=max_hold)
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
                replaced = None if error.__suppress_context__ else error.__context__
                if isinstance(replaced, KeyboardInterrupt | SystemExit) and _is_main_thread():
                    raise
                for pause in pauses(rejoining.delay_after(lease, error), closing := self._background().closing, stop):
                    closing.block(pause)
        return None

    def run_scheduled(
        self,
        name: str,
        work: Callable[[Lease, datetime], T],
        *,
        at: datetime | None = None,
        every: Duration | None = None,
        tolerance: Duration = DEFAULT_TOLERANCE,
        ttl: Duration | None = None,
        max_hold: Duration | None = None,
        catch_up: CatchUp | None = None,
    ) -> Tick[T]:
        """Runs one tick of a job on at most one replica: the tick `at`, or the next multiple of `every` since 1970.

        The replicas' clocks may differ by `tolerance`. A tick is skipped while an earlier run is still going,
        unless the job has `catch_up`.
        """
        _check_blocking(work)
        _check_tick_work(work)
        return self._run_tick(name, work, Schedule(at, every, tolerance), {"ttl": ttl, "max_hold": max_hold}, catch_up)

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
        catch_up: CatchUp | None = None,
        on_error: ErrorHandler | None = None,
    ) -> None:
        """Runs each tick of a job on at most one replica, until the client closes.

        Give `cron` with an IANA `time_zone`, or `every`. Errors go to `on_error(error, at)` or to the log.
        Only invalid options also end the call. The other options are those of `run_scheduled`.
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

    def _run_tick(
        self,
        name: str,
        work: Callable[[Lease, datetime], T],
        schedule: Schedule,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | None,
    ) -> Tick[T]:
        async def run(lease: Lease, at: datetime) -> T:
            return refuse_deferred(work(lease, at))

        if catch_up is not None:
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
        return _holders_of(self._get_holders(name).result())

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
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
    ) -> Answer:
        """Runs `work` once per idempotency key, and gives every retry the same result."""

        # `OnceCall` is async code that both clients share. Here its hooks block, so `_finish` needs no event loop.
        async def result_of(future: Future[Any]) -> Any:
            return future.result()

        async def invoke(function: Callable[[Any], Any], attempt: Any) -> Any:
            return refuse_deferred(function(attempt))

        _check_blocking(work)
        host = Host(self._namespace, self.name, self._call, self._withdraw, result_of, invoke)
        once = OnceCall(host, key, work, fingerprint, if_unknown)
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
        """Refuses new work, gives running work `grace` seconds to release its leases, and then ends the rest."""
        if closed := self._close(grace):
            # The limit matters in a finalizer, which may have interrupted a thread that the releases need.
            closed.block(time_limit("grace", grace) + 2 * RELEASE_WAIT)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close(self._grace)


class AsyncClient(BaseClient[AsyncLock]):
    """A client for asyncio. Create one per process and share it between tasks."""

    _lock_type = AsyncLock

    @overload
    async def campaign(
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
    async def campaign(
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
    async def campaign(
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
        lock = self.lock(name, ttl=ttl, wait=math.inf, value=value, max_hold=max_hold)
        if stop:
            lock._acquisition_type = functools.partial(StoppableAcquisition, stop)
        task = asyncio.current_task()
        assert task is not None
        earlier_cancels, rejoining = task.cancelling(), Rejoining(on_error)
        while not (stop and stop.is_set()):
            lease = None
            try:
                async with lock as lease, cancelled_by(stop):
                    rejoining.begin_term()
                    return await lead(lease)
            except Exception as error:
                # The cleanup of `lead` may have raised this error in place of a cancellation. Before 3.13 the count is
                # no proof: a failed `TaskGroup` can leave its own cancellation counted, which breaks later timeouts.
                is_counted = task.cancelling() > earlier_cancels
                if is_counted and (sys.version_info >= (3, 13) or is_from_cancelled_group(error)):
                    raise
                is_cancelled = is_counted and not isinstance(error, ExceptionGroup)
                delay = rejoining.delay_after(lease, error, is_cancelled=is_cancelled)
                while task.cancelling() > earlier_cancels:
                    task.uncancel()
                for pause in pauses(delay, closing := self._background().closing, stop):
                    await await_done(closing, pause)
        return None

    @yielding
    async def run_scheduled(
        self,
        name: str,
        work: Callable[[AsyncLease, datetime], Awaitable[T]],
        *,
        at: datetime | None = None,
        every: Duration | None = None,
        tolerance: Duration = DEFAULT_TOLERANCE,
        ttl: Duration | None = None,
        max_hold: Duration | None = None,
        catch_up: CatchUp | None = None,
    ) -> Tick[T]:
        """Runs one tick of a job on at most one replica: the tick `at`, or the next multiple of `every` since 1970.

        The replicas' clocks may differ by `tolerance`. A tick is skipped while an earlier run is still going,
        unless the job has `catch_up`.
        """
        _check_tick_work(work)
        terms = {"ttl": ttl, "max_hold": max_hold}
        return await self._run_tick(name, work, Schedule(at, every, tolerance), terms, catch_up)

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
        catch_up: CatchUp | None = None,
        on_error: ErrorHandler | None = None,
    ) -> None:
        """Runs each tick of a job on at most one replica, until the client closes or the task is cancelled.

        Give `cron` with an IANA `time_zone`, or `every`. Errors go to `on_error(error, at)` or to the log.
        Only invalid options also end the call. The other options are those of `run_scheduled`.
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

    async def _run_tick(
        self,
        name: str,
        work: Callable[[AsyncLease, datetime], Awaitable[T]],
        schedule: Schedule,
        terms: dict[str, Duration | None],
        catch_up: CatchUp | None,
    ) -> Tick[T]:
        if catch_up is not None:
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
        return _holders_of(await _result_of(self._get_holders(name)))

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
        ttl: Duration | None = None,
        wait: Duration = DEFAULT_WAIT,
    ) -> Answer:
        """Runs `work` once per idempotency key, and gives every retry the same result. A loss does not cancel it."""

        async def invoke(function: Callable[[Any], Any], attempt: Any) -> Any:
            result = function(attempt)
            while inspect.isawaitable(result):
                result = await result
            return refuse_deferred(result)

        host = Host(self._namespace, self.name, self._call, self._withdraw, _result_of, invoke)
        once = OnceCall(host, key, work, fingerprint, if_unknown)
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
        """Refuses new work, gives running work `grace` seconds to release its leases, and then ends the rest."""
        if (closed := self._close(grace)) and may_block():
            await awaitable(closed)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close(self._grace)


def _check_blocking(work: object) -> None:
    if inspect.iscoroutinefunction(work):
        raise TypeError("invalid work: an async function needs AsyncClient")


def _check_tick_work(work: object) -> None:
    """Found after the claim, these mistakes would cost every replica the tick."""
    if not callable(work) or inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise TypeError("invalid work: give a function that is no generator")
    if isinstance(work, FunctionType):
        try:
            inspect.signature(work, follow_wrapped=False).bind(None, None)
        except TypeError:
            raise TypeError("invalid work: the function must take two arguments, the lease and the time") from None


async def _result_of(future: Future[T]) -> T:
    await awaitable(future)
    return future.result()


def _holders_of(response: pb.GetHoldersResponse) -> list[Holder]:
    return [
        Holder(
            client_name=holder.client_name,
            value=holder.value,
            lease_id=holder.lease_id,
            token=holder.token,
            shared=holder.shared,
            slot=holder.slot if holder.HasField("slot") else None,
            remaining=holder.remaining_ms / 1000,
        )
        for holder in response.holders
    ]


def _finish(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("the coroutine suspended")
