"""Carries one stream of a session over gRPC, on a channel of its own."""

import contextlib
import queue
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import grpc

from .._errors import HoldfastError
from .._runtime.future import OwnThread, waking_together
from .._runtime.loop import Loop
from .._session.stream import Connection, Stream
from ..v1.lease_service_pb2 import SessionResponse
from .endpoint import unavailable
from .grpc import GrpcEndpoint, open_channel, to_error
from .host import Host

PATH = "/holdfast.v1.LeaseService/Session"
# A fixed flow-control window spares both sides the pings with which gRPC would estimate one.
OPTIONS = [
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 << 20),
    ("grpc.max_receive_message_length", 16 << 20),
    ("grpc.enable_retries", 0),
]
# grpcio's thread that watches a channel prints a traceback if the channel closes first. It ends within 0.2 s.
CLOSE_DELAY = 0.5
# The remedies for errors that grpcio reports only as text.
SETUP_PROBLEMS = {
    "CERTIFICATE_VERIFY_FAILED": "certificate not trusted: check its CA in Tls or HOLDFAST_CA",
    "Hostname Verification Check failed": "certificate not trusted: check its names, or set Tls.server_name",
    "WRONG_VERSION_NUMBER": "the server does not use TLS: turn tls off, or give the server a certificate",
}
State = grpc.ChannelConnectivity


class Dialer:
    """Uses no channel twice: a new one has no backoff, reads the certificates again, and may reach another replica."""

    def __init__(self, loop: Loop, endpoints: list[GrpcEndpoint], credentials: Callable[[], dict[str, str]]) -> None:
        self.loop, self.credentials = loop, credentials
        self._endpoints = endpoints
        # Set once a server has answered. A failed handshake then points to a rotation, not to a mistake.
        self.has_worked = False

    def dial(self, stream: Stream, previous: Connection | None) -> Connection:
        endpoint = self._endpoints[stream.server]
        host = Host(endpoint.host.name, endpoint.host.port)
        if isinstance(previous, SessionCall):
            host.addresses = previous.host.addresses
            host.rotate()
        return SessionCall(self, endpoint, host, stream)


class SessionCall:
    """Its thread does whatever can block, and posts the results to the loop: DNS, files, the token, and reading."""

    def __init__(self, dialer: Dialer, endpoint: GrpcEndpoint, host: Host, stream: Stream) -> None:
        self._dialer, self._endpoint, self.host, self._stream = dialer, endpoint, host, stream
        self._post = dialer.loop.call_soon
        # `None` ends either queue.
        self._outgoing: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._states: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._call: Any = None
        self._is_ended = self._was_ready = False
        try:
            OwnThread(target=self._run, name="holdfast-session", daemon=True).start()
        except RuntimeError as error:
            self._post(partial(stream.on_ended, unavailable(endpoint.address, error)))

    def send(self, message: bytes) -> None:
        self._outgoing.put(message)

    def end(self) -> None:
        self._is_ended = True
        self._states.put(None)
        if self._call:
            self._call.cancel()
        self._outgoing.put(None)

    def _run(self) -> None:
        endpoint, channel = self._endpoint, None
        try:
            metadata = list(self._dialer.credentials().items())
            if endpoint.resolves:
                # Without addresses, gRPC gets the name and reports the failure.
                with contextlib.suppress(Exception):
                    self.host.resolve()
            channel = open_channel(endpoint, self.host, OPTIONS)
            self._read(channel, metadata)
            failure: HoldfastError = unavailable(endpoint.address, "the stream has ended")
        except grpc.RpcError as error:
            failure = self._explain(to_error(endpoint.address, error))
        except HoldfastError as error:
            failure = error
        except Exception as error:
            failure = unavailable(endpoint.address, error)
        self._post(partial(self._stream.on_ended, failure))
        if channel:
            channel.unsubscribe(self._on_state)
            time.sleep(CLOSE_DELAY)
            channel.close()

    def _read(self, channel: Any, metadata: list[tuple[str, str]]) -> None:
        """Connects first, because a move can be cancelled only until its `Open` is sent."""
        channel.subscribe(self._on_state, try_to_connect=True)
        if (state := self._states.get()) is None:
            return
        # After a failure to connect, the call fails at once with the reason.
        start = channel.stream_stream(PATH, response_deserializer=self._on_message)
        self._call = call = start(iter(self._outgoing.get, None), metadata=metadata)
        # `end` may have missed the call.
        if self._is_ended:
            call.cancel()
        if state is State.READY:
            self._post(self._stream.on_connected)
        for _ in call:
            self._dialer.has_worked = True

    def _on_message(self, message: bytes) -> bytes:
        """Runs on grpcio's thread. Waking the reader first would add a wait for the interpreter to every answer."""
        self._post(partial(self._deliver, message))
        return message

    def _on_state(self, state: Any) -> None:
        """A GOAWAY takes the channel out of READY, while the call continues."""
        if self._was_ready and state is not State.READY:
            self._post(self._stream.on_going_away)
        elif state in (State.READY, State.TRANSIENT_FAILURE):
            self._states.put(state)
        self._was_ready = state is State.READY

    def _deliver(self, message: bytes) -> None:
        try:
            with waking_together():
                self._stream.on_message(SessionResponse.FromString(message).frames)
        except Exception as error:
            # Frames may have been skipped, so only a resume brings both sides to the same state.
            self._stream.on_ended(unavailable(self._endpoint.address, f"client failure: {error!r}"))
            raise

    def _explain(self, failure: HoldfastError) -> HoldfastError:
        for text, remedy in SETUP_PROBLEMS.items():
            if not failure.reason and text in str(failure) and not self._dialer.has_worked:
                return HoldfastError(f"{remedy} ({failure})")
        return failure
