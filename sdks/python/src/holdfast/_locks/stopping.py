"""Ends `campaign`, the clients' leader election, when the application sets its `stop` event."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator

from .._runtime.loop import wait
from .._transport.transport import Transport
from ..v1.lock_service_pb2 import AcquireRequest
from .acquisition import Acquisition

# A `threading.Event` has no callbacks.
CHECK_INTERVAL = 0.1


class StoppableAcquisition(Acquisition):
    """A request that is withdrawn once `stop` is set. If it has been granted by then, its work is asked to stop."""

    def __init__(
        self, stop: threading.Event | asyncio.Event, template: AcquireRequest, wait: float, headers: dict[str, str]
    ) -> None:
        super().__init__(template, wait, headers)
        self._stop = stop

    async def run(self, transport: Transport) -> None:
        transport.loop.spawn(self._await_stop())
        await super().run(transport)

    async def _await_stop(self) -> None:
        while not self._stop.is_set():
            if await wait(self.state.ended, CHECK_INTERVAL):
                return
        if self.state.is_granted:
            self.state.ask_to_stop()
        else:
            self.state.release()


@contextlib.asynccontextmanager
async def cancelled_by(stop: asyncio.Event | None) -> AsyncIterator[None]:
    """Cancels the block once `stop` is set, and then ends without an error."""
    if stop is None:
        yield
        return

    async def expire(event: asyncio.Event) -> None:
        await event.wait()
        # A deadline in the past makes `asyncio.timeout` cancel the block at once.
        timeout.reschedule(0)

    try:
        async with asyncio.timeout(None) as timeout:
            watcher = asyncio.create_task(expire(stop))
            try:
                yield
            finally:
                watcher.cancel()
    except TimeoutError as error:
        if not timeout.expired() or not isinstance(error.__context__, asyncio.CancelledError):
            raise
