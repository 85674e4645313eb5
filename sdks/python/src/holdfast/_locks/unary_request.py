"""Repeats `Acquire` until one lock is granted or the wait is over. Runs on the client's background thread.

A call may block at the server only with two turns: one among this client's waiters for the same lock, and one among
all its waiting calls.
"""

import math
import secrets
from typing import Any

from .._errors import HeldError, HoldfastError, UnavailableError
from .._runtime.clock import Stopwatch, monotonic
from .._runtime.loop import POLL_INTERVAL, Turnstile, log, sleep, wait
from .._transport.transport import CALL_TIMEOUT, Transport, backoff
from ..v1 import lock_service_pb2 as pb
from .lease import LeaseState

MAX_WAIT = 86_400
# Per lock. Each waiter at a server keeps repeating its call, so hundreds would cost more than handing the lock over.
WAITERS_AT_SERVER = 8
MAX_ACQUIRE_TIMEOUT = 10.0
# How often the waiters that cannot have an open call ask instead: all of them together, and each one.
POLLS_PER_SECOND = 100
MIN_POLL_INTERVAL = 0.1
MAX_LATE_GRANTS = 3
# When waits queue for a call, those younger than this go first. Older ones are probably standby leaders.
NEW_WAIT = 10.0


class UnaryRequest:
    """The calls of `LockService.Acquire` for one lock, under a new secret key."""

    def __init__(self, transport: Transport, state: LeaseState, client_name: str, headers: dict[str, str]) -> None:
        self.request = pb.AcquireRequest(key=secrets.token_hex(20), client_name=client_name)
        self.request.MergeFrom(state.request)
        # The fields by which extensions and the release name this lock.
        self.identity = _identity_of(self.request)
        self.state = state
        self._transport = transport
        self._wait = 0.0
        self._headers = headers
        self._started = self._sent = Stopwatch()
        self._position: int | None = None
        self._late_grants = 0
        # The number of calls that may have left a grant or a place in a queue.
        self._unrefused = 0

    @property
    def needs_release(self) -> bool:
        return self._unrefused > 0

    async def run(self, started: Stopwatch, limit: float) -> None:
        """Starts the lease or raises. Waits in this process while enough others wait for the same lock."""
        self._started, self._wait, transport = started, limit, self._transport
        # Without its secret key, the serialized request identifies the lock, and so the local queue.
        fields: dict[str, Any] = {**self.identity, "key": ""}
        target = pb.ReleaseRequest(**fields).SerializeToString()
        with transport.queues.setdefault(target, Turnstile(transport.loop, WAITERS_AT_SERVER)).ticket() as turn:
            await wait(turn, self._left)
            while not await self._take_turn():
                pass

    @property
    def _left(self) -> float:
        return max(0, self._wait - self._started.elapsed)

    async def _take_turn(self) -> bool:
        """Makes one waiting call. While too many others are open, tries without waiting from time to time."""
        age, transport = self._started.elapsed, self._transport
        # The lowest rank goes first: the newest of the new waits, and then the old waits in order of arrival.
        with transport.waiting_calls.ticket(age - monotonic() if age < NEW_WAIT else math.inf) as turn:
            while not turn.done():
                if await self._ask(may_wait=False):
                    return True
                pause = max(MIN_POLL_INTERVAL, len(transport.waiting_calls.queue) / POLLS_PER_SECOND)
                await wait(turn, min(pause, self._left))
            return await self._ask(may_wait=True)

    async def _ask(self, *, may_wait: bool) -> bool:
        """Returns whether the lease has started, or raises if the wait is over."""
        request = self.request

        def next_try() -> pb.AcquireRequest:
            self._sent = Stopwatch()
            request.wait_ms = math.ceil(min(self._left, MAX_WAIT) * 1000) if may_wait else 0
            request.report_waiting = request.wait_ms > 0
            if self._wait > 0:
                request.waited_ms = int(min(self._started.until(self._sent), MAX_WAIT) * 1000)
            self._unrefused += 1
            return request

        def timeout() -> float:
            # Short calls find a silent server quickly. Longer ones make a long wait cheap for the servers.
            longest = min(2 * self._started.elapsed, self._left, MAX_ACQUIRE_TIMEOUT) if may_wait else 0
            return max(CALL_TIMEOUT, longest)

        try:
            response = await self._transport.call(
                next_try, persist=lambda: self._left > 0, timeout=timeout, headers=self._headers, is_waiting=may_wait
            )
        except UnavailableError:
            raise
        except HoldfastError as error:
            self._unrefused -= 1
            if isinstance(error, HeldError):
                # This call did not cover the whole wait: it did not wait at all, or hit the server's limit of a day.
                if self._left > 0 and request.wait_ms in (0, MAX_WAIT * 1000):
                    return False
                error.position = self._position
            raise
        if response.HasField("waiting"):
            self._position = response.waiting.position or self._position
            log.debug("waiting for %s at position %s", self.state.label, self._position)
            return False
        if self._accept(response):
            return True
        await sleep(backoff(self._late_grants, POLL_INTERVAL))
        return False

    def _accept(self, grant: pb.AcquireResponse) -> bool:
        """Starts the lease if more than a third of its validity is left. Returns whether it has started."""
        # A waiter's validity includes its wait, and so can exceed the TTL.
        full = min(grant.valid_ms, self.request.ttl_ms or math.inf, self.request.max_hold_ms or math.inf) / 1000
        if grant.valid_ms / 1000 - self._sent.elapsed > full / 3:
            self.state.start(grant, self._sent)
            return True
        # Repeating the call renews a grant that arrived too late to be extended.
        self._late_grants += 1
        if self._late_grants >= MAX_LATE_GRANTS and self._left == 0:
            raise UnavailableError("server unavailable: grants arrive with too little validity left; raise ttl")
        return False


def _identity_of(request: pb.AcquireRequest) -> dict[str, Any]:
    names = ("names", "shared_names", "permit", "namespace", "key")
    return {field.name: value for field, value in request.ListFields() if field.name in names}
