"""The requests whose callers wait: asking, retrying and giving up."""

import copy
from functools import partial

from .._errors import HoldfastError
from .._runtime import clock
from .._runtime.loop import COARSE_RESOLUTION, log
from ..v1.client_frame_pb2 import Cancel, ClientFrame
from ..v1.server_frame_pb2 import Denied, Queued
from .failures import held_by, is_transient, retry_after
from .link import ATTEMPT_TIMEOUT, BASE_PAUSE, MAX_PAUSE, jitter
from .request import MAX_PAYLOAD_BYTES, MAX_WAIT, Request
lazy from .session import Session

# How long a request outlasts its wait while no server decides it. This covers a move.
ANSWER_TIMEOUT = 5.0


class Waits:
    def __init__(self, session: Session) -> None:
        self._session = session

    def start(self, request: Request) -> None:
        session = self._session
        if refusal := self._refusal(request):
            return self.fail(request, refusal)
        session.pending[request] = None
        self._limit(request)
        self.ask(request)
        session.link.connect()

    def _refusal(self, request: Request) -> HoldfastError | None:
        """Refuses what would not fit into a message, and so end every stream. Servers check everything else."""
        if request.terms.ByteSize() > MAX_PAYLOAD_BYTES:
            refusal = HoldfastError(f"request too large: its names and value exceed {MAX_PAYLOAD_BYTES} bytes")
            refusal.reason = "FIELD_INVALID"
            return refusal
        return self._session.unavailable("the client is closed") if self._session.is_stopped else None

    def _limit(self, request: Request) -> None:
        """Ends a request that no server has decided in time."""
        left = request.wait + ANSWER_TIMEOUT - request.started.elapsed
        delay = min(max(left, ANSWER_TIMEOUT), MAX_WAIT)
        request.end_timer.set(delay, partial(self._on_late, request), COARSE_RESOLUTION)

    def _on_late(self, request: Request) -> None:
        if request.is_over and request.started.elapsed >= request.wait + ANSWER_TIMEOUT:
            self.fail(request, self._verdict(request))
        else:
            self._limit(request)

    def ask(self, request: Request) -> None:
        """Sends an `Acquire` once the session has room for it. Without a stream, the next one does so."""
        session = self._session
        if not (stream := session.link.current):
            return
        # The server enforces its limit. This check bounds the session, and so its resume, while no server answers.
        if len(session.sent) - len(session.unsettled) >= (limit := session.limits.max_requests_per_session):
            problem = f"too many leases and waits: --max-requests-per-session is {limit}"
            return self.retry(request, session.unavailable(problem, "LIMIT_REACHED"))
        request.stage, frame = "open", ClientFrame()
        request.fill(frame.acquire)
        request.id = stream.send(frame)
        session.sent[request.id] = request

    def withdraw(self, request: Request) -> bool:
        """Handles a final answer without a grant. Returns whether a caller waits for it."""
        if request.stage == "given up":
            self._session.leases.forget(request, None)
        if request.stage != "open":
            return False
        del self._session.sent[request.id]
        request.stage, request.skips_wait = "unsent", False
        return True

    def on_queued(self, request: Request, queued: Queued) -> None:
        if request.stage == "open":
            request.position = queued.position
            log.debug("waiting for %s at position %s", request.terms.resources[0].name, queued.position)

    def on_denied(self, request: Request, denied: Denied) -> None:
        if not self.withdraw(request):
            return
        if denied.HasField("store_problem"):
            problem = f"store unavailable: {denied.store_problem}"
            self.retry(request, self._session.unavailable(problem, "STORE_UNAVAILABLE"))
        elif denied.reason != Denied.REASON_HELD and (not denied.HasField("holder") or request.wait == 0):
            # The store may not have been asked. A request without a wait gets a definite answer.
            request.skips_wait = True
            self.ask(request)
        elif request.is_partial:
            request.last_failure = None
            self.ask(request)
        else:
            self.fail(request, held_by(request, denied))

    def on_failed(self, request: Request, failure: HoldfastError) -> None:
        if not self.withdraw(request):
            return
        if not is_transient(failure) or (failure.reason == "LIMIT_REACHED" and retry_after(failure) == 0):
            self.fail(request, failure)
        else:
            self.retry(request, failure)

    def retry(self, request: Request, failure: HoldfastError) -> None:
        request.last_failure = failure
        request.failures += 1
        if request.failures >= self._session.link.min_tries and request.is_over and failure.reason != "DRAINING":
            return self.fail(request, failure)
        pause = jitter(min(request.failures * BASE_PAUSE, MAX_PAUSE))
        if failure.reason == "LIMIT_REACHED":
            pause += min(retry_after(failure), ATTEMPT_TIMEOUT)
        request.retry_timer.set(pause, partial(self.ask, request))

    def _verdict(self, request: Request) -> HoldfastError:
        """Says why a request has no answer. Only a denial proves that the lock is held."""
        session, link = self._session, self._session.link
        if not link.current and link.failure:
            return link.failure
        if link.current and clock.monotonic() - link.current.outage_at <= ANSWER_TIMEOUT:
            return session.unavailable("store unavailable", "STORE_UNAVAILABLE")
        return request.last_failure or session.unavailable("no answer")

    def fail(self, request: Request, failure: HoldfastError) -> None:
        self.cancel(request)
        # Raising an exception changes it, so callers in different threads must not share one.
        request.holder.on_failed(copy.copy(failure))

    def cancel(self, request: Request) -> None:
        """Ends a caller's wait, and cancels its request at the server."""
        self.end(request)
        if request.stage != "open":
            request.stage = "forgotten"
            return
        self._session.leases.give_up(request)
        if stream := self._session.link.current:
            stream.send(ClientFrame(cancel=Cancel(request_id=request.id)))

    def end(self, request: Request) -> None:
        self._session.pending.pop(request, None)
        request.end_timer.stop()
        request.retry_timer.stop()
