"""Tells whether work has failed, or has raised an error in place of a cancellation, as a failing cleanup does."""

import asyncio
import sys
import traceback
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
        # An error that the caller is handling becomes the context of the work's errors.
        self._earlier_error = sys.exception()

    def have_caused(self, error: Exception, *, in_doubt: bool = True) -> bool:
        """Whether the work that raised this error was cancelled.

        Before Python 3.13, a `TaskGroup` whose task fails after its block has ended leaves a request of its own
        counted. The chain of errors must then explain the count. If it explains nothing, the answer is `in_doubt`.
        """
        count = self._task.cancelling() - self._earlier_count if self._task else 0
        if count <= 0 or sys.version_info >= (3, 13):
            return count > 0
        shows_cancellation = is_from_group = False
        # Follows `raise from` alone. A group that is only the context may have failed before a cancellation.
        origin: BaseException | None = error
        pending: list[BaseException | None] = [error]
        seen = {id(self._earlier_error)}
        timed_out: set[int] = set()
        while pending:
            if (link := pending.pop()) is None or id(link) in seen:
                continue
            seen.add(id(link))
            # A timeout cancels the work too, and so does the loss for which a caller passes `in_doubt=False`.
            if isinstance(link, TimeoutError):
                timed_out.add(id(link.__context__))
            shows_cancellation |= in_doubt and isinstance(link, asyncio.CancelledError) and id(link) not in timed_out
            if link is origin and not (is_from_group := isinstance(link, BaseExceptionGroup)):
                origin = link.__cause__
            if isinstance(link, BaseExceptionGroup):
                match _exit_of_task_group(link):
                    case None:
                        pending += link.exceptions
                    case True, None:
                        count -= 1
                    case True, _:
                        # The group has cancelled its own block, and all groups in it.
                        continue
                    case False, (None | asyncio.CancelledError):
                        shows_cancellation = True
                    case _:
                        # The block's error comes last. The others are from tasks that the group has cancelled.
                        pending.append(link.exceptions[-1])
            pending += link.__context__, link.__cause__
        return count > 0 and (shows_cancellation or (in_doubt and not is_from_group))

    def clear(self) -> None:
        """Withdraws the requests that failed work has left counted, which would break later timeouts."""
        while self._task and self._task.cancelling() > self._earlier_count:
            self._task.uncancel()


def _exit_of_task_group(error: BaseException) -> tuple[bool, object] | None:
    """For the error of a `TaskGroup`, returns whether a failed task aborted it, and the type of its block's error."""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if frame.f_globals.get("__name__") == "asyncio.taskgroups":
            # asyncio has no public way to tell.
            return getattr(frame.f_locals.get("self"), "_parent_cancel_requested", True), frame.f_locals.get("et")
    return None
