"""Detects the end of a `with` block whose `__exit__` never got to run.

A signal handler can raise before the first statement of `__exit__`, where no `try` can catch it. But a `with` statement
loads `__exit__` before it calls `__enter__`, and drops it when the block is over. So each statement gets its own
callable, and a weak reference to that tells when the block has ended.
"""

import inspect
import sys
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from types import FrameType
from typing import Any, cast

_latest = threading.local()


@dataclass
class Statement[T]:
    """Carries a value from `__enter__` to the `__exit__` of the same `with` statement."""

    value: T | None = None


class _ExitMethod:
    """A descriptor that makes a new callable at each lookup, and notes the latest one for `Block.track`."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, manager: object, _type: object = None) -> Callable[..., Any]:
        if manager is None:
            return self._method
        statement: Statement[Any] = Statement()
        bound = partial(self._method, manager, statement=statement)
        _latest.exit = _place(manager, sys._getframe(1)), statement, weakref.ref(bound)
        return bound


def tracked_exit[T](method: Callable[..., T]) -> Callable[..., T]:
    """Decorates `__exit__` or `__aexit__`. Called on an instance, the method also gets the keyword `statement`."""
    return cast(Callable[..., T], _ExitMethod(method))


@dataclass(frozen=True)
class Block:
    """The place where a block is entered or left. The blocks of one function call are equal."""

    frame: FrameType

    def track(self, manager: object, value: object) -> object | None:
        """Hands `value` to the exit method of the `with` statement that is being entered, and returns that method.

        Returns `None` if there is no such statement, as with `ExitStack`. The method lives as long as the block, so the
        caller must keep no reference to it.
        """
        place, statement, reference = vars(_latest).pop("exit", (None, None, None))
        if place != _place(manager, self.frame):
            return None
        statement.value = value
        return cast(object, reference())

    @property
    def drop_delay(self) -> float:
        """The seconds to wait, after the exit method is dropped, before the block counts as ended.

        The garbage collector clears weak references before it closes an abandoned generator, whose block still runs.
        """
        can_suspend = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
        return 1 if self.frame.f_code.co_flags & can_suspend else 0


def calling_block() -> Block:
    """Returns the block that is being entered or left. The enter or exit method must call this directly."""
    return Block(sys._getframe(2))


def _place(manager: object, frame: FrameType) -> tuple[int, ...]:
    return id(manager), id(frame), id(frame.f_code), frame.f_lineno
