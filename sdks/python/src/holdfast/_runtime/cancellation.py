"""Tells whether work has failed, or has raised an error in place of a cancellation, as a failing cleanup does."""

import asyncio
from typing import Any


def current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def replaces_exit(error: Exception) -> bool:
    """Whether the error was raised while Ctrl-C or `sys.exit` was ending the work."""
    return isinstance(error.__context__, KeyboardInterrupt | SystemExit)


class Cancellations:
    """The requests to cancel the current task from now on. Create it just before the work.

    A task of its own would isolate the work, but also from its caller's context variables and anyio's cancel scopes.
    """

    def __init__(self) -> None:
        self._task = current_task()
        self._earlier_count = self._task.cancelling() if self._task else 0

    @property
    def are_pending(self) -> bool:
        """Whether the work was cancelled, whatever it has raised."""
        return self._task is not None and self._task.cancelling() > self._earlier_count
