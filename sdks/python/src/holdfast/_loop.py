"""A client's background thread, which runs coroutines and timers.

An asyncio loop cannot serve here. Under gevent all threads are greenlets of one system thread, so the whole application
would appear to run inside that loop, and Django would refuse its queries.
"""

import heapq
import logging
import math
import os
import queue
import threading
import types
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Generator, Hashable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from typing import Any, Generic, TypeAlias, TypeVar

from ._clock import Stopwatch

T = TypeVar("T")
Action: TypeAlias = Callable[[], object]

log = logging.getLogger("holdfast")

# Timers stand still during a suspend, so the loop reads the clocks at least this often.
POLL_INTERVAL = 0.25
TIMER_RESOLUTION = 2**-7


class Cancelled(BaseException):
    """Raised inside a cancelled task."""


class OwnThread(threading.Thread):
    """A thread of this package. Finalizers of the application can run on it, and must not wait there."""

    def run(self) -> None:
        super().run()
        # Under gevent, this thread also ends in a forked child, where `threading` fails unless it is registered again.
        threading.current_thread()


@types.coroutine
def wait(future: Future[Any] | None, timeout: float = math.inf) -> Generator[Any, None, bool]:
    """Suspends a task until the future is done or the timeout has passed. Returns whether the future is done."""
    if future is None or not future.done():
        yield future, timeout
    return future is not None and future.done()


async def sleep(duration: float) -> None:
    await wait(None, duration)


class Loop:
    """Other threads may call only `call_soon`, `spawn` and `Task.cancel`, which never block."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._inbox: queue.SimpleQueue[Action] = queue.SimpleQueue()
        self._is_running = True
        self._now, self._last_reading = 0.0, Stopwatch()
        # Timers that are due together share a bucket. `_times` is a heap of the buckets' times.
        self._buckets: dict[float, dict[Hashable, Action]] = {}
        self._times: list[float] = []
        self._bucket_of: dict[Hashable, dict[Hashable, Action]] = {}

    def start(self) -> None:
        OwnThread(target=self._run, name="holdfast", daemon=True).start()

    def stop(self) -> None:
        self._is_running = False

    def call_soon(self, action: Action) -> None:
        self._inbox.put(action)

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> "Task[T]":
        return Task(self, coroutine)

    def set_timer(self, key: Hashable, delay: float, action: Action, resolution: float = TIMER_RESOLUTION) -> None:
        """Replaces the timer with this key. Its time is rounded up to a multiple of `resolution`."""
        self.clear_timer(key)
        when = math.ceil((self._read_clock() + delay) / resolution) * resolution
        if when not in self._buckets:
            self._buckets[when] = {}
            heapq.heappush(self._times, when)
        self._buckets[when][key] = action
        self._bucket_of[key] = self._buckets[when]

    def clear_timer(self, key: Hashable) -> None:
        if (bucket := self._bucket_of.pop(key, None)) is not None:
            del bucket[key]

    def _read_clock(self) -> float:
        reading = Stopwatch()
        self._now += self._last_reading.until(reading)
        self._last_reading = reading
        return self._now

    def _run(self) -> None:
        while self._is_running:
            while self._times and not self._buckets[self._times[0]]:
                del self._buckets[heapq.heappop(self._times)]
            pause = min(self._times[0] - self._read_clock(), POLL_INTERVAL) if self._times else None
            if pause is not None and pause <= 0:
                key, action = self._buckets[self._times[0]].popitem()
                del self._bucket_of[key], key
                self._perform(action)
                del action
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


class Task(Generic[T]):
    """Runs a coroutine that suspends only through `wait`."""

    def __init__(self, loop: Loop, coroutine: Coroutine[Any, Any, T]) -> None:
        self.outcome: Future[T] = pending()
        self._loop = loop
        self._coroutine = coroutine
        self._awaited: Future[Any] | None = None
        loop.call_soon(partial(self._step, None))

    def cancel(self) -> None:
        self._loop.call_soon(lambda: None if self.outcome.done() else self._step(Cancelled()))

    def _resume(self, future: Future[Any]) -> None:
        if future is self._awaited and not self.outcome.done():
            self._step(None)

    def _step(self, error: Cancelled | None) -> None:
        self._loop.clear_timer(self)
        try:
            future, timeout = self._coroutine.throw(error) if error else self._coroutine.send(None)
        except StopIteration as end:
            self.outcome.set_result(end.value)
        except (Exception, Cancelled) as failure:
            self.outcome.set_exception(failure)
        else:
            if timeout < math.inf:
                self._loop.set_timer(self, timeout, partial(self._step, None))
            # Waiting for one future repeatedly adds only one callback to it.
            is_new, self._awaited = future is not self._awaited, future
            if future is not None and is_new:
                future.add_done_callback(lambda done: self._loop.call_soon(partial(self._resume, done)))


class Turnstile:
    """Admits a limited number of tasks, in the order of their arrival."""

    def __init__(self, limit: int) -> None:
        self._free = limit
        self.queue: OrderedDict[Future[None], None] = OrderedDict()

    @contextmanager
    def ticket(self) -> Iterator[Future[None]]:
        """Yields a future that resolves at the admission."""
        turn: Future[None] = Future()
        self.queue[turn] = None
        self._admit()
        try:
            yield turn
        finally:
            self.queue.pop(turn, None)
            self._free += turn.done()
            self._admit()

    def _admit(self) -> None:
        while self._free > 0 and self.queue:
            self._free -= 1
            self.queue.popitem(last=False)[0].set_result(None)


def pending() -> Future[Any]:
    """Creates a future that a cancelled asyncio task cannot cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future
