"""Cancels an `async with` block when its lease is lost."""

import asyncio
import gc
import inspect
import sys
from types import FrameType
from typing import Any

from .._runtime.future import awaitable
from .lease import LeaseState

RETRY_INTERVAL = 0.02


class Interruption:
    """Cancels the task only where the cancellation passes through the block, which turns it into `LeaseLostError`.

    A block in an async generator is not on the stack while the consumer runs. A cancellation there would end the task
    without an error, which a `TaskGroup` takes for success.
    """

    def __init__(self, state: LeaseState, frame: FrameType) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._state = state
        self._task, self._earlier_cancels = task, task.cancelling()
        self._generator = _iterated_generator(frame)
        self._has_cancelled = False
        self._is_active = True
        self._ended = awaitable(state.ended)
        self._ended.add_done_callback(self._cancel)

    def stop(self) -> bool:
        """Returns whether the task is cancelled only because of the loss."""
        self._is_active, self._generator = False, None
        self._ended.cancel()
        # `uncancel` withdraws this object's cancellation, and returns how many others remain.
        return self._has_cancelled and self._task.uncancel() <= self._earlier_cancels

    def _cancel(self, _: object = None) -> None:
        if not self._is_active or not self._state.was_lost or self._task.done():
            return
        if self._generator is None or _is_waiting_in(self._task, self._generator):
            self._has_cancelled = self._task.cancel()
        else:
            self._task.get_loop().call_later(RETRY_INTERVAL, self._cancel)


def _iterated_generator(frame: FrameType | None) -> FrameType | None:
    """Returns the async generator that contains the block, unless it is a context manager, which gets exceptions."""
    while frame is not None:
        if frame.f_code.co_flags & inspect.CO_ASYNC_GENERATOR:
            if frame.f_back is None or frame.f_back.f_code.co_name != "__aenter__":
                return frame
        elif frame.f_code.co_name not in ("__aenter__", "enter_async_context"):
            return None
        frame = frame.f_back
    return None


def _is_waiting_in(task: asyncio.Task[Any], generator: FrameType) -> bool:
    """Follows what the task awaits. In doubt it is not in the generator, whose block then raises when it ends."""
    link: Any = task.get_coro()
    while link is not None and not asyncio.isfuture(link):
        if inspect.iscoroutine(link):
            link = link.cr_await
        elif inspect.isasyncgen(link):
            if link.ag_frame is generator:
                return link.ag_running
            link = link.ag_await
        else:
            link = _wrapped_by(link)
    return False


def _wrapped_by(wrapper: object) -> object:
    """The built-in awaitables of `asend`, `athrow` and `anext` have no attribute for their generator."""
    if sys.implementation.name != "cpython" or type(wrapper).__module__ != "builtins" or inspect.isgenerator(wrapper):
        return None
    inner = [value for value in gc.get_referents(wrapper) if inspect.isasyncgen(value) or inspect.isawaitable(value)]
    return inner[0] if len(inner) == 1 else None
