"""Lock objects: context managers, decorators, and `acquire` with `release`."""

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from dataclasses import dataclass
from types import FrameType
from typing import Any, Generic, ParamSpec, TypeVar

from ._acquisition import Acquisition
from ._background import end_daemon_at_exit
from ._clock import Duration, time_limit
from ._errors import HoldfastError
from ._interruption import Interruption
from ._lease import AsyncLease, BaseLease, Lease, LeaseState, awaitable
from ._tracing import trace_headers
from .v1.lock_service_pb2 import AcquireRequest

T = TypeVar("T")
P = ParamSpec("P")
L = TypeVar("L", bound=BaseLease)


@dataclass(eq=False)
class Entry(Generic[L]):
    """One use of a lock object. `frame` has the `with` statement, and is `None` for `acquire`."""

    lease: L
    frame: FrameType | None
    interruption: Interruption | None = None


class BaseLock(Generic[L]):
    """Describes a lock. Each use sends a request with its own key, and gets its own lease."""

    _owner: Callable[[], object]

    def __init__(self, submit: Callable[[Acquisition], None], request: AcquireRequest, wait: float) -> None:
        self._submit = submit
        self._request = request
        self._wait = wait
        self._entries: dict[Entry[L], None] = {}

    @property
    def lease(self) -> L:
        """The latest lease that the current thread or task has through this object."""
        if entries := self._own_entries():
            return entries[0].lease
        raise RuntimeError("lock not held: this thread or task has no lease from this lock object")

    def _acquisition(self, wait: Duration | None) -> Acquisition:
        return Acquisition(self._request, self._wait if wait is None else time_limit("wait", wait), trace_headers())

    def _start(self) -> LeaseState:
        """Sends a request without waiting for its answer."""
        self._submit(acquisition := self._acquisition(None))
        return acquisition.state

    @contextlib.contextmanager
    def _requesting(self, wait: Duration | None) -> Iterator[LeaseState]:
        """Sends a request, and withdraws it if the caller is interrupted."""
        acquisition = self._acquisition(wait)
        acquisition.state.owner = self._owner()
        try:
            self._submit(acquisition)
            yield acquisition.state
            end_daemon_at_exit()
            BaseLease(acquisition.state).check()
        except BaseException:
            acquisition.state.give_up()
            raise

    def _add(self, lease: L, frame: FrameType | None) -> Entry[L]:
        entry = Entry(lease, frame)
        self._entries[entry] = None
        if frame is None:
            lease._state.given_up.add_done_callback(lambda _: self._entries.pop(entry, None))
        return entry

    def _own_entries(self) -> list[Entry[L]]:
        owner = self._owner()
        return [entry for entry in reversed(list(self._entries)) if entry.lease._state.owner is owner]

    def _acquired(self) -> L:
        for entry in self._own_entries():
            if entry.frame is None:
                return entry.lease
        raise RuntimeError("lock not held: release it in the thread or task that acquired it, or use lease.release()")

    def _leave(self, frame: FrameType) -> Entry[L]:
        """Finds the entry of a block that ends. A generator may have moved to another thread or task meanwhile."""
        blocks = [entry for entry in reversed(list(self._entries)) if entry.frame is not None]
        found = [entry for entry in blocks if entry.frame is frame]
        # An `ExitStack` enters and leaves in different frames.
        found = found or [entry for entry in blocks if entry.lease._state.owner is self._owner()]
        if not found and len(blocks) != 1:
            raise RuntimeError("lock not held: leave the block in the thread or task that entered it")
        entry = (found or blocks)[0]
        del self._entries[entry]
        return entry

    def __repr__(self) -> str:
        request = self._request
        return f"<{type(self).__name__} {', '.join(request.names or request.shared_names or [request.permit.name])}>"


class Lock(BaseLock[Lease]):
    """A lock of a `Client`. Leaving its block raises `LeaseLostError` if the lease was lost meanwhile."""

    _owner = staticmethod(threading.current_thread)

    def acquire(self, *, wait: Duration | None = None) -> Lease:
        """Waits for the lock, or raises `HeldError`. The lease is extended until it is released."""
        return self._add(self._acquire(wait), None).lease

    def release(self) -> None:
        """Releases what this thread acquired last. Raises `LeaseLostError` if the lease was lost before."""
        self._acquired().release()

    def __enter__(self) -> Lease:
        return self._add(self._acquire(), sys._getframe(1)).lease

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        _report(self._leave(sys._getframe(1)).lease._release(), error)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorates a function, so that each call holds the lock."""
        deferring: tuple[Any, ...] = (
            inspect.iscoroutinefunction,
            inspect.isgeneratorfunction,
            inspect.isasyncgenfunction,
        )
        if any(test(function) for test in deferring):
            raise TypeError("invalid function: use AsyncClient for an async function, and `with` inside a generator")

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return refuse_deferred(function(*args, **kwargs))

        return locked

    def _acquire(self, wait: Duration | None = None) -> Lease:
        with self._requesting(wait) as state:
            state.answered.result()
        return Lease(state)


class AsyncLock(BaseLock[AsyncLease]):
    """A lock of an `AsyncClient`. A loss cancels its block and raises `LeaseLostError`, like `asyncio.timeout`."""

    _owner = staticmethod(asyncio.current_task)

    async def acquire(self, *, wait: Duration | None = None) -> AsyncLease:
        """Waits for the lock, or raises `HeldError`. A loss cancels nothing, so check the lease."""
        return self._add(await self._acquire(wait), None).lease

    async def release(self) -> None:
        """Releases what this task acquired last. Raises `LeaseLostError` if the lease was lost before."""
        await self._acquired().release()

    async def __aenter__(self) -> AsyncLease:
        lease, frame = await self._acquire(), sys._getframe(1)
        self._add(lease, frame).interruption = Interruption(lease._state, frame)
        return lease

    async def __aexit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        entry = self._leave(sys._getframe(1))
        # A cancellation from elsewhere must propagate.
        if entry.interruption and entry.interruption.stop() and isinstance(error, asyncio.CancelledError):
            error = None
        _report(await entry.lease._release(), error)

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

    async def _acquire(self, wait: Duration | None = None) -> AsyncLease:
        with self._requesting(wait) as state:
            await awaitable(state.answered)
        return AsyncLease(state)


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
