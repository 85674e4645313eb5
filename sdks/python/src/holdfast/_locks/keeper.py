"""Extends and releases the locks of a client without a session, in batches. Runs on the client's loop.

A try is overdue when its server has been silent for longer than the lock's `patience`. The next server is then asked
too, as far as `OverlapBudget` allows. A route is a number that selects a server; `route + 1` selects the next one.
"""

import json
import math
from collections import OrderedDict
from functools import partial
from typing import Any

from .._errors import HoldfastError, LeaseLostError, LossCause, UnavailableError
from .._runtime.clock import Stopwatch
from .._runtime.loop import POLL_INTERVAL, TIMER_RESOLUTION, Task, sleep, wait
from .._transport.endpoint import unavailable
from .._transport.transport import Transport, backoff
from ..v1 import lock_service_pb2 as pb
from .acquisition import Acquisition
from .overlap import OverlapBudget
from .releasing import DueRelease
from .timeline import MIN_INTERVAL, extension_delay, extension_patience, patience_while_slow
from .unary_request import UnaryRequest

RELEASE_TIMEOUT = 2.0
# Calls that a frozen server keeps must not hold up the rest, so a call counts as recent only for a multiple of
# the latest answer's time. A fixed time would send ever more calls to servers that are merely overloaded.
RECENT_FACTOR = 4
MAX_RECENT_CALLS = 32
# Further releases wait and form a batch, because a call costs both sides far more than an entry does.
MAX_RECENT_RELEASE_CALLS = 2
MAX_OPEN_CALLS = 192
# Overdue calls stay open beside those, because a slow answer still counts.
MAX_OVERDUE_CALLS = 64
MAX_BATCH_ENTRIES = 500
MAX_BATCH_BYTES = 60_000
# The most that an entry takes in JSON beside its names and its namespace.
ENTRY_BYTES = 150
# A proxy may have no route for `BatchLocks`. Single calls cost far more, so they start only after this many refusals in
# a row, and last for a limited time.
MAX_BATCH_REFUSALS = 10
SINGLE_CALLS_TIMEOUT = 60.0
# How many releases may stay unconfirmed beyond their TTL. Requests without a grant get less room, because an outage
# keeps adding them, and only the first can have reached a server.
MAX_LATE_RELEASES = 10_000
MAX_LATE_WITHDRAWALS = 100
TRANSIENT_REASONS = {"STORE_UNAVAILABLE", "DRAINING", "LIMIT_REACHED", "INTERNAL"}


class Entry:
    """One lock from its first call to its release."""

    def __init__(self, acquire: UnaryRequest) -> None:
        self.state = acquire.state
        self.acquire = acquire
        self.size = ENTRY_BYTES + len(json.dumps([self.state.namespace, self.state.names]))
        self.request: Any = pb.ExtendRequest(**acquire.identity, ttl_ms=acquire.request.ttl_ms)
        self.failures = self.batch_refusals = 0
        # How many tries in a row were overdue.
        self.overdue_tries = 0
        # Identifies the latest try. Only its failure leads to another.
        self.tried: Stopwatch | None = None
        self.releasing_since: Stopwatch | None = None
        # The key now holds another lease, from a late copy of its `Acquire`. A release would end that lease.
        self.is_superseded = False

    @property
    def patience(self) -> float:
        """How long a try may take before the next one starts."""
        if self.releasing_since:
            return RELEASE_TIMEOUT
        return extension_patience(self.state.remaining())


class Keeper:
    """Acquires each lock, extends it while it is held, and releases it however its `LeaseState` ends."""

    def __init__(self, transport: Transport, client_name: str) -> None:
        self._loop = transport.loop
        self._client_name = client_name
        self._transport = transport
        self._extensions: OrderedDict[Entry, None] = OrderedDict()
        self._releases: OrderedDict[Entry, None] = OrderedDict()
        self._late_releases: set[Entry] = set()
        self._overdue: set[Task[None]] = set()
        self._recent_calls = self._recent_release_calls = self._open_calls = 0
        # How long the latest answer took, in seconds.
        self._answer_time = 0.0
        self._budget = OverlapBudget()
        self._will_flush = False
        # For each address, the time since it was found to lack `BatchLocks`.
        self._refused_batch: dict[str, Stopwatch] = {}
        self._is_closed = False

    def add(self, acquisition: Acquisition) -> None:
        """Acquires the lock, and keeps it until its state ends."""
        entry = Entry(UnaryRequest(self._transport, acquisition.state, self._client_name, acquisition._headers))

        async def take(started: Stopwatch, limit: float, _persist: object) -> None:
            await entry.acquire.run(started, limit)
            self._schedule(entry)

        acquisition.start(self._transport, take, partial(self._on_end, entry))

    async def close(self) -> None:
        self._is_closed = True

    def _schedule(self, entry: Entry) -> None:
        """Plans the next extension. Rounding its time puts many locks into one batch."""
        entry.failures, entry.tried, entry.overdue_tries, entry.batch_refusals = 0, None, 0, 0
        self._extensions.pop(entry, None)
        if (remaining := entry.state.remaining()) > 0:
            # The resolution is a power of two, so that locks with similar TTLs round to the same times.
            resolution = max(2.0 ** math.floor(math.log2(remaining / 16)), TIMER_RESOLUTION)
            delay = min(max(extension_delay(remaining) - resolution / 2, MIN_INTERVAL), remaining)
            self._loop.set_timer(entry, delay, partial(self._enqueue, entry), resolution)

    def _on_end(self, entry: Entry) -> None:
        """Turns the entry into a release."""
        entry.failures, entry.tried = 0, None
        self._extensions.pop(entry, None)
        entry.request = pb.ReleaseRequest(**entry.acquire.identity, lost=entry.state.counts_as_lost)
        self._loop.clear_timer(entry)
        if entry.acquire.needs_release:
            DueRelease(self._loop, entry.state, partial(self._release, entry)).plan()
        else:
            self._finish(entry)

    def _release(self, entry: Entry) -> None:
        if entry.is_superseded:
            self._finish(entry)
        else:
            entry.releasing_since = Stopwatch()
            self._enqueue(entry)

    def _finish(self, entry: Entry) -> None:
        entry.tried = None
        self._loop.clear_timer(entry)
        self._releases.pop(entry, None)
        self._late_releases.discard(entry)
        entry.state.released.set_result()

    def _enqueue(self, entry: Entry) -> None:
        if entry.releasing_since:
            self._releases[entry] = None
        elif entry.state.postpones_extension():
            self._loop.set_timer(entry, MIN_INTERVAL, partial(self._enqueue, entry))
        elif (remaining := entry.state.remaining()) > 0:
            self._extensions[entry] = None
            # Ends the lease if no answer comes.
            self._loop.set_timer(entry, remaining, partial(self._enqueue, entry))
        if not self._will_flush:
            self._will_flush = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._will_flush = False
        while (self._extensions or self._releases) and not self._is_closed:
            if self._recent_calls >= MAX_RECENT_CALLS or self._open_calls >= MAX_OPEN_CALLS:
                break
            route = self._transport.route
            refused = self._refused_batch.get(self._transport.address_of(route))
            limit = 1 if refused and refused.elapsed < SINGLE_CALLS_TIMEOUT else MAX_BATCH_ENTRIES
            if not self._extensions and limit > 1 and self._recent_release_calls >= MAX_RECENT_RELEASE_CALLS:
                break
            due = self._extensions or self._releases
            batch = [due.popitem(last=False)[0]]
            size = batch[0].size
            while due and len(batch) < limit and (size := size + next(iter(due)).size) < MAX_BATCH_BYTES:
                batch.append(due.popitem(last=False)[0])
            self._send(route, batch)

    def _send(self, route: int, batch: list[Entry]) -> None:
        """Makes one try, with two calls once every address, and at least two tries, have been overdue.

        Behind a balancer, any one call may reach the frozen server again. Sending two calls earlier would triple the
        load of the remaining servers just when a server's clients move.
        """
        sent, patience = Stopwatch(), [self._patience(entry) for entry in batch]
        for entry in batch:
            entry.tried = sent
        requests = [entry.request for entry in batch]
        single_tries = max(2, len(self._transport.addresses))
        is_double = any(entry.overdue_tries >= single_tries for entry in batch) and self._budget.take()
        routes = [route, route + 1] if is_double else [route]
        tries = [self._loop.spawn(self._try(to, batch, requests, sent, patience)) for to in routes]
        releasing = batch[0].releasing_since is not None
        self._recent_calls += 1
        self._recent_release_calls += releasing
        self._open_calls += 1
        self._loop.spawn(self._supervise(route, batch, tries, sent, min(patience), releasing))

    def _patience(self, entry: Entry) -> float:
        """Gives the first try of an extension more time while answers are slow."""
        if entry.failures or entry.releasing_since:
            return entry.patience
        return max(entry.patience, patience_while_slow(entry.state.remaining(), self._answer_time))

    async def _supervise(
        self, route: int, batch: list[Entry], tries: list[Task[None]], sent: Stopwatch, patience: float, releasing: bool
    ) -> None:
        """Tries the next server if this one is slow and the budget allows it, but still accepts its answer."""
        await wait(tries[0].outcome, min(max(MIN_INTERVAL, RECENT_FACTOR * self._answer_time), patience))
        self._recent_calls -= 1
        self._recent_release_calls -= releasing
        self._flush()
        for task in tries:
            await wait(task.outcome, patience - sent.elapsed)
        # `entry.tried is sent` means that the entry still waits for this try.
        while any(entry.tried is sent for entry in batch) and not self._budget.take():
            await sleep(MIN_INTERVAL)
        if not tries[0].outcome.done() and any(entry.tried is sent for entry in batch):
            self._transport.avoid(route)
        for task in [task for task in tries if not task.outcome.done()]:
            for entry in [entry for entry in batch if entry.tried is sent]:
                entry.overdue_tries += 1
                self._retry(entry, sent, at_once=True)
            if len(self._overdue) < MAX_OVERDUE_CALLS and any(entry.overdue_tries for entry in batch):
                self._overdue.add(task)
                task.outcome.add_done_callback(partial(self._overdue.discard, task))
            else:
                task.cancel()
        self._open_calls -= 1
        self._flush()

    async def _try(
        self, route: int, batch: list[Entry], requests: list[Any], sent: Stopwatch, patience: list[float]
    ) -> None:
        results: list[Any]
        try:
            results = await self._call(route, requests, 4 * max(patience))
            # An answer that another server has overtaken does not mean that all are slow.
            if any(entry.tried or entry.failures for entry in batch):
                self._answer_time = sent.elapsed
                is_overlapped = any(entry.overdue_tries for entry in batch)
                if is_overlapped and not any(isinstance(result, UnavailableError) for result in results):
                    self._transport.return_to(route)
            if sent.elapsed <= min(patience):
                self._budget.note_prompt_answer()
        except HoldfastError as error:
            if len(batch) > 1 and error._code == "UNIMPLEMENTED":
                for entry in batch:
                    if entry.tried is sent:
                        entry.batch_refusals += 1
                        if entry.batch_refusals >= MAX_BATCH_REFUSALS:
                            self._refused_batch[self._transport.address_of(route)] = Stopwatch()
                        entry.tried = None
                        self._enqueue(entry)
                return
            results = [error] * len(batch)
        except Exception as error:
            results = [UnavailableError(f"client failure: {error!r}")] * len(batch)
        for entry, request, result in zip(batch, requests, results, strict=True):
            if isinstance(result, pb.ReleaseResponse) and result.outcome != pb.ReleaseResponse.OUTCOME_RELEASED:
                # This server cannot reach its store, so the next try must go to another.
                result = unavailable(self._transport.address_of(route), "the release is not confirmed")
            if isinstance(result, HoldfastError):
                self._transport.note_failure(route, result)
            # An extension can be answered after its lease has ended.
            if request is entry.request:
                (self._on_release if entry.releasing_since else self._on_extension)(entry, result, sent)

    async def _call(self, route: int, requests: list[Any], timeout: float) -> list[Any]:
        """Returns a response or an error for each request."""
        if len(requests) == 1:
            return [await self._transport.send(route, requests[0], timeout)]
        field = "extensions" if isinstance(requests[0], pb.ExtendRequest) else "releases"
        fields: dict[str, Any] = {field: requests}
        response = await self._transport.send(route, pb.BatchLocksRequest(**fields), timeout)
        address = self._transport.address_of(route)
        if len(results := getattr(response, field)) != len(requests):
            raise unavailable(address, "the answer does not match the batch")
        return [r.response if r.HasField("response") else _error_of(address, r.error) for r in results]

    def _on_extension(self, entry: Entry, result: pb.ExtendResponse | HoldfastError, sent: Stopwatch) -> None:
        if isinstance(result, pb.ExtendResponse) and result.token != entry.state.grant.token:
            entry.is_superseded, result = True, LeaseLostError("its key holds another lease")
        if isinstance(result, LeaseLostError):
            how: LossCause = "revoked" if entry.state.revoke_requested else "expired"
            entry.state.lose(how, f"was ended by the server ({result})")
        elif isinstance(result, HoldfastError):
            # Even a refusal may pass, for example while a token is rotated.
            entry.state.last_failure = result
            self._retry(entry, sent)
        else:
            entry.state.renew(result, sent)
            self._schedule(entry)

    def _on_release(self, entry: Entry, result: pb.ReleaseResponse | HoldfastError, sent: Stopwatch) -> None:
        if isinstance(result, UnavailableError):
            entry.state.last_failure = result
            self._retry(entry, sent)
        else:
            self._finish(entry)

    def _retry(self, entry: Entry, sent: Stopwatch, *, at_once: bool = False) -> None:
        """A release is tried until a server answers, because the embedded store restores its leases at a restart.

        Once the grant's time has passed, nothing waits for that answer any more.
        """
        if entry.tried is not sent:
            return
        entry.failures, entry.tried = entry.failures + 1, None
        since = entry.releasing_since
        # The transport's `patience` is a count: the failures after which every server has had a try.
        if since and entry.failures >= self._transport.patience and since.elapsed > entry.state.grant.valid_ms / 1000:
            if len(self._late_releases) < (MAX_LATE_RELEASES if entry.state.is_granted else MAX_LATE_WITHDRAWALS):
                self._late_releases.add(entry)
            if entry not in self._late_releases:
                return self._finish(entry)
            entry.state.released.set_result()
        if at_once:
            return self._enqueue(entry)
        entry.overdue_tries = 0
        pause = backoff(entry.failures, min(entry.patience / 4, POLL_INTERVAL))
        # The coarse resolution keeps the entries of a failed batch together.
        self._loop.set_timer(entry, pause, partial(self._enqueue, entry), 4 * TIMER_RESOLUTION)


def _error_of(address: str, failure: pb.EntryError) -> HoldfastError:
    error: HoldfastError
    if failure.reason in TRANSIENT_REASONS:
        error = unavailable(address, failure.message)
    else:
        error = (LeaseLostError if failure.reason == "LEASE_LOST" else HoldfastError)(failure.message)
    error.reason = failure.reason
    return error
