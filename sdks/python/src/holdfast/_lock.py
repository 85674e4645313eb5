"""Lock objects: context managers, decorators, and `acquire` with `release`."""

import asyncio
import functools
import inspect
import sys
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from types import FrameType
from typing import Any, Generic, ParamSpec, TypeVar

from ._acquisition import Acquisition
from ._background import Background, end_daemon_at_exit
from ._blocks import current_block, drop_delay, tracked_exit
from ._clock import Duration, time_limit
from ._errors import HeldError, HoldfastError
from ._future import awaitable, refuse_while_finalizing
from ._interruption import Interruption
from ._lease import AsyncLease, BaseLease, Lease, LeaseState
from ._tracing import trace_headers
from .v1.lock_service_pb2 import AcquireRequest

T = TypeVar("T")
P = ParamSpec("P")
L = TypeVar("L", bound=BaseLease)
F = TypeVar("F", bound=Callable[..., Any])

# How many lost leases from `acquire` a lock object remembers, so that `release` can report them.
MAX_LOST_ENTRIES = 100


@dataclass(eq=False)
class Entry(Generic[L]):
    """One use of a lock object. `frame` has the `with` statement, and is `None` for `acquire`."""

    lease: L
    frame: FrameType | None
    # The thread or task that made the call, and the task that awaited it, such as one of `asyncio.wait_for`.
    owners: tuple[object, object]
    interruption: Interruption | None = None


class BaseLock(Generic[L]):
    """Describes a lock. Each use sends a request with its own key, and gets its own lease."""

    _owner: Callable[[], object]
    _lease_type: type[L]

    def __init__(self, submit: Callable[[Acquisition], Background], request: AcquireRequest, wait: float) -> None:
        self._submit = submit
        self._request = request
        self._wait = wait
        self._acquisition_type: Callable[[AcquireRequest, float, dict[str, str]], Acquisition] = Acquisition
        # Whether a loss cancels the block and is raised at its end.
        self._raises_loss = True
        self._entries: dict[Entry[L], None] = {}
        self._lost: deque[Entry[L]] = deque()

    @property
    def lease(self) -> L:
        """The latest lease that the current thread or task has through this object."""
        if entries := self._entries_of(self._owner()):
            return entries[0].lease
        raise RuntimeError("lock not held: this thread or task has no lease from this lock object")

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

    def _prepare(self, wait: Duration | None, frame: FrameType | None, caller: object) -> tuple[Acquisition, Entry[L]]:
        acquisition, runner = self._acquisition(wait), self._owner()
        acquisition.state.owner = caller or runner
        return acquisition, Entry(self._lease_type(acquisition.state), frame, (caller or runner, runner))

    def _send(self, acquisition: Acquisition, entry: Entry[L]) -> None:
        background = self._submit(acquisition)
        if entry.frame and (exit_method := current_block(self, entry.frame)):
            # `exit_method` is this `with` statement's own `__exit__`, and lives as long as the block. If an exception
            # from a signal handler prevents its call, dropping it still releases the lock.
            exit_method.keywords["entry"] = entry
            background.when_dropped(exit_method, functools.partial(self._forget, entry), drop_delay(entry.frame))

    def _add(self, entry: Entry[L]) -> None:
        """Records a request that has been answered, or raises unless it was granted."""
        # While the process exits, this ends a daemon thread quietly instead of raising the loss in it.
        end_daemon_at_exit()
        entry.lease.check()
        self._entries[entry] = None
        if entry.frame is None:
            entry.lease._state.given_up.add_done_callback(functools.partial(self._entries.pop, entry, None))
            entry.lease._state.released.add_done_callback(functools.partial(self._note_end, entry))

    def _forget(self, entry: Entry[L]) -> None:
        """Ends a use that an exception has interrupted."""
        self._entries.pop(entry, None)
        entry.lease._state.give_up()

    def _note_end(self, entry: Entry[L]) -> None:
        """Remembers a lease that ended without a call of `release`, and forgets the oldest beyond the limit."""
        if entry in self._entries:
            self._lost.append(entry)
            if len(self._lost) > MAX_LOST_ENTRIES:
                self._entries.pop(self._lost.popleft(), None)

    def _entries_of(self, owner: object) -> list[Entry[L]]:
        return [entry for entry in reversed(self._entries.copy()) if owner in entry.owners]

    def _acquired(self, *owners: object) -> L:
        """Returns the latest lease from `acquire`, not from a block, of the first owner that has one."""
        for owner in owners:
            for entry in self._entries_of(owner):
                if entry.frame is None:
                    return entry.lease
        raise RuntimeError("lock not held: release it in the thread or task that acquired it, or use lease.release()")

    def _leave(self, entry: Entry[L] | None, frame: FrameType) -> Entry[L]:
        """Removes the entry of a block that ends. A `with` statement passes its own, and an `ExitStack` none."""
        if entry is None:
            blocks = [block for block in reversed(self._entries.copy()) if block.frame is not None]
            # A generator may have moved to another thread or task meanwhile.
            found = [block for block in blocks if block.frame is frame]
            found = found or [block for block in blocks if self._owner() in block.owners]
            if not found and len(blocks) != 1:
                raise RuntimeError("lock not held: leave the block in the thread or task that entered it")
            entry = (found or blocks)[0]
        self._entries.pop(entry, None)
        entry.frame = None
        return entry

    def __repr__(self) -> str:
        request = self._request
        return f"<{type(self).__name__} {', '.join(request.names or request.shared_names or [request.permit.name])}>"


class Lock(BaseLock[Lease]):
    """A lock of a `Client`. Leaving its block raises `LeaseLostError` if the lease was lost meanwhile."""

    _owner = staticmethod(threading.current_thread)
    _lease_type = Lease

    def acquire(self, *, wait: Duration | None = None) -> Lease:
        """Waits for the lock, or raises `HeldError`. The lease is extended until it is released."""
        return self._acquire(wait, None)

    def try_acquire(self) -> Lease | None:
        """Takes the lock without waiting, or returns `None` if it is held. An outage raises `UnavailableError`."""
        try:
            return self._acquire(0, None)
        except HeldError:
            return None

    def release(self) -> None:
        """Releases what this thread acquired last. Raises `LeaseLostError` if the lease was lost before."""
        self._acquired(self._owner()).release()

    def __enter__(self) -> Lease:
        return self._acquire(None, sys._getframe(1))

    @tracked_exit
    def __exit__(
        self, _type: object, error: BaseException | None, _traceback: object, *, entry: Entry[Lease] | None = None
    ) -> None:
        loss = self._leave(entry, sys._getframe(1)).lease._release()
        _report(loss if self._raises_loss else None, error)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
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

    def _acquire(self, wait: Duration | None, frame: FrameType | None) -> Lease:
        acquisition, entry = self._prepare(wait, frame, None)
        try:
            self._send(acquisition, entry)
            acquisition.state.answered.result()
            self._add(entry)
            return entry.lease
        except BaseException:
            self._forget(entry)
            raise


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def _as_async(method: F) -> F:
    """Marks a method that returns a coroutine, so that `inspect` and mocks take it for an async function."""
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(method)
    else:
        # Python 3.11 has no public way.
        vars(method)["_is_coroutine"] = vars(asyncio.coroutines).get("_is_coroutine")
        return method


class AsyncLock(BaseLock[AsyncLease]):
    """A lock of an `AsyncClient`. A loss cancels its block and raises `LeaseLostError`, like `asyncio.timeout`.

    The methods note the calling task before they return a coroutine, which `wait_for` or `shield` may run in another.
    """

    _owner = staticmethod(asyncio.current_task)
    _lease_type = AsyncLease

    @_as_async
    def acquire(self, *, wait: Duration | None = None) -> Coroutine[Any, Any, AsyncLease]:
        """Waits for the lock, or raises `HeldError`. A loss cancels nothing, so check the lease."""
        return self._acquire(wait, None, _current_task())

    @_as_async
    def try_acquire(self) -> Coroutine[Any, Any, AsyncLease | None]:
        """Takes the lock without waiting, or returns `None` if it is held. An outage raises `UnavailableError`."""
        return self._try_acquire(_current_task())

    @_as_async
    def release(self) -> Coroutine[Any, Any, None]:
        """Releases what this task acquired last. Raises `LeaseLostError` if the lease was lost before."""
        return self._release(_current_task())

    async def __aenter__(self) -> AsyncLease:
        return await self._acquire(None, sys._getframe(1), None)

    @tracked_exit
    @_as_async
    def __aexit__(
        self, _type: object, error: BaseException | None, _traceback: object, *, entry: Entry[AsyncLease] | None = None
    ) -> Coroutine[Any, Any, None]:
        # The block counts as ended once this returns, so the entry is removed before the coroutine runs.
        entry = self._leave(entry, sys._getframe(1))
        # A cancellation that only the loss caused becomes `LeaseLostError`. One from elsewhere must propagate.
        if entry.interruption and entry.interruption.stop() and isinstance(error, asyncio.CancelledError):
            error = None
        return self._exit(entry.lease, error)

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorates an async function, so that each call holds the lock."""
        if not inspect.iscoroutinefunction(function):
            raise TypeError("invalid function: decorate an async function, or use Client")

        @functools.wraps(function)
        async def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                result: T = await function(*args, **kwargs)
                return refuse_deferred(result)

        return locked

    async def _acquire(self, wait: Duration | None, frame: FrameType | None, caller: object) -> AsyncLease:
        acquisition, entry = self._prepare(wait, frame, caller)
        try:
            self._send(acquisition, entry)
            await awaitable(acquisition.state.answered)
            self._add(entry)
            if frame and self._raises_loss:
                entry.interruption = Interruption(acquisition.state, frame)
            return entry.lease
        except BaseException as error:
            self._forget(entry)
            if isinstance(error, HoldfastError):
                # A closed client refuses at once, so a loop that catches errors would starve all other tasks.
                await asyncio.sleep(0)
            raise

    async def _try_acquire(self, caller: object) -> AsyncLease | None:
        try:
            return await self._acquire(0, None, caller)
        except HeldError:
            return None

    async def _release(self, caller: object) -> None:
        await self._acquired(self._owner(), caller).release()

    async def _exit(self, lease: AsyncLease, error: BaseException | None) -> None:
        loss = await lease._release()
        _report(loss if self._raises_loss else None, error)


def refuse_deferred(result: T) -> T:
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
