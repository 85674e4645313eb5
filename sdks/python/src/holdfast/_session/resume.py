"""Moves the leases and requests of a session to a new stream."""

import math

from .._runtime import clock
from ..v1.client_frame_pb2 import ClientFrame, Resume, ResumeEntry
from ..v1.server_frame_pb2 import Resumed, ResumedLease
from .request import ENVELOPE_BYTES, MAX_PAYLOAD_BYTES, Request
lazy from .session import Session
lazy from .stream import Stream

BEATS_PER_TTL = 6


def resume(session: Session, stream: Stream) -> None:
    """Lists every request. Once the store has a lease's new secret, the previous server cannot affect that lease."""
    entries: list[ResumeEntry] = []
    size = 0
    for request in sorted(session.sent.values(), key=lambda request: request.number):
        request.held_after = request.release_id = 0
        # This server knows no TTL yet, and may freeze before it has announced a fitting interval.
        if request.stage == "held" and request.ttl / BEATS_PER_TTL < stream.heartbeats.interval:
            stream.heartbeats.set_interval(request.terms.ttl_ms // BEATS_PER_TTL)
        entry = _entry_of(request)
        entry_size = entry.ByteSize() + ENVELOPE_BYTES
        if (size := size + entry_size) > MAX_PAYLOAD_BYTES:
            stream.send(ClientFrame(resume=Resume(entries=entries)))
            entries, size = [], entry_size
        entries.append(entry)
    stream.send(ClientFrame(resume=Resume(entries=entries, last=True)))


def _entry_of(request: Request) -> ResumeEntry:
    entry = ResumeEntry(request_id=request.id, claim=ResumeEntry.CLAIM_GIVEN_UP, lost=request.reports_loss)
    request.fill(entry.acquire)
    if request.grant:
        entry.held_ms = max(0, math.ceil((clock.monotonic() - request.held_since) * 1000))
    if request.grant and request.stage == "held":
        entry.claim, entry.lease_id = ResumeEntry.CLAIM_HELD, request.grant.lease_id
        entry.tokens.extend(request.grant.tokens)
    elif request.stage == "open":
        entry.claim = ResumeEntry.CLAIM_OPEN
        entry.waited_ms = max(0, int((clock.monotonic() - request.started.monotonic) * 1000))
    return entry


def on_resumed(session: Session, stream: Stream, resumed: Resumed) -> None:
    for result in resumed.leases:
        is_gone = result.outcome in (ResumedLease.OUTCOME_LOST, ResumedLease.OUTCOME_RELEASED)
        request = session.sent.get(result.request_id)
        # A `Release` that followed the resume gets an answer of its own.
        if not request or request.stage == "open" or request.release_id:
            continue
        if request.stage == "given up":
            session.leases.settle(request, None if is_gone else session.unconfirmed())
        # `Lost` may have overtaken this frame.
        elif is_gone or request.is_lost:
            session.leases.on_lost(request)
        else:
            # If the outcome is unknown, the deadline stands, and the server tries again at each heartbeat.
            request.held_after = session.last_id
            if result.outcome == ResumedLease.OUTCOME_HELD:
                session.failover.on_store_answer()
                request.secrets.confirm(clock.monotonic() + 2 * request.ttl)
                session.leases.extend(request, stream.validity(result.validity.anchor, result.validity.duration_ms))
