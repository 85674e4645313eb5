"""Decides whether and when `campaign` rejoins the election after a term has ended with an error."""

import asyncio
import inspect
import threading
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

    def delay_after(self, term: BaseLease | None, error: Exception) -> float:
        """Reports the error and returns the time until the client rejoins. Raises an error that ends the campaign."""
        if is_loss_of(term, error):
            if term is None or term._state.was_lost:
                return 0
            # The guard may refuse every later term too, which must be neither silent nor a busy loop.
            warn(f"term lost: the guard refused the leader of {term.names[0]}, which rejoins the election: {error!r}")
            return REJOIN_DELAY
        if term is None or self._on_error is None:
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


def is_loss_of(term: BaseLease | None, error: BaseException | None, outer: tuple[object, ...] = ()) -> bool:
    """Whether an error reports only the loss of a term: itself, as its cause, or in all members of a group.

    A term is the lease of one period as leader. `outer` has the errors already visited, because causes can form a loop.
    """
    while error is not None and error not in outer:
        outer = (*outer, error)
        if isinstance(error, LeaseLostError):
            # Without a term, the grant was lost on its way, or the client has closed, which the next request reports.
            # What ends a term, such as a pause, also ends the locks inside it, whose errors arrive first.
            # `_stale_token` is the fencing token that a database guard has refused.
            if term is None or term._state.was_lost or error._stale_token == term._state.grant.token:
                return True
        if isinstance(error, ExceptionGroup):
            return all(is_loss_of(term, member, outer) for member in error.exceptions)
        error = error.__cause__
    return False
