"""One call of `LeaseService.Session`, with the state that does not outlive it."""

import bisect
import math
from collections.abc import Sequence
from typing import Protocol

from .._errors import HoldfastError
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from ..v1.client_frame_pb2 import ClientFrame, Close, Release
from ..v1.lease_service_pb2 import SessionRequest
from ..v1.server_frame_pb2 import Lost, Released, ServerFrame
from .failures import to_failure
from .heartbeats import OVERDUE_AFTER, Heartbeats
from .request import ENVELOPE_BYTES, Request, Validity
from .resume import on_resumed
lazy from .session import Session

MAX_MESSAGE_BYTES = 64 << 10
# A stream keeps at least this many send times, which are `SEND_TIME_GAP` or more apart.
KEPT_SEND_TIMES = 1 << 13
SEND_TIME_GAP = 0.005


class Connection(Protocol):
    """Carries one stream, and reports to its methods on the loop."""

    def send(self, message: bytes) -> None: ...

    def end(self) -> None: ...


class Stream:
    def __init__(self, session: Session, server: int, previous: Connection | None) -> None:
        # An index into the session's addresses.
        self.server = server
        self._session = session
        self._outbox: list[ClientFrame] = []
        # Each time is no later than the sending of the frames from its id on.
        self._first_ids: list[int] = []
        self._send_times: list[Stopwatch] = []
        # The requests whose `Release` is unanswered, by the id of that frame.
        self._releases: dict[int, Request] = {}
        self.has_sent_open = self.announced_resume = self.has_timed_out = False
        # Set if the move that made this stream was cancelled after `Open` had been sent.
        self.is_unwanted = False
        # Set if a GOAWAY came before a server had accepted the stream.
        self.is_dismissed = False
        self.server_id, self.opened_at = "", 0.0
        # When the server last reported that it cannot reach its store.
        self.outage_at = -math.inf
        self.ended: Future[None] = Future()
        self.heartbeats = Heartbeats(session, self)
        self.connection = session.dial(self, previous)

    def send(self, frame: ClientFrame, *, is_request: bool = True) -> int:
        """Gives a frame the next id, and queues it."""
        self._session.last_id = frame.id = self._session.last_id + 1
        self.queue(frame)
        if is_request:
            self.heartbeats.on_request()
        return self._session.last_id

    def send_release(self, request: Request) -> None:
        request.release_id = self.send(ClientFrame(release=Release(request_id=request.id, lost=request.reports_loss)))
        self._releases[request.release_id] = request

    def queue(self, frame: ClientFrame) -> None:
        if not self._outbox:
            # Actions that are ready to run add their frames to this message.
            self._session.loop.call_soon(self._flush)
        self._outbox.append(frame)

    def _flush(self) -> None:
        frames, self._outbox = self._outbox, []
        if not frames:
            return
        self._note_send_time(frames[0].id)
        start, size, limit = 0, 0, self._session.limits.max_frames_per_message
        for index, frame in enumerate(frames):
            frame_size = frame.ByteSize() + ENVELOPE_BYTES
            if index > start and (size + frame_size > MAX_MESSAGE_BYTES or index - start >= limit):
                self.connection.send(SessionRequest(frames=frames[start:index]).SerializeToString())
                start, size = index, 0
            size += frame_size
        self.connection.send(SessionRequest(frames=frames[start:]).SerializeToString())

    def _note_send_time(self, first_id: int) -> None:
        if not self._send_times or self._send_times[-1].elapsed >= SEND_TIME_GAP:
            if len(self._send_times) == 2 * KEPT_SEND_TIMES:
                del self._first_ids[:KEPT_SEND_TIMES], self._send_times[:KEPT_SEND_TIMES]
            self._first_ids.append(first_id)
            self._send_times.append(Stopwatch())

    def validity(self, anchor: int, duration_ms: int) -> Validity | None:
        """Counts a duration from the sending of a frame. Returns `None` if that moment is unknown."""
        later = bisect.bisect_right(self._first_ids, anchor)
        if later == 0 or anchor > self._session.last_id:
            return None
        return Validity(self._send_times[later - 1], duration_ms / 1000)

    def on_connected(self) -> None:
        """Reports that the stream can carry frames."""
        self._session.link.on_connected(self)

    def on_going_away(self) -> None:
        """Reports a GOAWAY. It may come from a proxy, behind which the stream keeps working."""
        self._session.link.on_going_away(self)

    def on_ended(self, failure: HoldfastError) -> None:
        """Reports that the stream has failed. Nothing is released because of that."""
        self._session.link.on_ended(self, failure)
        self.end()

    def on_message(self, frames: Sequence[ServerFrame]) -> None:
        """Only the current stream counts, and `Opened` makes a new stream the current one."""
        link = self._session.link
        # A message that was unread at a snapshot must not make the copies' streams look alive.
        link.drop_if_stale()
        self.heartbeats.on_message()
        if self is link.dialing and frames:
            link.on_opened(self, frames[0].opened)
        for frame in frames:
            if self is link.current:
                self._dispatch(frame)
        # This comes last, because a frame may have required the move.
        if self is link.current:
            link.on_answer()

    def _dispatch(self, frame: ServerFrame) -> None:
        session, heartbeats = self._session, self.heartbeats
        leases, sent = session.leases, session.sent
        match frame.WhichOneof("kind"):
            case "granted":
                granted = frame.granted
                heartbeats.push_seen = granted.push
                heartbeats.set_interval(granted.heartbeat_interval_ms)
                leases.on_granted(self, frame.id, granted)
            case "released":
                if (outcome := frame.released.outcome) == Released.OUTCOME_UNKNOWN:
                    session.failover.on_failed_store_call()
                self._on_released(frame.id, leases.failure_of(outcome))
            case "queued" if request := sent.get(frame.id):
                session.waits.on_queued(request, frame.queued)
            case "denied" if request := sent.get(frame.id):
                session.waits.on_denied(request, frame.denied)
            case "failed":
                failure = to_failure(session.server_name, frame.failed.status)
                if failure.reason == "STORE_UNAVAILABLE":
                    session.failover.on_failed_store_call()
                if request := sent.get(frame.id):
                    session.waits.on_failed(request, failure)
                self._on_released(frame.id, failure)
            case "extended":
                heartbeats.set_interval(frame.extended.heartbeat_interval_ms)
                leases.on_extended(self, frame.extended)
            case "held_list_requested":
                heartbeats.list_held(frame.id)
            case "resumed":
                heartbeats.push_seen = frame.resumed.push
                heartbeats.set_interval(frame.resumed.heartbeat_interval_ms)
                on_resumed(session, self, frame.resumed)
            case "lost":
                heartbeats.push_seen = frame.lost.push
                if request := sent.get(frame.lost.request_id):
                    leases.on_lost(request, was_revoked=frame.lost.reason == Lost.REASON_REVOKED)
            case "revoke_requested" if request := sent.get(frame.revoke_requested.request_id):
                leases.on_revoke_requested(request)
            case "draining":
                session.link.on_draining()

    def _on_released(self, frame_id: int, failure: HoldfastError | None) -> None:
        if (request := self._releases.pop(frame_id, None)) and request.stage == "given up":
            self._session.leases.settle(request, failure)

    def close(self) -> None:
        """Lets the server end the stream, because a cancellation would show as an error in its traces."""
        self.heartbeats.stop()
        self.send(ClientFrame(close=Close()), is_request=False)
        # Everything is released, so a silent server need not get long.
        self._session.loop.set_timer(self, OVERDUE_AFTER, self.end)

    def end(self) -> None:
        if not self.ended.done():
            self._session.loop.clear_timer(self)
            self.heartbeats.stop()
            self._outbox.clear()
            self.connection.end()
            self.ended.set_result()
