"""Follows the holders of names. A watch resynchronises after a fault, or raises."""

import math
import os
import threading
from collections.abc import Callable
from typing import Any, Self

from .._background import Background
from .._errors import HoldfastError, UnavailableError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future, awaitable
from .._runtime.loop import sleep, wait
from .._transport.endpoint import Call, unavailable
from .._transport.transport import CALL_TIMEOUT, Transport, backoff
from ..v1 import lock_service_pb2 as pb
from .watch_state import NameState, WatchState

FIRST_RESPONSE_TIMEOUT = 5.0
# A call is abandoned after this many progress intervals without a response.
SILENT_INTERVALS = 5


class Feed:
    """Keeps a `Watch` call open on the client's loop, and collects its changes for another thread."""

    def __init__(self, background: Background, request: pb.WatchRequest, resync_timeout: float) -> None:
        self.background = background
        self._request = request
        self._resync_timeout = resync_timeout
        self._pid = os.getpid()
        self._mutex = threading.RLock()
        self._state = WatchState()
        # Resolves when there may be a change, and is then replaced, unless the watch has ended.
        self._news: Future[None] = Future()
        self._call: Call | None = None
        # The time since the last response, and the seconds of silence after which the call is abandoned.
        self._heard, self._silence = Stopwatch(), FIRST_RESPONSE_TIMEOUT
        self._stale_since = Stopwatch()
        self.is_stopped = False
        self._task = background.submit(self._run, is_endless=True)
        self._task.outcome.add_done_callback(lambda: self._announce(is_last=True))

    @property
    def is_complete(self) -> bool:
        return self._state.is_complete

    def stop(self) -> None:
        self.is_stopped = True
        if self._pid == os.getpid() and not self._task.outcome.done():
            self._task.cancel()

    def next(self) -> NameState | Future[None]:
        """Returns the next change, or a future that resolves when there may be one."""
        if self._pid != os.getpid():
            raise HoldfastError("watch used after fork: it belongs to the parent process; watch again")
        with self._mutex:
            if self._task.outcome.done() and not self.is_stopped:
                # Raises the error that has ended the watch.
                self._task.outcome.result()
            return self._state.next() or self._news

    def _announce(self, *, is_last: bool = False) -> None:
        with self._mutex:
            if not (news := self._news).done():
                self._news = news if is_last else Future()
                news.set_result(None)

    async def _run(self, transport: Transport) -> None:
        failures, was_refused = 0, False
        while True:
            route = transport.route
            try:
                await self._follow(transport, route)
            except HoldfastError as error:
                with self._mutex:
                    was_current, self._call = self._state.is_complete, None
                    self._state.begin()
                if was_current:
                    failures, was_refused, self._stale_since = 0, False, Stopwatch()
                # The token may have expired or been rotated, and the next call reloads it.
                if error.reason == "UNAUTHENTICATED" and not was_refused:
                    was_refused = True
                elif not isinstance(error, UnavailableError):
                    raise
                if self._stale_since.elapsed >= self._resync_timeout:
                    raise UnavailableError(f"watch out of date: {error}; discard its state and watch again") from error
                failures += 1
                transport.note_failure(route, error)
                await sleep(max(backoff(failures, math.inf), min(getattr(error, "retry_after", 0), CALL_TIMEOUT)))

    async def _follow(self, transport: Transport, route: int) -> None:
        """Raises when the call ends."""

        def on_response(response: pb.WatchResponse) -> None:
            with self._mutex:
                if self._call is call:
                    self._state.apply(response)
                    interval = response.progress_interval_ms / 1000
                    self._heard, self._silence = Stopwatch(), SILENT_INTERVALS * interval or FIRST_RESPONSE_TIMEOUT
                    self._announce()

        self._heard, self._silence = Stopwatch(), FIRST_RESPONSE_TIMEOUT
        self._call = call = Call(self._request, FIRST_RESPONSE_TIMEOUT, {}, on_response)
        failure, end = transport.start(route, call)
        try:
            while not await wait(failure, self._silence - self._heard.elapsed):
                if self._heard.elapsed >= self._silence:
                    raise unavailable(transport.address_of(route), "the server stopped responding")
            failure.result()
        finally:
            end()


class BaseWatch[T]:
    def __init__(self, client: object, feed: Feed, select: Callable[[NameState], T], *, is_distinct: bool) -> None:
        self._client = client
        self._feed = feed
        self._select = select
        self._is_distinct = is_distinct
        # Empty, or the last item. A list is needed because `None` is a valid item.
        self._last: list[T] = []
        feed.background.when_dropped(self, feed.stop)

    def close(self) -> None:
        """Ends the watch and its loop, from any thread. Dropping the watch has the same effect."""
        self._feed.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _poll(self) -> Future[None] | None:
        """Stores the next item in `_last`, or returns what to wait for."""
        while not isinstance(change := self._feed.next(), Future):
            item = self._select(change)
            if not self._is_distinct or self._last != [item]:
                self._last = [item]
                return None
        return change


class Watch[T](BaseWatch[T]):
    """Yields the current state, and then its changes. A slow consumer gets only the latest state of each name."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while not self._feed.is_stopped:
            if (news := self._poll()) is None:
                return self._last[0]
            news.result()
        raise StopIteration


class AsyncWatch[T](BaseWatch[T]):
    """Like `Watch`, for `async for`."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._feed.is_stopped:
            if (news := self._poll()) is None:
                return self._last[0]
            await awaitable(news)
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: Any) -> None:
        self.close()
