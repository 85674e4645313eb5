"""Lock objects: context managers, decorators, and `acquire` with `release`."""

import asyncio
import functools
import inspect
import sys
import threading
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, cast

from .._background import Background, end_daemon_at_exit
from .._django import LOCK_IN_ATOMIC, refuse_atomic_block
from .._errors import HeldError, HoldfastError
from .._runtime.cancellation import current_task
from .._runtime.clock import Duration, time_limit
from .._runtime.future import awaitable, refuse_while_finalizing
from .._transport.tracing import trace_headers
from ..v1.lock_service_pb2 import AcquireRequest
from .acquisition import Acquisition
from .blocks import Block, Statement, calling_block, tracked_exit
from .entries import Entries, Entry
from .interruption import Interruption
from .kept import Use
from .lease import AsyncLease, BaseLease, Lease, LeaseState
from .session_writes import follow_sessions


class BaseLock[L: BaseLease]:
    """Describes a lock. Each use sends a request with its own key, and gets its own lease."""

    _owner: Callable[[], object]
    _lease_type: type[L]
    # Whether a transaction of SQLAlchemy can keep the lease beyond its block.
    _can_be_kept = True

    def __init__(self, submit: Callable[[Acquisition], Background], request: AcquireRequest, wait: float) -> None:
        self._submit = submit
        self._request = request
        self._wait = wait
        self._acquisition_type: Callable[[AcquireRequest, float, dict[str, str]], Acquisition] = Acquisition
        # Whether a loss cancels the block and is raised at its end.
        self._raises_loss = True
        # Whether the lock protects nothing in a transaction of Django or SQLAlchemy that outlasts its block.
        self._inside_atomic = False
        self._entries: Entries[L] = Entries()

    @property
    def lease(self) -> L:
        """The latest lease that the current thread or task has through this object."""
        return self._entries.find_latest(self._owner())

    def _acquisition(self, wait: Duration | None = None) -> Acquisition:
        refuse_while_finalizing()
        limit = self._wait if wait is None else time_limit("wait", wait)
        return self._acquisition_type(self._request, limit, trace_headers())

    def _start(self, blocked_for: Callable[[], float]) -> LeaseState:
        """Sends a request without waiting for its answer."""
        acquisition = self._acquisition()
        acquisition.state.blocked_for = blocked_for
        self._submit(acquisition)
        return acquisition.state

    def _begin_use(self) -> Use | None:
        """Follows the caller's SQLAlchemy sessions. The method that the application calls must call this directly."""
        if not (self._can_be_kept and follow_sessions()):
            return None
        return Use(sys._getframe(2), self._submit, self._request, inside_atomic=self._inside_atomic)

    def _prepare(
        self, wait: Duration | None, block: Block | None, caller: object, use: Use | None
    ) -> tuple[Acquisition, Entry[L]]:
        acquisition, runner = self._acquisition(wait), self._owner()
        entry = Entry(self._lease_type(acquisition.state), block, caller=caller or runner, runner=runner, use=use)
        acquisition.state.owner, acquisition.state.has_work = entry.caller, block is not None
        return acquisition, entry

    def _send(self, acquisition: Acquisition, entry: Entry[L]) -> None:
        """Sends the request, unless a transaction of the caller has kept a lease that serves it."""
        if entry.use and (kept := entry.use.find_kept()):
            entry.lease, background = cast(L, kept.lease), kept.background
            kept.state.owner, kept.state.has_work = entry.caller, kept.state.has_work or acquisition.state.has_work
        else:
            background = self._submit(acquisition)
            if entry.use:
                entry.use.attach(entry.lease, background)
        if entry.block and (exit_method := entry.block.track(self, entry)):
            # If a signal handler's exception prevents the call of `__exit__`, dropping it still releases the lock.
            abandon = functools.partial(self._entries.abandon, entry)
            entry.disarm = background.when_dropped(exit_method, abandon, entry.block.drop_delay)

    def _add(self, entry: Entry[L]) -> None:
        """Records a request that has been answered, or raises unless it was granted."""
        # While the process exits, this ends a daemon thread quietly instead of raising the loss in it.
        end_daemon_at_exit()
        entry.lease.check()
        self._entries.add(entry)

    def _fail(self, entry: Entry[L], error: BaseException) -> None:
        if entry.use:
            entry.use.on_failed(error)
        self._entries.abandon(entry)

    def __repr__(self) -> str:
        request = self._request
        return f"<{type(self).__name__} {', '.join(request.names or request.shared_names or [request.permit.name])}>"


class Lock(BaseLock[Lease]):
    """A lock of a `Client`. Leaving its block raises `LeaseLostError` if the lease was lost meanwhile."""

    _owner = staticmethod(threading.current_thread)
    _lease_type = Lease

    def acquire(self, *, wait: Duration | None = None) -> Lease:
        """Waits for the lock, or raises `HeldError`. The lease is extended until it is released."""
        return self._acquire(wait, None, self._begin_use())

    def try_acquire(self) -> Lease | None:
        """Takes the lock without waiting, or returns `None` if it is held. An outage raises `UnavailableError`."""
        try:
            return self._acquire(0, None, self._begin_use())
        except HeldError:
            return None

    def release(self) -> None:
        """Releases what this thread acquired last. Raises `LeaseLostError` if the lease was lost before."""
        self._entries.find_acquired(self._owner()).release()

    def __enter__(self) -> Lease:
        return self._acquire(None, calling_block(), self._begin_use())

    @tracked_exit
    def __exit__(
        self,
        _type: object,
        error: BaseException | None,
        _traceback: object,
        *,
        statement: Statement[Entry[Lease]] | None = None,
    ) -> None:
        entry = self._entries.leave(statement, calling_block(), self._owner)
        entry.give_up()
        loss = entry.lease._release()
        _report(loss if self._raises_loss else None, error)

    def __call__[**P, T](self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorates a function, so that each call holds the lock."""
        deferring: tuple[Any, ...] = (
            inspect.iscoroutinefunction,
            inspect.isgeneratorfunction,
            inspect.isasyncgenfunction,
        )
        if any(test(function) for test in deferring):
            raise TypeError(
                "invalid function: use AsyncClient for an async function; "
                "for a generator, put `with` around the code that consumes it"
            )

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return refuse_deferred(function(*args, **kwargs))

        return locked

    def _acquire(self, wait: Duration | None, block: Block | None, use: Use | None) -> Lease:
        acquisition, entry = self._prepare(wait, block, None, use)
        try:
            if self._request.names and not self._inside_atomic:
                refuse_atomic_block(LOCK_IN_ATOMIC)
            self._send(acquisition, entry)
            entry.lease._state.answered.result()
            self._add(entry)
            return entry.lease
        except BaseException as error:
            self._fail(entry, error)
            raise


class AsyncLock(BaseLock[AsyncLease]):
    """A lock of an `AsyncClient`. A loss cancels its block and raises `LeaseLostError`, like `asyncio.timeout`.

    The methods note the calling task before they return a coroutine, which `wait_for` or `shield` may run in another.
    """

    _owner = staticmethod(asyncio.current_task)
    _lease_type = AsyncLease

    @inspect.markcoroutinefunction
    def acquire(self, *, wait: Duration | None = None) -> Coroutine[Any, Any, AsyncLease]:
        """Waits for the lock, or raises `HeldError`. A loss cancels nothing, so check the lease."""
        return self._acquire(wait, None, current_task(), self._begin_use())

    @inspect.markcoroutinefunction
    def try_acquire(self) -> Coroutine[Any, Any, AsyncLease | None]:
        """Takes the lock without waiting, or returns `None` if it is held. An outage raises `UnavailableError`."""
        return self._try_acquire(current_task(), self._begin_use())

    @inspect.markcoroutinefunction
    def release(self) -> Coroutine[Any, Any, None]:
        """Releases what this task acquired last. Raises `LeaseLostError` if the lease was lost before."""
        return self._release(current_task())

    async def __aenter__(self) -> AsyncLease:
        return await self._acquire(None, calling_block(), None, self._begin_use())

    @tracked_exit
    @inspect.markcoroutinefunction
    def __aexit__(
        self,
        _type: object,
        error: BaseException | None,
        _traceback: object,
        *,
        statement: Statement[Entry[AsyncLease]] | None = None,
    ) -> Coroutine[Any, Any, None]:
        # The block counts as ended once this returns, so the entry is removed before the coroutine runs.
        entry = self._entries.leave(statement, calling_block(), self._owner)
        # A cancellation that only the loss caused becomes `LeaseLostError`. One from elsewhere must propagate.
        if entry.interruption and entry.interruption.stop() and isinstance(error, asyncio.CancelledError):
            error = None
        entry.give_up()
        return self._exit(entry.lease, error)

    def __call__[**P, T](self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorates an async function, so that each call holds the lock."""
        if not inspect.iscoroutinefunction(function):
            raise TypeError("invalid function: decorate an async function, or use Client")

        @functools.wraps(function)
        async def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                result: T = await function(*args, **kwargs)
                return refuse_deferred(result)

        return locked

    async def _acquire(self, wait: Duration | None, block: Block | None, caller: object, use: Use | None) -> AsyncLease:
        acquisition, entry = self._prepare(wait, block, caller, use)
        try:
            self._send(acquisition, entry)
            await awaitable(entry.lease._state.answered)
            self._add(entry)
            if block and self._raises_loss:
                entry.interruption = Interruption(entry.lease._state, block.frame)
            return entry.lease
        except BaseException as error:
            self._fail(entry, error)
            if isinstance(error, HoldfastError):
                # A closed client refuses at once, so a loop that catches errors would starve all other tasks.
                await asyncio.sleep(0)
            raise

    async def _try_acquire(self, caller: object, use: Use | None) -> AsyncLease | None:
        try:
            return await self._acquire(0, None, caller, use)
        except HeldError:
            return None

    async def _release(self, caller: object) -> None:
        await self._entries.find_acquired(self._owner(), caller).release()

    async def _exit(self, lease: AsyncLease, error: BaseException | None) -> None:
        loss = await lease._release()
        _report(loss if self._raises_loss else None, error)


def refuse_deferred[T](result: T) -> T:
    """Refuses a result whose work has not run yet, and so would run without the lease or never."""
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError(f"unfinished work: the function returned a {type(result).__name__}; await or consume it first")
    return result


def _report(loss: HoldfastError | None, error: BaseException | None) -> None:
    """Raises a loss, unless that would hide the block's own exception."""
    if loss is None:
        return
    end_daemon_at_exit()
    # Closing a generator is how its consumer leaves the block normally.
    if error is None or isinstance(error, GeneratorExit):
        raise loss
    if error is not loss:
        error.add_note(str(loss))
