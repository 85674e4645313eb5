"""Holds all locks of a client on one session. Runs on the client's background thread."""

import math
from collections.abc import Callable
from functools import partial

from .._errors import HoldfastError, LeaseLostError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import Timer, sleep, wait, warn
from .._session.request import Request, Validity
from .._session.session import Options, Session
from .._transport.transport import RETURN_INTERVAL, Transport
from ..v1.client_frame_pb2 import LOCK_MODE_SHARED, Acquire, Permit
from ..v1.lock_service_pb2 import AcquireRequest, AcquireResponse, ExtendResponse
from ..v1.server_frame_pb2 import Granted
from .acquisition import Acquisition
from .releasing import DueRelease
from .timeline import MIN_INTERVAL


class SessionKeeper:
    def __init__(self, transport: Transport, options: Options) -> None:
        self._transport = transport
        self._session = Session(transport.loop, transport.dialer().dial, options)
        if options.prefer_first:
            transport.loop.spawn(self._keep_returning())

    def add(self, acquisition: Acquisition) -> None:
        """Acquires the lock, and keeps it until its state ends."""
        holder = SessionHolder(self._session, acquisition)
        acquisition.start(self._transport, holder.take, holder.on_end)

    async def close(self) -> None:
        await self._session.close()

    async def _keep_returning(self) -> None:
        """Moves the session to the first server that is ready."""
        link = self._session.link
        while True:
            await sleep(RETURN_INTERVAL)
            if (server := await self._transport.find_ready(link.server)) is not None:
                link.return_to(server)


class SessionHolder:
    """Passes what the session reports about one lock on to its `LeaseState`."""

    def __init__(self, session: Session, acquisition: Acquisition) -> None:
        self._session, self._state, self._headers = session, acquisition.state, acquisition._headers
        # The latest request, and the future of its grant.
        self._request: Request | None = None
        self._decided: Future[None] = Future()
        self._timer = Timer(session.loop)

    async def take(self, started: Stopwatch, limit: float, persist: Callable[[], bool]) -> None:
        if self._request:
            self._decided = Future()
        terms = _terms_of(self._state.request, self._headers)
        self._request = Request(self._session.loop, self, terms, started, limit, persist)
        self._session.acquire(self._request)
        await wait(self._decided)
        self._decided.result()

    def on_failed(self, failure: HoldfastError) -> None:
        self._decided.set_exception(failure)

    def on_granted(self, grant: Granted, validity: Validity, margin: float) -> None:
        response = AcquireResponse(
            token=grant.tokens[0], lease_id=grant.lease_id, slot=grant.slot, valid_ms=_valid_ms(validity)
        )
        if grant.HasField("slots"):
            response.slots.indexes.extend(grant.slots.indexes)
        self._state.start(response, validity.sent, margin, grant.ttl_ms)
        self._decided.set_result()
        self._watch()

    def on_extended(self, validity: Validity) -> None:
        if self._state.postpones_extension():
            # The server extends every lease of the session, so this one ends by the client's clock, and is released.
            self._timer.set(MIN_INTERVAL, partial(self.on_extended, validity))
        else:
            self._state.renew(ExtendResponse(valid_ms=_valid_ms(validity)), validity.sent)
            self._watch()

    def _watch(self) -> None:
        """Ends the lease if no extension comes."""
        if (remaining := self._state.remaining()) > 0:
            self._timer.set(remaining, self._watch)

    def on_obstacle(self, failure: HoldfastError) -> None:
        self._state.last_failure = failure

    def on_revoke_requested(self) -> None:
        self._state.note_revocation()

    def on_lost(self, *, was_revoked: bool) -> None:
        if was_revoked:
            self._state.note_revocation()
        # A lease that has already run out by the client's clock keeps that cause.
        self._state.remaining()
        self._state.lose("revoked" if self._state.revoke_requested else "expired", "was ended by the server")

    def on_end(self) -> None:
        self._timer.stop()
        DueRelease(self._session.loop, self._state, self._release).plan()

    def _release(self) -> None:
        request, self._request = self._request, None
        if request:
            request.reports_loss = self._state.counts_as_lost
            self._session.leases.release(request, self._on_released)
        else:
            self._state.released.set_result()

    def _on_released(self, failure: HoldfastError | None) -> None:
        state = self._state
        if isinstance(failure, LeaseLostError) and state.is_granted and not state.was_lost:
            self._session.loop.call_soon(partial(warn, state.note_loss_at_release()))
        state.released.set_result()


def _valid_ms(validity: Validity) -> int:
    return math.floor(validity.duration * 1000)


def _terms_of(lock: AcquireRequest, trace: dict[str, str]) -> Acquire:
    """Converts the description of a lock. There, 0 stands for a field that is not set."""
    terms = Acquire(
        ttl_ms=lock.ttl_ms or None,
        max_hold_ms=lock.max_hold_ms or None,
        hold_least_ms=lock.hold_least_ms or None,
        value=lock.value or None,
        mode=LOCK_MODE_SHARED if lock.shared_names else None,
        traceparent=trace.get("traceparent"),
        tracestate=trace.get("tracestate"),
    )
    for name in lock.names or lock.shared_names or [lock.permit.name]:
        terms.resources.add(name=name)
    if lock.HasField("permit"):
        of, weight, capacity = lock.permit.of, lock.permit.weight or None, lock.permit.capacity or None
        terms.permit.CopyFrom(Permit(of=of, weight=weight, capacity=capacity, resizable=lock.permit.resizable))
    return terms
