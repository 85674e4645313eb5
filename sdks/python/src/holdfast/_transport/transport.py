"""Sends calls with retries and failover, and limits how many are in flight. Runs on the client's loop."""

import contextlib
import os
import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakValueDictionary

from google.protobuf.empty_pb2 import Empty

from .._errors import HoldfastError, UnavailableError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import Loop, Turnstile, log, sleep, wait
from ..v1 import lock_service_pb2 as pb
from .endpoint import SERVING, Call, unavailable
from .servers import Servers

if TYPE_CHECKING:
    from .session_call import Dialer

CALL_TIMEOUT = 3.0
RETURN_INTERVAL = 5.0
TOKEN_PAUSE = 0.25
SHORT_CALLS = 32
# Over HTTP, each call takes a socket and a thread.
WAITING_HTTP_CALLS = 512


class Transport:
    """Sends each call to the server that last worked, and moves on when that server fails."""

    def __init__(self, loop: Loop, servers: Servers) -> None:
        self.loop = loop
        self.addresses = servers.addresses
        # Counts the moves to the next address, and so selects the current one.
        self.route: int = 0
        self.waiting_calls = Turnstile(loop, _waiting_http_calls())
        # The local queue of each lock that has waiters.
        self.queues: WeakValueDictionary[bytes, Turnstile] = WeakValueDictionary()
        # Jobs declare their schedules one at a time, and so cannot crowd out the calls of their ticks.
        self.declarations = Turnstile(loop, 1)
        self._short_calls = Turnstile(loop, SHORT_CALLS)
        self._servers = servers
        self._endpoints = servers.connect(loop)
        self._last_answer = self._last_check = Stopwatch()

    @property
    def patience(self) -> int:
        """The number of failures after which every address of every server has had a try."""
        return sum(len(endpoint.host.addresses) or 1 for endpoint in self._endpoints) + 2

    def dialer(self) -> Dialer:
        """Returns what connects a session. All addresses must be for gRPC."""
        from .session_call import Dialer

        return Dialer(self.loop, cast(Any, self._endpoints), self._read_credentials)

    async def call(
        self,
        request: Callable[[], Any],
        *,
        persist: Callable[[], bool] = lambda: False,
        timeout: Callable[[], float] = lambda: CALL_TIMEOUT,
        headers: dict[str, str] | None = None,
        is_waiting: bool = False,
        token_wait: float = 0,
    ) -> Any:
        """Repeats a call after transient failures: until every server has had a try, then while `persist()` is true.

        `request` is called just before each try. A call that `is_waiting` must have a ticket of `waiting_calls`.
        A refused token may be in the middle of its rotation. It is reloaded once, and then for `token_wait` seconds.
        """
        failures = 0
        refused: Stopwatch | None = None
        while True:
            # A failure while the call is still queued has no route, and so blames no server.
            route = -1
            try:
                if is_waiting:
                    route = self.route
                    return await self.send(route, request(), timeout(), headers=headers)
                with self._short_calls.ticket() as turn:
                    await self._queue(turn)
                    route = self.route
                    return await self.send(route, request(), timeout(), headers=headers)
            except UnavailableError as error:
                # `ASK_AGAIN` is no failure: the server has ended one `Acquire` call of a wait that goes on.
                if error.reason == "ASK_AGAIN" and persist():
                    return pb.AcquireResponse(waiting=pb.StillWaiting())
                failures += 1
                if failures >= self.patience and not persist():
                    raise
                if failures == self.patience:
                    log.warning("%s; still trying", error)
                self.note_failure(route, error)
                pause = backoff(failures, timeout() / 4)
                await sleep(max(pause, min(error.retry_after, timeout())) if error.reason == "LIMIT_REACHED" else pause)
            except HoldfastError as error:
                if error.reason != "UNAUTHENTICATED" or (refused and not (refused.elapsed < token_wait and persist())):
                    raise
                if refused:
                    self.avoid(route)
                    await sleep(TOKEN_PAUSE)
                refused = refused or Stopwatch()

    async def send(self, route: int, request: Any, timeout: float, *, headers: dict[str, str] | None = None) -> Any:
        """Makes one try."""
        if self._servers.prefer_first and self._last_check.elapsed > RETURN_INTERVAL:
            self._last_check = Stopwatch()
            self.loop.spawn(self._return_from(self.route))
        response, end = self.start(route, Call(request, timeout, dict(headers or {}), None))
        try:
            if not await wait(response, timeout):
                raise unavailable(self.address_of(route), f"no answer within {timeout:.1f} s")
            if not isinstance(response.exception(), UnavailableError):
                self._last_answer = Stopwatch()
            return response.result()
        finally:
            end()

    def start(self, route: int, call: Call) -> tuple[Future[Any], Callable[[], None]]:
        """Adds the credentials to a call, and starts it as `Endpoint.start` does."""
        call.headers.update(self._read_credentials())
        try:
            return self._endpoints[route % len(self._endpoints)].start(call)
        except (OSError, RuntimeError) as error:
            raise unavailable(self.address_of(route), error) from error

    def address_of(self, route: int) -> str:
        return self.addresses[route % len(self.addresses)]

    def note_failure(self, route: int, error: HoldfastError) -> None:
        if isinstance(error, UnavailableError) and error.reason not in ("ASK_AGAIN", "LIMIT_REACHED"):
            self.avoid(route)

    def avoid(self, route: int) -> None:
        """Sends later calls to the next address, over new connections. Calls that fail together count once."""
        if route == self.route:
            self._endpoints[route % len(self._endpoints)].reconnect()
            self.route += 1

    def return_to(self, route: int) -> None:
        """Sends later calls to an address that was used or checked before."""
        # The route only ever grows, so this advances it to the next number that selects that address.
        self.route += (route - self.route) % len(self._endpoints)

    def close(self) -> None:
        for endpoint in self._endpoints:
            endpoint.reconnect()

    async def find_ready(self, count: int) -> int | None:
        """Returns the index of the first ready server among the first `count`. A silent one delays only this task."""
        for index in range(count):
            with contextlib.suppress(HoldfastError):
                # An `Empty` request stands for the health check.
                if await self.send(index, Empty(), CALL_TIMEOUT) == SERVING:
                    return index
            self._endpoints[index].reconnect()
        return None

    async def _return_from(self, route: int) -> None:
        """Sends later calls to the first earlier address that is ready."""
        if (index := await self.find_ready(route % len(self._endpoints))) is not None and route == self.route:
            self.return_to(index)

    def _read_credentials(self) -> dict[str, str]:
        try:
            return self._servers.credentials()
        except Exception as error:
            raise UnavailableError(f"credentials unavailable: {type(error).__name__} while reading them") from error

    async def _queue(self, turn: Future[None]) -> None:
        """Waits for as long as the calls ahead are answered."""
        while not await wait(turn, CALL_TIMEOUT):
            if self._last_answer.elapsed > CALL_TIMEOUT:
                raise unavailable(self.address_of(self.route), "earlier calls get no answer")


def _waiting_http_calls() -> int:
    """Leaves half of the process's file descriptors to extensions and to the application."""
    files = os.sysconf("SC_OPEN_MAX") if hasattr(os, "sysconf") else -1
    return min(WAITING_HTTP_CALLS, files // 2) if files > 0 else WAITING_HTTP_CALLS


def backoff(failures: int, limit: float) -> float:
    return min(0.02 * 2.0 ** min(failures, 5), limit) * random.uniform(0.5, 1)
