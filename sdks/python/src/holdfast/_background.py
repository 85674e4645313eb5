"""The lifetime of a client's background work: its start, a fork, `close`, and the end of the process."""

import atexit
import concurrent.futures
import os
import threading
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from ._acquisition import Acquisition
from ._clock import Stopwatch
from ._errors import HoldfastError, LeaseLostError
from ._keeper import Keeper
from ._lease import RELEASE_WAIT, LeaseState
from ._loop import Cancelled, Loop, OwnThread, Task, pending, wait
from ._servers import Servers
from ._transport import Transport

T = TypeVar("T")

# The longest that releases delay the end of the process.
EXIT_WAIT = 1.0
# How long daemon threads get to leave their blocks at the end of the process.
DAEMON_WAIT = 0.25

_running: set["Background"] = set()
_exiting_pid: int | None = None


class Background:
    """What one client runs in one process."""

    def __init__(self, servers: Servers) -> None:
        self.pid = os.getpid()
        self._loop = Loop()
        self._transport = Transport(self._loop, servers)
        self._keeper = Keeper(self._loop, self._transport)
        # Each lease keeps its client alive until it is released.
        self._leases: dict[LeaseState, object] = {}
        # Whether `close` waits for each task.
        self._tasks: dict[Task[Any], bool] = {}
        # Resolves when `close` is called, so before the grace period.
        self.closing: Future[None] = pending()
        self._is_closed = False
        self._closed: Future[None] = pending()
        self._mutex = threading.RLock()

    def start(self) -> None:
        self._loop.start()
        _running.add(self)

    def acquire(self, acquisition: Acquisition, client: object) -> None:
        state = acquisition.state
        end_daemon_at_exit()
        with self._mutex:
            if self._is_closed or (self.closing.done() and state.owner not in self._holders()):
                raise closed_error()
            self._leases[state] = client
            state.released.add_done_callback(lambda _: self._leases.pop(state, None))
            self._keeper.add(acquisition)

    def submit(self, job: Callable[[Transport], Coroutine[Any, Any, T]], *, is_endless: bool = False) -> Task[T]:
        """Runs a job, also during the grace period of `close`."""

        async def run() -> T:
            try:
                return await job(self._transport)
            except Cancelled:
                raise HoldfastError("client closed: the call was abandoned") from None

        with self._mutex:
            if self._is_closed:
                raise closed_error()
            task = self._loop.spawn(run())
            self._tasks[task] = not is_endless
            task.outcome.add_done_callback(lambda _: self._tasks.pop(task, None))
            return task

    def close(self, grace: float) -> Future[None]:
        """Ends the waits, and after `grace` all leases. The future resolves when they are released, or on a timeout."""
        with self._mutex:
            if self._is_closed:
                return self._closed
            if not self.closing.done():
                self.closing.set_result(None)
            holders = self._holders() if grace > 0 else set()
            for state in list(self._leases):
                if not state.is_granted and state.owner not in holders:
                    state.end(LeaseLostError("client closed: its waits have ended"), lost=True)
            if grace > 0:
                for state in list(self._leases):
                    state.ask_to_stop()
                self._loop.spawn(self._close_after(grace))
                return self._closed
            self._is_closed = True
            for state in list(self._leases):
                state.lose("ended because the client closed")
            self._loop.spawn(self._drain())
            return self._closed

    def drop(self) -> None:
        """Frees the threads and sockets of a client that nothing refers to. Safe in a finalizer."""
        if self.pid == os.getpid():
            self._loop.call_soon(lambda: self.close(0))

    def _holders(self) -> set[object]:
        """Returns the threads and tasks that hold a lease. They may take further locks to finish their work."""
        return {state.owner for state in list(self._leases) if state.remaining() > 0} - {None}

    async def _close_after(self, grace: float) -> None:
        since = Stopwatch()
        while since.elapsed < grace and (states := [state for state in list(self._leases) if not state.ended.done()]):
            for state in states:
                if since.elapsed < grace:
                    await wait(state.ended, grace - since.elapsed)
        self.close(0)

    async def _drain(self) -> None:
        since = Stopwatch()
        calls = [task.outcome for task, is_awaited in list(self._tasks.items()) if is_awaited]
        for future in [*calls, *(state.released for state in list(self._leases))]:
            if since.elapsed < RELEASE_WAIT:
                await wait(future, RELEASE_WAIT - since.elapsed)
        self._keeper.close()
        for task in list(self._tasks):
            task.cancel()
        self._loop.call_soon(self._stop)

    def _stop(self) -> None:
        _running.discard(self)
        self._loop.stop()
        self._transport.close()
        for state in list(self._leases):
            state.released.set_result(None)
        self._closed.set_result(None)


def when_dropped(value: object, action: Callable[[], None]) -> None:
    finalizer: Any = weakref.finalize(value, action)
    # At exit, the value may still be in use.
    finalizer.atexit = False


def closed_error() -> HoldfastError:
    return HoldfastError("client closed: create a new one")


def end_daemon_at_exit() -> None:
    """Ends a daemon thread quietly once the process is exiting, where an exception would print a traceback."""
    if _exiting_pid == os.getpid() and (thread := threading.current_thread()).daemon and type(thread) is not OwnThread:
        raise SystemExit


@atexit.register
def _release_at_exit() -> None:
    """Releases the leases whose work has ended. Only daemon threads still run, and they are asked to stop first."""
    global _exiting_pid
    _exiting_pid, since = os.getpid(), Stopwatch()
    states = [
        state for background in list(_running) if background.pid == _exiting_pid for state in [*background._leases]
    ]
    in_use, others = [], set(threading.enumerate()) - {threading.current_thread()}
    for state in states:
        if state.is_granted and state.thread in others:
            state.lose("ended because the process is exiting", abandon=True)
            in_use.append(state)
        else:
            state.release()
    concurrent.futures.wait([state.given_up for state in in_use], DAEMON_WAIT)
    releases = [state.released for state in states if state.given_up.done() or not state.is_abandoned]
    concurrent.futures.wait(releases, EXIT_WAIT - since.elapsed)
