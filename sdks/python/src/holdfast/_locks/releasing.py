"""Decides when the lock of a lease that has ended is released. Runs on the client's background thread."""

from functools import partial

from .._runtime.future import Action
from .._runtime.loop import Loop, warn
from .lease import LeaseState


def release_when_due(loop: Loop, state: LeaseState, release: Action) -> None:
    """Calls `release` once. A lost lease is released at its deadline, or when it is given up."""
    is_released = False

    def release_now() -> None:
        nonlocal is_released
        # The next holder must see the effect of `last_call`, such as the recorded outcome of `once`.
        if (call := state.last_call) and not call.done():
            call.add_done_callback(partial(loop.call_soon, release_now))
        elif not is_released:
            is_released = True
            loop.clear_timer(state)
            release()

    def release_at_deadline() -> None:
        """A server can report a loss early, while the holder is in a step that fitted `remaining`."""
        loop.set_timer(state, state.time_to_deadline, release_now)
        state.closed.add_done_callback(partial(loop.call_soon, release_now))

    if not state.was_lost or not state.is_granted:
        return release_now()
    state.given_up.add_done_callback(partial(loop.call_soon, release_now))
    # An abandoned lock may still be in use by a daemon thread at exit, so no timer releases it.
    if not state.is_abandoned:
        # The margin is the application's time to stop before another client can get the lock.
        loop.set_timer(state, state.margin, release_at_deadline)
    # Reported here, because an interrupted thread of the application could keep a lock of `logging` forever.
    warn(state.ended.result().error)
