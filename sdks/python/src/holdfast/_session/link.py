"""Finds a server for a session, and leaves it."""

import random
from enum import IntEnum

from .._errors import HoldfastError, UnavailableError
from .._runtime import clock
from .._runtime.loop import Timer, log
from .._transport.endpoint import unavailable
from ..v1.client_frame_pb2 import ClientFrame, Open
from ..v1.server_frame_pb2 import Opened
from .failures import is_transient, retry_after
from .resume import resume
from .stream import Connection, Stream
lazy from .session import Session

PROTOCOL_VERSION = 1
# Applies to connecting, and again to the answer to `Open`.
ATTEMPT_TIMEOUT = 3.0
FIRST_PAUSE = 0.01
BASE_PAUSE = 0.05
MAX_PAUSE = 1.0
MAX_ADVISED_PAUSE = 30.0
# A stream that has lasted this long resets the backoff.
STABLE_AFTER = 2.0
# A proxy that allows one call per connection sends a GOAWAY at the start of every stream. The first is followed at
# once, and the others after pauses that grow to four minutes.
DISMISSAL_PAUSE = 0.5
MAX_DOUBLINGS = 9
# `Open` leaves this many ids for the frames that the old stream still carries.
RESERVED_IDS = 1 << 20


class Move(IntEnum):
    """A move replaces a stream that is still connected, and keeps using it until a server has accepted the new one."""

    NONE = 0
    # A move to a preferred server gets one attempt.
    IF_ACCEPTED = 1
    # A move from a silent server is cancelled if that server answers after all.
    UNLESS_ANSWERED = 2
    REQUIRED = 3


class Link:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._count = len(session.options.servers)
        # How often something must fail before the servers count as unavailable.
        self.min_tries = self._count + 2
        # A server has accepted `current`, but not yet `dialing`.
        self.current: Stream | None = None
        self.dialing: Stream | None = None
        # The latest stream that has sent `Close`.
        self.closing: Stream | None = None
        self._moving = Move.NONE
        # Limits the attempt of `dialing`, and otherwise starts the next one.
        self._attempt_timer = Timer(session.loop)
        # How many more attempts may be refused before the session drops a draining server anyway.
        self._drain_attempts, self._drain_until = 0, 0.0
        # Counts the streams in a row that got a GOAWAY before a server had accepted them.
        self._dismissals, self._dismissal_timer = 0, Timer(session.loop)
        self.last_server = -1
        # The latest connection to each server.
        self._previous: dict[int, Connection] = {}
        self._last_open_id = 0
        # `_failures` counts towards the backoff. `_refusals` counts the permanent failures in a row.
        self._failures = self._refusals = 0
        # Why there is no current stream.
        self.failure: HoldfastError | None = None
        self._was_accepted = False

    @property
    def server(self) -> int:
        """The index of the current server, or -1."""
        return self.current.server if self.current else -1

    @property
    def is_pinned(self) -> bool:
        """Whether the session has a lease that any other server would report as lost."""
        return self._session.leases_pinned and self._session.leases.has_movable

    @property
    def _is_stable(self) -> bool:
        return self.current is not None and clock.monotonic() - self.current.opened_at >= STABLE_AFTER

    @property
    def _starts_at_first(self) -> bool:
        """False for a young stream, because a server that drains one is stopping."""
        return self._session.options.prefer_first and self._is_stable

    def connect(self) -> None:
        if not self.current and not self._attempt_timer.is_set:
            self._dial()

    def return_to(self, server: int) -> None:
        """Tries once to move to an earlier server."""
        if server < self.server and not self._moving and not self.dialing and not self.is_pinned:
            self.last_server = server - 1
            self.move(Move.IF_ACCEPTED)

    def drop_if_stale(self) -> None:
        """Drops the stream of an idle session whose process may have been frozen, or restored from a snapshot.

        Two copies of a snapshot that resumed one session could both get its next grant.
        """
        if self._session.is_idle and self.current and self.current.heartbeats.is_answer_overdue:
            self.stop(closes=False)

    def stop(self, *, closes: bool) -> None:
        """Leaves the server until the next request. With `closes`, that server ends the session."""
        self._end_attempts()
        self._session.failover.timer.stop()
        self._dismissal_timer.stop()
        stream, self.current, self._moving, self._drain_attempts = self.current, None, Move.NONE, 0
        if stream and not stream.heartbeats.is_server_silent:
            # The server is not at fault, so no other address goes first.
            self.last_server = stream.server - 1
            self._previous.pop(stream.server, None)
        self._rest()
        if stream and closes:
            self.closing = stream
            stream.close()
        elif stream:
            stream.end()

    def _rest(self) -> None:
        self._failures, self._refusals, self.failure = 0, 0, None
        if self._session.options.prefer_first:
            self.last_server = -1

    def _dial(self) -> None:
        self.last_server = (self.last_server + 1) % self._count
        # A stream may be asked to leave only because of its age, so a preferred server gets a chance too.
        gets_a_chance = self._drain_attempts > 0 and self._starts_at_first
        if self.last_server == self.server and not self.is_pinned and not gets_a_chance:
            self.last_server = (self.last_server + 1) % self._count
        self.dialing = stream = Stream(self._session, self.last_server, self._previous.get(self.last_server))
        self._previous[stream.server] = stream.connection
        self._limit_attempt(stream)

    def _limit_attempt(self, stream: Stream) -> None:
        def time_out() -> None:
            stream.has_timed_out = True
            stream.on_ended(unavailable(self._session.options.servers[stream.server], "no answer"))

        self._attempt_timer.set(ATTEMPT_TIMEOUT, time_out)

    def on_connected(self, stream: Stream) -> None:
        session = self._session
        if stream is not self.dialing:
            return
        # The current stream may gain requests before the new one takes over.
        stream.has_sent_open, stream.announced_resume = True, bool(session.sent or self.current)
        # With nothing to resume, the session starts anew. Copies of a snapshot then never share it, and it does not
        # belong to the identity of an earlier token.
        if not stream.announced_resume:
            session.renew_identity()
        self._last_open_id = max(self._last_open_id, session.last_id) + 1 + (RESERVED_IDS if self.current else 0)
        opening = Open(
            protocol_version=PROTOCOL_VERSION,
            session_id=session.id,
            session_secret=session.secret,
            client_name=session.options.name,
            namespace=session.options.namespace,
            resume=stream.announced_resume,
            knows_other_servers=self._count > 1,
            first_session_id=session.first_id,
        )
        stream.queue(ClientFrame(id=self._last_open_id, open=opening))
        self._limit_attempt(stream)

    def on_opened(self, stream: Stream, opened: Opened) -> None:
        session, limits = self._session, opened.limits
        # A server without these limits would ignore parts of a request, and so grant another kind of lock.
        if opened.protocol_version != PROTOCOL_VERSION or not (
            limits.max_permits and limits.HasField("max_value_bytes")
        ):
            return stream.on_ended(
                HoldfastError(f"unsupported server version at {session.options.servers[stream.server]}")
            )
        # If `Open` has reached the current server, it has ended the old stream there, and the move must go on.
        if stream.is_unwanted and self._moving != Move.REQUIRED:
            if self.current and self.current.server_id != opened.server_id:
                return self._stay(self.current)
        self._detach()
        self._attempt_timer.stop()
        self.current, self.dialing, session.last_id = stream, None, max(session.last_id, self._last_open_id)
        self._refusals, self.failure, self._was_accepted = 0, None, True
        session.limits, session.leases_pinned = limits, opened.leases_pinned
        stream.server_id, stream.opened_at = opened.server_id, clock.monotonic()
        stream.heartbeats.start(opened.heartbeat_interval_ms)
        if stream.announced_resume:
            resume(session, stream)
        for request in list(session.pending):
            if request.stage == "unsent" and not request.retry_timer.is_set:
                session.waits.ask(request)
        if stream.is_dismissed:
            pause = DISMISSAL_PAUSE * (2 ** min(self._dismissals, MAX_DOUBLINGS) - 1)
            self._dismissal_timer.set(pause, stream.on_going_away)
        self._dismissals = self._dismissals + 1 if stream.is_dismissed else 0

    def on_going_away(self, stream: Stream) -> None:
        if stream is not self.current:
            stream.is_dismissed = True
            return
        self._moving = Move.REQUIRED
        # A broken connection is also reported like this, so the attempt follows the backoff.
        if not self.dialing:
            if self.is_pinned:
                self.last_server = stream.server - 1
            if self._is_stable:
                self._failures = 0
            self._plan_attempt(0)

    def on_draining(self) -> None:
        if self._drain_attempts == 0:
            from_first = self._starts_at_first and not self.dialing
            self._begin_drain_round(includes_current=from_first)
            if from_first:
                self.last_server = -1
        self.move(Move.REQUIRED)

    def _begin_drain_round(self, *, includes_current: bool) -> None:
        """Allows one attempt at each other server, and with `includes_current` also at the draining one."""
        self._drain_attempts = self._count if includes_current else max(1, self._count - 1)
        self._drain_until = clock.monotonic() + ATTEMPT_TIMEOUT * (self._count if includes_current else 1)

    def _count_drain_failure(self, attempt: Stream) -> None:
        """Drops a draining server after a round of refusals, because its replacement may be waiting for it to exit.

        A timeout shows a server that is only slow, so the session keeps the stream that still extends its leases.
        """
        if attempt.has_timed_out:
            return self._begin_drain_round(includes_current=self._starts_at_first)
        self._drain_attempts -= 1
        if self._drain_attempts == 0 or clock.monotonic() >= self._drain_until:
            self._detach()

    def leave_silent(self) -> None:
        if not self.is_pinned:
            self.move(Move.UNLESS_ANSWERED)

    def move(self, kind: Move) -> None:
        if not self.current:
            return
        if not self._moving and self._is_stable:
            self._failures = 0
        self._moving = max(self._moving, kind)
        if not self.dialing:
            self._dial()

    def on_answer(self) -> None:
        """Cancels a move from a server that was silent."""
        if self.current and self._moving == Move.UNLESS_ANSWERED:
            self._moving = Move.NONE
            if self.dialing and self.dialing.has_sent_open:
                self.dialing.is_unwanted = True
            else:
                self._stay(self.current)

    def _stay(self, current: Stream) -> None:
        """Ends the attempts of a cancelled move, and starts again if the server has fallen silent once more."""
        self._end_attempts()
        self.last_server, self._previous[current.server] = current.server, current.connection
        if self._moving:
            self._dial()

    def _end_attempts(self) -> None:
        self._attempt_timer.stop()
        if self.dialing:
            self.dialing.end()
        self.dialing = None

    def _detach(self) -> None:
        if self._is_stable:
            self._failures = 0
        if self.current:
            self.current.end()
        self.current, self._moving, self._drain_attempts = None, Move.NONE, 0

    def on_ended(self, stream: Stream, failure: HoldfastError) -> None:
        if stream is self.current:
            # Only the connection may have failed, so leases that cannot move try their own server first.
            if self.is_pinned and not self.dialing:
                self.last_server = stream.server - 1
            self._detach()
            self.failure = failure if is_transient(failure) else UnavailableError(f"server unavailable: {failure}")
        elif stream is not self.dialing:
            return
        elif self.current and self._moving <= Move.IF_ACCEPTED:
            self._moving = Move.NONE
            return self._stay(self.current)
        else:
            self._end_attempts()
            if self._drain_attempts > 0:
                self._count_drain_failure(stream)
            self._on_failed_attempt(failure)
        if not self.dialing:
            self._plan_attempt(retry_after(failure))

    def _on_failed_attempt(self, failure: HoldfastError) -> None:
        session = self._session
        # A session belongs to the identity that opened it, which a new token may have changed.
        if self.current or (failure.reason == "SESSION_SECRET_MISMATCH" and not session.sent):
            return
        self.failure = failure
        session.leases.report_obstacle(failure)
        # Credentials and certificates that have worked before are probably being rotated.
        may_pass = self._was_accepted and failure.reason in ("", "UNAUTHENTICATED", "TLS_REQUIRED")
        self._refusals = 0 if is_transient(failure) or may_pass else self._refusals + 1
        # A second attempt reloads the token, which may just have been rotated.
        if is_final := self._refusals >= max(self._count, 2 if failure.reason == "UNAUTHENTICATED" else 1):
            self._refusals = 0
        for request in list(session.pending):
            if is_final or (self._failures >= self.min_tries and request.is_over):
                session.waits.fail(request, failure)
        if self._failures == self.min_tries and not session.is_idle:
            log.warning("%s; still trying", failure)

    def _plan_attempt(self, advised: float) -> None:
        """Tries each server once without backoff. An idle session reconnects only at its next request."""
        rounds = self._failures // self._count
        pause = jitter(min(BASE_PAUSE * 2 ** min(rounds, 10), MAX_PAUSE) if rounds else FIRST_PAUSE)
        if self._count == 1:
            pause = max(pause, min(advised, MAX_ADVISED_PAUSE))
        self._failures += 1
        self._attempt_timer.set(
            pause, lambda: self._dial() if self.current or not self._session.is_idle else self._rest()
        )


def jitter(pause: float) -> float:
    """Returns between half and all of a pause."""
    return pause * random.uniform(0.5, 1)
