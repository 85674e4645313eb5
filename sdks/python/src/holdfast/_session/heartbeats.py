"""Has the leases of a stream extended, and notices a silent server."""

import math
from functools import partial

from .._runtime import clock
from .._runtime.clock import Stopwatch
from .._runtime.loop import Timer
from ..v1.client_frame_pb2 import ClientFrame, Heartbeat, HeldList
from .request import MAX_PAYLOAD_BYTES
lazy from .session import Session
lazy from .stream import Stream

MAX_UNANSWERED = 3
# A server answers a request, or reports its place in the queue, well within this time.
OVERDUE_AFTER = 1.0
# How long the server then has to answer a heartbeat.
PROBE_TIMEOUT = 1.5
# The part of a lease's TTL that must be left when the session leaves a silent server.
RESERVE_SHARE = 1 / 3
# An id takes at most ten bytes.
IDS_PER_FRAME = MAX_PAYLOAD_BYTES // 10
# A session without leases or waits ends after this time, because each worker process counts towards a server's limit.
IDLE_TIMEOUT = 30.0


class Heartbeats:
    def __init__(self, session: Session, stream: Stream) -> None:
        self._session, self._stream = session, stream
        self.interval = 0.0
        self.push_seen = 0
        # Since the latest message from the server.
        self._heard = Stopwatch()
        # The times of the latest heartbeat, of the oldest unanswered one, and of the session's latest use.
        self._beat_at = self._silent_since = self._used_at = 0.0
        # Counted, not timed, because after a stall of this process the answers may merely be unread.
        self._unanswered = 0
        self._beat_timer, self._silence_timer, self._overdue_timer = (Timer(session.loop) for _ in range(3))

    def start(self, interval_ms: int) -> None:
        self._beat_at = self._used_at = clock.monotonic()
        self.set_interval(interval_ms)

    def stop(self) -> None:
        for timer in (self._beat_timer, self._silence_timer, self._overdue_timer):
            timer.stop()

    @property
    def is_answer_overdue(self) -> bool:
        """Whether the answer to a heartbeat is missing by either clock, as after a pause of the whole process."""
        return self._heard.elapsed > self.interval + OVERDUE_AFTER

    @property
    def is_server_silent(self) -> bool:
        return self._unanswered > 0 and clock.monotonic() - self._silent_since >= OVERDUE_AFTER

    def set_interval(self, ms: int) -> None:
        """Counts a new interval from the latest heartbeat. 0 means unchanged."""
        if ms and ms / 1000 != self.interval:
            self.interval = ms / 1000
            self._beat_timer.set(self._beat_at + self.interval - clock.monotonic(), self._beat)

    def on_message(self) -> None:
        self._heard, self._unanswered = Stopwatch(), 0

    def on_request(self) -> None:
        if not self._overdue_timer.is_set:
            self._used_at = clock.monotonic()
            self._watch_for_answers(OVERDUE_AFTER)

    def _beat(self) -> None:
        session, now = self._session, clock.monotonic()
        if not session.is_idle:
            self._used_at = now
        elif now - self._used_at >= IDLE_TIMEOUT:
            session.link.stop(closes=True)
            return
        if self._unanswered >= MAX_UNANSWERED:
            return self._stream.on_ended(session.unavailable("no answer to heartbeats"))
        self._write_heartbeat()
        self._beat_at = now
        self._beat_timer.set(self.interval, self._beat)
        self._unanswered += 1
        if self._unanswered > 1:
            return
        self._silent_since = now
        self._silence_timer.stop()
        if (leave_at := session.leases.earliest_deadline(RESERVE_SHARE)) < math.inf:
            patience = min(max(leave_at - now, self.interval / 2), 2 * self.interval)
            self._silence_timer.set(patience, self._leave_if_silent)

    def _write_heartbeat(self) -> None:
        count = held_hash = 0
        for request in self._session.sent.values():
            if request.held_after:
                count, held_hash = count + 1, held_hash ^ request.hash
        heartbeat = Heartbeat(push_seen=self.push_seen, held_count=count, held_hash=held_hash)
        self._stream.send(ClientFrame(heartbeat=heartbeat), is_request=False)

    def _leave_if_silent(self) -> None:
        if self._unanswered:
            self._session.link.leave_silent()

    def _watch_for_answers(self, delay: float) -> None:
        """Finds a frozen server sooner than regular heartbeats do.

        A late answer alone proves nothing, because the store may be slow, so the session leaves only if a probe gets no
        answer either. A queued request expects no answer, so for that request the silence begins with an unanswered
        regular heartbeat. Waiting at a server that answers therefore costs no message.
        """
        self._overdue_timer.set(delay, partial(self._check_answers, self._heard))

    def _check_answers(self, heard: Stopwatch) -> None:
        is_due = self._expects_answer()
        patience = 0 if is_due else self._queued_patience()
        if not is_due and not self._session.pending:
            return
        if self._heard is not heard or patience:
            return self._watch_for_answers(patience or OVERDUE_AFTER)
        if is_due:
            if not self._unanswered:
                self._beat()
        elif self._session.leases.has_movable:
            # The first heartbeat may be waiting for a slow store. The server answers a second one without repeating
            # that call.
            self._write_heartbeat()
        self._overdue_timer.set(PROBE_TIMEOUT, partial(self._check_probe, heard))

    def _check_probe(self, heard: Stopwatch) -> None:
        self._watch_for_answers(OVERDUE_AFTER)
        if self._heard is heard:
            self._leave_if_silent()

    def _queued_patience(self) -> float:
        """Returns how much longer queued requests wait for the answer to a heartbeat."""
        session = self._session
        # With one address, a move may end the stream of a server that is only slow, so leases keep their own timeline.
        if not self._unanswered or (len(session.options.servers) == 1 and session.leases.has_movable):
            return OVERDUE_AFTER
        return max(0, self._silent_since + OVERDUE_AFTER - clock.monotonic())

    def _expects_answer(self) -> bool:
        return any(
            (request.stage == "given up" and request not in self._session.unsettled)
            or (request.stage == "open" and (not request.position or request.started.elapsed >= request.wait))
            for request in self._session.sent.values()
        )

    def list_held(self, heartbeat_id: int) -> None:
        """Lists the leases of a heartbeat. Omits those that have ended since, which need no extension."""
        ids = [request.id for request in self._session.sent.values() if 0 < request.held_after < heartbeat_id]
        for start in range(0, len(ids) or 1, IDS_PER_FRAME):
            end = start + IDS_PER_FRAME
            held = HeldList(heartbeat_id=heartbeat_id, request_ids=ids[start:end], last=end >= len(ids))
            self._stream.send(ClientFrame(held_list=held))
