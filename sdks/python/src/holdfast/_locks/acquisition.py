"""One request for a lock, whichever way the client takes it. Runs on the client's background thread."""

from collections.abc import Awaitable, Callable

from .._errors import HoldfastError, LeaseLostError, UnavailableError
from .._runtime.clock import Stopwatch
from .._runtime.future import Action
from .._runtime.loop import sleep
from .._transport.transport import Transport
from ..v1.lock_service_pb2 import AcquireRequest
from .lease import LeaseState

# Starts the lease, or raises. Its arguments are the start of the wait, its length, and a function that says whether
# the caller would ask again after an outage.
type Take = Callable[[Stopwatch, float, Callable[[], bool]], Awaitable[None]]

RETRY_INTERVAL = 0.25


class Acquisition:
    _take: Take

    def __init__(self, template: AcquireRequest, wait: float, headers: dict[str, str]) -> None:
        self.state = LeaseState(template)
        # A graceful close lets such a request finish, because it belongs to work that has begun.
        self.is_running_work = False
        self._wait = wait
        self._headers = headers
        self._started = Stopwatch()

    def closed_error(self) -> HoldfastError:
        """Returns what the caller gets if the client closes while this request waits."""
        return LeaseLostError("client closed: its waits have ended", how="closed")

    def start(self, transport: Transport, take: Take, on_end: Action) -> None:
        """Runs the request, and calls `on_end` once when its state has ended, with or without a grant."""
        self._take, loop, unended = take, transport.loop, [on_end]
        task = loop.spawn(self._run_or_end(transport))

        def end() -> None:
            task.cancel()
            loop.call_soon(lambda: unended and unended.pop()())

        self.state.ended.add_done_callback(end)

    async def _run_or_end(self, transport: Transport) -> None:
        try:
            await self.run(transport)
        except HoldfastError as error:
            self.state.end(error)
        except Exception as error:
            self.state.end(HoldfastError(f"client failure: {error!r}"))

    async def run(self, transport: Transport) -> None:
        """Starts the lease or raises."""
        await self._take(self._started, self._wait, lambda: False)

    async def run_until_decided(self, transport: Transport, wait: float, persist: Callable[[], bool]) -> None:
        """Like `run`, but goes on through an outage while `persist()` is true.

        It stays one request for the servers. A new one would be refused by a grant whose answer never came.
        """
        while True:
            self._started = Stopwatch()
            try:
                return await self._take(self._started, wait, persist)
            except UnavailableError:
                if not persist():
                    raise
            await sleep(RETRY_INTERVAL)
