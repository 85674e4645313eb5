"""A client's background thread, which runs coroutines and timers.

An asyncio loop cannot serve here. Under gevent all threads are greenlets of one system thread, so the whole application
would appear to run inside that loop, and Django would refuse its queries.
"""

import bisect
import contextvars
import itertools
import logging
import math
import os
import queue
import types
import warnings
import weakref
from collections.abc import Coroutine, Generator, Hashable, Iterator
from contextlib import contextmanager
from typing import Any

from .clock import Stopwatch
from .future import Action, Future, OwnThread, new_queue

log = logging.getLogger("holdfast")

# Timers stand still during a suspend, so the loop reads the clocks at least this often.
POLL_INTERVAL = 0.25
TIMER_RESOLUTION = 2**-7
# For timers that are usually stopped before they are due.
COARSE_RESOLUTION = 2**-2


def warn(problem: object) -> None:
    log.warning("%s", problem)
    # By default, `logging.config.dictConfig` disables all existing loggers, so a warning takes the log's place. Unlike
    # `warn`, `warn_explicit` keeps no registry of past messages, which would grow.
    if log.disabled:
        warnings.warn_explicit(str(problem), RuntimeWarning, "holdfast", 0)


class Cancelled(BaseException):
    """Raised inside a cancelled task."""


class Trigger(weakref.ref[Any]):
    """A weak reference that is an action. Its callback can then be a native `put`, which no signal interrupts."""

    action: Action

    def __call__(self) -> None:
        self.action()


@types.coroutine
def wait(future: Future[Any] | None, timeout: float = math.inf) -> Generator[Any, None, bool]:
    """Suspends a task until the future is done or the timeout has passed. Returns whether the future is done."""
    if future is None or not future.done():
        yield future, timeout
    return future is not None and future.done()


async def sleep(duration: float) -> None:
    await wait(None, duration)


class Loop:
    """Other threads may call only `call_soon`, `when_dropped`, `spawn` and `Task.cancel`, which never block."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._inbox: queue.SimpleQueue[Action] = new_queue()
        self._triggers: dict[int, Trigger] = {}
        self._trigger_numbers = itertools.count()
        self.tasks: set[Task[Any]] = set()
        self._is_running = True
        self._now, self._last_reading = 0.0, Stopwatch()
        # Timers that are due together share a bucket. `_times` has the buckets' times in ascending order.
        self._buckets: dict[float, dict[Hashable, Action]] = {}
        self._times: list[float] = []
        self._time_of: dict[Hashable, float] = {}

    def start(self) -> None:
        # Monitoring agents pass the caller's context to a new thread. This one serves all requests, so it must not keep
        # the trace of the first.
        contextvars.Context().run(OwnThread(target=self._run, name="holdfast", daemon=True).start)

    def stop(self) -> None:
        self._is_running = False

    def call_soon(self, action: Action) -> None:
        self._inbox.put(action)

    def when_dropped(self, value: object, action: Action, delay: float = 0) -> Action:
        """Runs an action on the loop, `delay` seconds after nothing refers to the value any more.

        Returns a function that ends the watch. Dropping the value then no longer wakes the loop.
        """

        def disarm() -> None:
            self._triggers.pop(number, None)

        def fire() -> None:
            disarm()
            self.set_timer(action, delay, action)

        # Only `_triggers` may keep the trigger: Python calls the callback of a weak reference only while that exists.
        number, trigger = next(self._trigger_numbers), Trigger(value, self._inbox.put)
        trigger.action = fire
        self._triggers[number] = trigger
        return disarm

    def spawn[T](
        self, coroutine: Coroutine[Any, Any, T], *, is_awaited: bool = False, is_endless: bool = False
    ) -> Task[T]:
        return Task(self, coroutine, is_awaited, is_endless)

    def set_timer(self, key: Hashable, delay: float, action: Action, resolution: float = TIMER_RESOLUTION) -> None:
        """Replaces the timer with this key. Its time is rounded up to a multiple of `resolution`."""
        self.clear_timer(key)
        when = math.ceil((self._read_clock() + delay) / resolution) * resolution
        if when not in self._buckets:
            self._buckets[when] = {}
            bisect.insort(self._times, when)
        self._buckets[when][key] = action
        self._time_of[key] = when

    def clear_timer(self, key: Hashable) -> None:
        if (when := self._time_of.pop(key, None)) is not None:
            del self._buckets[when][key]
            if not self._buckets[when]:
                del self._buckets[when], self._times[bisect.bisect_left(self._times, when)]

    def _read_clock(self) -> float:
        reading = Stopwatch()
        self._now += self._last_reading.until(reading)
        self._last_reading = reading
        return self._now

    def _run(self) -> None:
        while self._is_running:
            pause = min(self._times[0] - self._read_clock(), POLL_INTERVAL) if self._times else None
            if pause is not None and pause <= 0:
                key, action = next(reversed(self._buckets[self._times[0]].items()))
                self.clear_timer(key)
                self._perform(action)
                # While the loop sleeps, these variables must not keep objects alive that `when_dropped` watches.
                del key, action
                continue
            try:
                self._perform(self._inbox.get(timeout=pause))
            except queue.Empty:
                pass

    def _perform(self, action: Action) -> None:
        # Under gevent, a forked child inherits this thread.
        if os.getpid() != self._pid:
            return self.stop()
        try:
            action()
        except Exception:
            log.exception("client failure")


class Timer:
    """At most one planned action."""

    __slots__ = ("_loop",)

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    @property
    def is_set(self) -> bool:
        return self in self._loop._time_of

    def set(self, delay: float, action: Action, resolution: float = TIMER_RESOLUTION) -> None:
        self._loop.set_timer(self, delay, action, resolution)

    def stop(self) -> None:
        self._loop.clear_timer(self)


class Task[T]:
    """Runs a coroutine that suspends only through `wait`.

    Closing the client waits for a task that `is_awaited`, and then cancels it together with those that are endless.
    """

    def __init__(self, loop: Loop, coroutine: Coroutine[Any, Any, T], is_awaited: bool, is_endless: bool) -> None:
        self.outcome: Future[T] = Future()
        self.is_awaited, self.is_endless = is_awaited, is_endless
        self._loop = loop
        self._coroutine = coroutine
        self._future: Future[Any] | None = None
        loop.call_soon(self._step)

    def cancel(self) -> None:
        if self.outcome.done():
            return
        self._loop.call_soon(lambda: None if self.outcome.done() else self._step(Cancelled()))

    def _wake(self) -> None:
        self._loop.call_soon(lambda: self._step() if self._future and self._future.done() else None)

    def _step(self, error: Cancelled | None = None) -> None:
        self._loop.clear_timer(self)
        self._loop.tasks.discard(self)
        if self._future:
            # A future that outlives this task must not keep it.
            self._future.remove_done_callback(self._wake)
            self._future = None
        try:
            self._future, timeout = self._coroutine.throw(error) if error else self._coroutine.send(None)
        except StopIteration as end:
            self.outcome.set_result(end.value)
        except (Exception, Cancelled) as failure:
            self.outcome.set_exception(failure)
        else:
            self._loop.tasks.add(self)
            if timeout < math.inf:
                self._loop.set_timer(self, timeout, self._step)
            if self._future:
                self._future.add_done_callback(self._wake)


class Turnstile:
    """Admits a limited number of tasks: those with the lowest rank first, and otherwise in the order of arrival."""

    def __init__(self, loop: Loop, limit: int) -> None:
        self._loop = loop
        self._free = limit
        self._arrivals = itertools.count()
        self.queue: list[tuple[float, int, Future[None]]] = []

    @contextmanager
    def ticket(self, rank: float = math.inf) -> Iterator[Future[None]]:
        """Yields a future that resolves at the admission."""
        turn: Future[None] = Future()
        bisect.insort(self.queue, place := (rank, next(self._arrivals), turn))
        self._admit()
        try:
            yield turn
        finally:
            if turn.done():
                self._free += 1
            else:
                del self.queue[bisect.bisect_left(self.queue, place)]
            if self.queue:
                # A task that takes its next ticket at once competes for the room that it has left.
                self._loop.call_soon(self._admit)

    def _admit(self) -> None:
        while self._free > 0 and self.queue:
            self._free -= 1
            self.queue.pop(0)[2].set_result()
