"""Requests from their grant to their confirmed release. The holder decides by its own clock when a lease is lost."""

import math
import re
from collections.abc import Callable
from functools import partial

from .._errors import HoldfastError, LeaseLostError
from .._locks.timeline import abort_margin
from .._runtime import clock
from .._runtime.loop import COARSE_RESOLUTION
from ..v1.client_frame_pb2 import ClientFrame, Release
from ..v1.server_frame_pb2 import Extended, Granted, Released
from .failures import is_transient
from .request import Request, Validity
from .secrets import Secrets
from .stream import Stream
lazy from .session import Session

# The groups are the last eight bytes of a UUID, as in 0198f2c5-7b1a-7c3e-9f20-4d5e6f708192.
LEASE_ID = re.compile(r".{19}([\da-f]{4})-([\da-f]{12})", re.ASCII | re.IGNORECASE)


class Leases:
    def __init__(self, session: Session) -> None:
        self._session = session

    def earliest_deadline(self, share: float = 0) -> float:
        """Returns when the first lease that a move could save has only this share of its TTL left."""
        now = clock.monotonic()
        held = (request for request in self._session.sent.values() if request.stage == "held" and not request.is_ending)
        times = (lease.validity.deadline - share * lease.ttl for lease in held if lease.validity.deadline > now)
        return min(times, default=math.inf)

    @property
    def has_movable(self) -> bool:
        return self.earliest_deadline() < math.inf

    def on_granted(self, stream: Stream, request_id: int, grant: Granted) -> None:
        self._session.failover.on_store_answer()
        if not (request := self._session.sent.get(request_id)):
            stream.send(ClientFrame(release=Release(request_id=request_id)))
        elif request.stage == "open":
            self._begin(stream, request, grant)
        elif request.stage == "held":
            if request.grant and grant.lease_id == request.grant.lease_id:
                self.extend(request, stream.validity(grant.validity.anchor, grant.validity.duration_ms))
        elif not request.release_id:
            request.grant, request.held_since = grant, clock.monotonic()
            stream.send_release(request)

    def _begin(self, stream: Stream, request: Request, grant: Granted) -> None:
        session, terms = self._session, request.terms
        validity = stream.validity(grant.validity.anchor, grant.validity.duration_ms)
        lease_id = LEASE_ID.fullmatch(grant.lease_id)
        margin = abort_margin(min(grant.ttl_ms, terms.max_hold_ms or math.inf) / 1000)
        if not validity or not lease_id or not grant.tokens or validity.duration - validity.sent.elapsed <= margin:
            return self._discard(request, grant)
        session.waits.end(request)
        request.stage, terms.ttl_ms = "held", grant.ttl_ms
        request.grant, request.validity, request.held_after = grant, validity, session.last_id
        request.hash = int(lease_id[1] + lease_id[2], 16)
        # The grant was made between these two moments. A maximum hold must not end late, nor a minimum hold early.
        request.held_since = clock.monotonic() if terms.hold_least_ms else validity.sent.monotonic
        request.holder.on_granted(grant, validity, margin)

    def _discard(self, request: Request, grant: Granted) -> None:
        """Releases a useless grant, which keeps the id and the secrets. The caller starts over."""
        session = self._session
        useless = Request(session.loop, request.holder, request.terms, request.started, 0, request.persist)
        useless.id, useless.grant, useless.held_since = request.id, grant, clock.monotonic()
        useless.stage, useless.secrets, request.secrets = "held", request.secrets, Secrets()
        session.waits.withdraw(request)
        session.sent[useless.id] = useless
        self.release(useless, None)
        session.waits.retry(request, session.unavailable("grants arrive with too little validity left; raise ttl"))

    def on_extended(self, stream: Stream, extended: Extended) -> None:
        session = self._session
        if extended.store_unavailable:
            stream.outage_at = clock.monotonic()
            self.report_obstacle(session.unavailable("store unavailable", "STORE_UNAVAILABLE"))
            session.failover.on_store_failure(is_outage=True)
        for group in extended.groups:
            session.failover.on_store_answer()
            validity = stream.validity(extended.anchor, group.duration_ms)
            for request in filter(None, map(session.sent.get, group.request_ids)):
                self.extend(request, validity)

    def extend(self, request: Request, validity: Validity | None) -> None:
        """Never moves a deadline back.

        A newer answer is passed on even if it ends no later, because that shows the holder a maximum hold.
        """
        last = request.validity
        if not validity or request.stage != "held" or request.is_lost:
            return
        if validity.sent.monotonic > last.sent.monotonic or validity.deadline > last.deadline:
            older, newer = (last, validity) if validity.sent.monotonic > last.sent.monotonic else (validity, last)
            request.validity = Validity(newer.sent, max(newer.duration, older.duration - older.sent.until(newer.sent)))
            request.holder.on_extended(request.validity)

    def report_obstacle(self, failure: HoldfastError) -> None:
        for request in self._session.sent.values():
            if request.stage == "held" or request.on_released:
                request.holder.on_obstacle(failure)

    def on_revoke_requested(self, request: Request) -> None:
        if request.stage == "held":
            request.is_ending = True
            request.holder.on_revoke_requested()

    def on_lost(self, request: Request, *, was_revoked: bool = False) -> None:
        if request.stage != "held":
            return
        request.held_after, request.is_ending, request.is_lost = 0, True, True
        # The other names of a lease stay taken until its holder releases it.
        if len(request.terms.resources) == 1:
            self.forget(request, None)
        request.holder.on_lost(was_revoked=was_revoked)

    def release(self, request: Request, done: Callable[[HoldfastError | None], object] | None) -> None:
        """Releases a lease, also a lost one, or withdraws a request. Calls `done` once, when that has an answer."""
        session = self._session
        request.on_released = done
        if request.stage in ("unsent", "open"):
            session.waits.cancel(request)
        elif request.stage == "held":
            self.give_up(request)
            if stream := session.link.current:
                stream.send_release(request)
        if request.stage == "forgotten" or request in session.unsettled:
            self._report(request, self.failure_of(Released.OUTCOME_EXPIRED) if request.is_lost else None)

    def give_up(self, request: Request) -> None:
        """Keeps a request in every resume for as long as it may hold a lock."""
        request.stage, request.held_after = "given up", 0
        ttl = request.ttl or self._session.limits.default_ttl_ms / 1000
        request.end_timer.set(ttl, partial(self._on_unanswered, request), COARSE_RESOLUTION)

    def _on_unanswered(self, request: Request) -> None:
        session = self._session
        # The embedded store restores a lease for a whole TTL at a restart, so an outage does not end it.
        if request.grant and not session.link.current and is_transient(session.link.failure):
            self.give_up(request)
            self._report(request, session.unconfirmed())
        else:
            self.forget(request, session.unconfirmed())

    def failure_of(self, outcome: int) -> HoldfastError | None:
        if outcome == Released.OUTCOME_EXPIRED:
            return LeaseLostError("it had ended before its release")
        return None if outcome == Released.OUTCOME_RELEASED else self._session.unconfirmed()

    def settle(self, request: Request, failure: HoldfastError | None) -> None:
        """Reports a server's answer to a release.

        After a transient failure, the server may never reach its store again, so the request stays listed for the next
        one. The limit on such requests keeps a resume within the server's limit on entries.
        """
        session = self._session
        session.unsettled.discard(request)
        if is_transient(failure) and 2 * len(session.unsettled) < session.limits.max_requests_per_session:
            session.unsettled.add(request)
            self._report(request, failure)
        else:
            self.forget(request, failure)

    def forget(self, request: Request, failure: HoldfastError | None) -> None:
        request.stage = "forgotten"
        request.end_timer.stop()
        self._session.unsettled.discard(request)
        del self._session.sent[request.id]
        self._report(request, failure)

    @staticmethod
    def _report(request: Request, failure: HoldfastError | None) -> None:
        done, request.on_released = request.on_released, None
        if done:
            done(failure)
