"""Cancels an `async with` block when its lease is lost."""

import asyncio
import gc
import inspect
from types import FrameType
from typing import Any

from ._lease import LeaseState, awaitable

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
        awaitable(state.ended).add_done_callback(self._cancel)

    def stop(self) -> bool:
        """Returns whether the task is cancelled only because of the loss."""
        self._is_active, self._generator = False, None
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
    link: Any = task.get_coro()
    while link is not None and not asyncio.isfuture(link):
        if inspect.iscoroutine(link):
            link = link.cr_await
        elif inspect.isasyncgen(link):
            if link.ag_frame is generator:
                return True
            link = link.ag_await
        elif type(link).__name__ in ("async_generator_asend", "async_generator_athrow", "anext_awaitable"):
            # These have no attribute for what they wrap.
            link = next(iter(gc.get_referents(link)), None)
        else:
            break
    return False
