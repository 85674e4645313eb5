"""Decides when the lock of a lease that has ended is released. Runs on the client's background thread."""

from functools import partial

from .._runtime.future import Action
from .._runtime.loop import Loop, warn
from .lease import LeaseState


class DueRelease:
    """Calls `release` once. A lost lease is released at its deadline, or when it is given up."""

    def __init__(self, loop: Loop, state: LeaseState, release: Action) -> None:
        self._loop, self._state, self._release = loop, state, release
        self._is_done = False

    def plan(self) -> None:
        state = self._state
        if not state.was_lost or not state.is_granted:
            return self._release_now()
        state.given_up.add_done_callback(partial(self._loop.call_soon, self._release_now))
        # An abandoned lock may still be in use by a daemon thread at exit, so no timer releases it.
        if not state.is_abandoned:
            # The margin is the application's time to stop before another client can get the lock.
            self._loop.set_timer(self, state.margin, self._release_at_deadline)
        # Reported here, because an interrupted thread of the application could keep a lock of `logging` forever.
        warn(state.ended.result().error)

    def _release_at_deadline(self) -> None:
        """A server can report a loss early, while the holder is in a step that fitted `remaining`."""
        self._loop.set_timer(self, self._state.time_to_deadline, self._release_now)
        self._state.closed.add_done_callback(partial(self._loop.call_soon, self._release_now))

    def _release_now(self) -> None:
        # The next holder must see the effect of `last_call`, such as the recorded outcome of `once`.
        if (call := self._state.last_call) and not call.done():
            call.add_done_callback(partial(self._loop.call_soon, self._release_now))
        elif not self._is_done:
            self._is_done = True
            self._loop.clear_timer(self)
            self._release()
