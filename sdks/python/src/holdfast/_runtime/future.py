"""Passes a result between threads without any lock.

A signal handler can raise between any two steps of the main thread, and a finalizer can run there. With
`concurrent.futures`, the first can leave a lock taken, and the client's loop would then wait for it forever.
"""

import asyncio
import contextlib
import math
import queue
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from functools import partial, wraps
from types import BuiltinFunctionType, TracebackType
from typing import Any, cast

from .._errors import HoldfastError

type Action = Callable[[], object]

CANNOT_WAIT = "cannot wait: the call comes from a finalizer or from the client's own thread"


class _Wakes(threading.local):
    # Inside `waking_together`: the futures to resolve, by their event loops.
    batch: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] | None = None


_wakes = _Wakes()


class OwnThread(threading.Thread):
    """A thread of this package. Finalizers of the application can run on it, and must not wait there."""

    def run(self) -> None:
        super().run()
        # Under gevent, this thread also ends in a forked child, where `threading` fails unless it is registered again.
        threading.current_thread()


class Future[T]:
    """Keeps the first outcome that any thread sets. A callback may run more than once, and must allow for that."""

    def __init__(self) -> None:
        # Has at most one entry. Unlike an assignment, `setdefault` lets the first thread win.
        self._outcome: dict[int, tuple[T | None, BaseException | None, TracebackType | None]] = {}
        # A dict serves as an ordered set.
        self._callbacks: dict[Action, None] = {}

    def done(self) -> bool:
        return bool(self._outcome)

    def set_result(self, value: T | None = None) -> None:
        self._settle(value, None)

    def set_exception(self, error: BaseException) -> None:
        self._settle(None, error)

    def add_done_callback(self, callback: Action) -> None:
        self._callbacks[callback] = None
        self._notify()

    def remove_done_callback(self, callback: Action) -> None:
        self._callbacks.pop(callback, None)

    def block(self, timeout: float = math.inf) -> bool:
        """Blocks this thread until the future is done, if it may block. Returns whether the future is done."""
        if not self.done() and timeout > 0 and may_block():
            waiter = new_queue()
            wake = partial(waiter.put, None)
            try:
                self.add_done_callback(wake)
                waiter.get(timeout=None if timeout >= threading.TIMEOUT_MAX else timeout)
            except queue.Empty:
                pass
            finally:
                self.remove_done_callback(wake)
        return self.done()

    def result(self) -> T:
        if error := self.exception():
            raise error.with_traceback(self._outcome[0][2])
        return cast(T, self._outcome[0][0])

    def exception(self) -> BaseException | None:
        if self._outcome or self.block():
            return self._outcome[0][1]
        raise HoldfastError(CANNOT_WAIT)

    def _settle(self, value: T | None, error: BaseException | None) -> None:
        try:
            self._outcome.setdefault(0, (value, error, error.__traceback__ if error else None))
            self._notify()
        except BaseException:
            # A signal handler has raised. Those who wait must still learn of the outcome.
            self._notify()
            raise

    def _notify(self) -> None:
        if self._callbacks and self._outcome:
            for callback in self._callbacks.copy():
                callback()
                self._callbacks.pop(callback, None)


def awaitable(future: Future[Any]) -> asyncio.Future[None]:
    """Returns an asyncio future that resolves when `future` is done. Cancel it when it is no longer needed."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[None] = loop.create_future()
    if future.done():
        done.set_result(None)
        return done

    def notify() -> None:
        if (batch := _wakes.batch) is None:
            _wake_from_thread(loop, [done])
        else:
            batch.setdefault(loop, []).append(done)

    future.add_done_callback(notify)
    done.add_done_callback(lambda _: future.remove_done_callback(notify))
    return done


@contextlib.contextmanager
def waking_together() -> Iterator[None]:
    """Wakes each event loop once, at the end of the block. Every wake is a system call and a switch of threads."""
    _wakes.batch = {}
    try:
        yield
    finally:
        batch, _wakes.batch = _wakes.batch, None
        for loop, waiters in batch.items():
            _wake_from_thread(loop, waiters)


async def await_done(future: Future[Any], timeout: float = math.inf) -> None:
    """Suspends an asyncio task until the future is done or the timeout has passed."""
    woken = awaitable(future)
    if woken.done():
        # A loop around this call must not starve other tasks.
        await asyncio.sleep(0)
    elif timeout == math.inf:
        await woken
    else:
        alarm = asyncio.get_running_loop().call_later(timeout, _wake, woken)
        try:
            await woken
        finally:
            alarm.cancel()


def _wake_from_thread(loop: asyncio.AbstractEventLoop, waiters: list[asyncio.Future[None]]) -> None:
    # The event loop may be closed by now.
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(_wake, *waiters)


def _wake(*waiters: asyncio.Future[None]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)


def yielding[**P, T](method: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Lets other tasks run before a coroutine raises. A loop that catches its errors would otherwise starve them."""

    @wraps(method)
    async def call(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return await method(*args, **kwargs)
        except Exception:
            await asyncio.sleep(0)
            raise

    return call


@contextlib.contextmanager
def if_late(timeout: float, action: Action) -> Iterator[None]:
    """Runs an action if the block takes long. That needs a thread, because the block may keep this one."""
    finished = new_queue()

    def watch() -> None:
        try:
            finished.get(timeout=timeout)
        except queue.Empty:
            action()

    try:
        # The block must also run where no thread can start, as during the interpreter's shutdown.
        with contextlib.suppress(RuntimeError):
            OwnThread(target=watch, name="holdfast-guard", daemon=True).start()
        yield
    finally:
        finished.put(None)


def may_block() -> bool:
    """The client's threads have stopped once the interpreter finalizes, and cannot wait for themselves before that."""
    return not sys.is_finalizing() and not isinstance(threading.current_thread(), OwnThread)


def refuse_while_finalizing() -> None:
    """Precedes the creation of a request: no answer could come, and protobuf may crash the interpreter by now."""
    if sys.is_finalizing():
        raise HoldfastError(CANNOT_WAIT)


def thread_library() -> str | None:
    """Returns the name of the library that has replaced threads with coroutines, such as gevent or eventlet."""
    if isinstance(threading.get_ident, BuiltinFunctionType):
        return None
    return str(getattr(threading.get_ident, "__module__", "green threads")).partition(".")[0]


def new_queue() -> queue.SimpleQueue[Any]:
    """Unless threads are replaced, `put` is one step that nothing interrupts."""
    # eventlet does not replace the native queue, which would block all its threads.
    return cast(
        "queue.SimpleQueue[Any]", queue.Queue() if thread_library() not in (None, "gevent") else queue.SimpleQueue()
    )
