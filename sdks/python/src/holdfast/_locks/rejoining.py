"""Decides whether and when `campaign` rejoins the election after a term has ended with an error."""

import asyncio
import inspect
import threading
import traceback
from collections.abc import Callable, Iterator

from .._errors import LeaseLostError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import warn
from .lease import BaseLease
from .stopping import CHECK_INTERVAL

REJOIN_DELAY = 1.0
# Each error doubles the delay up to this time. An error after a term of this length resets the delay.
MAX_REJOIN_DELAY = 30.0


class Rejoining:
    def __init__(self, on_error: Callable[[Exception], object] | None) -> None:
        if on_error is not None and (not callable(on_error) or inspect.iscoroutinefunction(on_error)):
            raise TypeError("invalid on_error: give a function that is not async")
        self._on_error = on_error
        self._delay = 0.0
        self._term_began = Stopwatch()

    def begin_term(self) -> None:
        self._term_began = Stopwatch()

    def delay_after(self, term: BaseLease | None, error: Exception, *, is_cancelled: bool = False) -> float:
        """Reports the error and returns the time until the client rejoins. Raises an error that ends the campaign."""
        if _is_loss_of(term, error):
            if term is None or term._state.was_lost:
                return 0
            # The guard may refuse every later term too, which must be neither silent nor a busy loop.
            warn(f"term lost: the guard refused the leader of {term.names[0]}, which rejoins the election: {error!r}")
            return REJOIN_DELAY
        if term is None or self._on_error is None or is_cancelled:
            raise error
        doubled = 2 * self._delay if self._term_began.elapsed < MAX_REJOIN_DELAY else 0
        self._delay = min(max(doubled, REJOIN_DELAY), MAX_REJOIN_DELAY)
        self._on_error(error)
        return self._delay


def pauses(delay: float, closing: Future[None], stop: threading.Event | asyncio.Event | None) -> Iterator[float]:
    """Divides a delay into short pauses, which end when the client closes or `stop` is set."""
    since = Stopwatch()
    while since.elapsed < delay and not closing.done() and not (stop and stop.is_set()):
        yield CHECK_INTERVAL


def is_from_cancelled_group(error: BaseException) -> bool:
    """Whether a task group has raised this error after a cancellation from outside, in Python 3.11 or 3.12.

    Only the private state of asyncio's group tells. A task for each term would keep the count of cancellations right,
    but would separate the leader from its caller's context variables and from the cancel scopes of anyio.
    """
    if not isinstance(error, ExceptionGroup):
        return False
    # The group was aborted neither by an error of its block, whose type is `et`, nor by the failure of a task.
    return any(
        frame.f_globals.get("__name__") == "asyncio.taskgroups"
        and frame.f_locals.get("et") in (None, asyncio.CancelledError)
        and not getattr(frame.f_locals.get("self"), "_parent_cancel_requested", True)
        for frame, _ in traceback.walk_tb(error.__traceback__)
    ) or any(map(is_from_cancelled_group, error.exceptions))


def _is_loss_of(term: BaseLease | None, error: BaseException | None, outer: tuple[object, ...] = ()) -> bool:
    """Whether an error reports only the loss of a term: itself, as its cause, or in all members of a group.

    A term is the lease of one period as leader. `outer` has the errors already visited, because causes can form a loop.
    """
    if error is None or error in outer:
        return False
    if isinstance(error, LeaseLostError):
        # Without a term, the grant was lost on its way, or the client has closed, which the next request reports.
        # What ends a term, such as a pause, also ends the locks inside it, whose errors arrive first.
        # `_stale_token` is the fencing token that a database guard has refused.
        if term is None or term._state.was_lost or error._stale_token == term._state.grant.token:
            return True
    if isinstance(error, ExceptionGroup):
        return all(_is_loss_of(term, member, (*outer, error)) for member in error.exceptions)
    return _is_loss_of(term, error.__cause__, (*outer, error))
