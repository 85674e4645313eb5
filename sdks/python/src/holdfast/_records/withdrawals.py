"""Deletes the records of abandoned attempts, which would report an unknown outcome for work that never began."""

from dataclasses import dataclass
from typing import Any

from .._errors import HoldfastError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import sleep, wait
from .._transport.transport import Transport
from ..v1.idempotency_service_pb2 import FailRequest, IntentAttempt

MAX_ENTRIES = 10_000
RETRY_FOR = 300.0
PAUSE = 0.5
# Exceeds the deadline of a `Begin`, which can still write the record after an early withdrawal has found none.
BEGIN_ENDS_WITHIN = 6.0
# How long `close` waits for the answer to a withdrawal.
LAST_TRY_WAIT = 1.0


@dataclass
class Entry:
    request: FailRequest
    added: Stopwatch
    is_acknowledged: bool = False


class Withdrawals:
    """One queue for each client. Runs on the client's loop, and makes one call at a time."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        # By lease id.
        self._entries: dict[str, Entry] = {}
        self._is_running = False

    def add(self, request: FailRequest) -> None:
        if len(self._entries) < MAX_ENTRIES:
            self._entries[request.attempt.lease_id] = Entry(request, Stopwatch())
        if not self._is_running:
            self._is_running = True
            self._transport.loop.spawn(self._run())

    def find(self, lease_id: str) -> IntentAttempt | None:
        """Returns the attempt under this lease if its withdrawal is pending. Any thread may call this."""
        entry = self._entries.get(lease_id)
        return entry.request.attempt if entry else None

    async def try_after(self, begin: Future[Any] | None, attempt: IntentAttempt) -> None:
        """Withdraws an attempt of a client that is closing, once its `Begin` has ended."""
        if begin:
            await wait(begin)
        await self._try(Entry(FailRequest(attempt=attempt), Stopwatch()))

    async def finish(self) -> None:
        """Makes a last try for each withdrawal, until one fails or is late."""
        for entry in self._entries.copy().values():
            outcome = self._transport.loop.spawn(self._try(entry)).outcome
            if not (await wait(outcome, LAST_TRY_WAIT) and outcome.result()):
                return

    async def _send(self) -> None:
        """Sends the withdrawals that are due, until one fails."""
        for lease_id, entry in self._entries.copy().items():
            is_last = entry.added.elapsed >= BEGIN_ENDS_WITHIN
            if (is_last or not entry.is_acknowledged) and not await self._try(entry):
                return
            if is_last:
                self._entries.pop(lease_id, None)

    async def _run(self) -> None:
        while self._entries:
            await sleep(PAUSE)
            self._entries = {key: entry for key, entry in self._entries.items() if entry.added.elapsed < RETRY_FOR}
            await self._send()
        self._is_running = False

    async def _try(self, entry: Entry) -> bool:
        try:
            await self._transport.call(lambda: entry.request)
        except HoldfastError:
            return False
        entry.is_acknowledged = True
        return True
