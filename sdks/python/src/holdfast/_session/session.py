"""The leases and requests of one client, which outlive its streams."""

import os
import uuid
from collections.abc import Callable
from dataclasses import dataclass

from .._errors import HoldfastError, UnavailableError
from .._runtime.loop import Loop, wait
from .._transport.endpoint import unavailable
from ..v1.server_frame_pb2 import Limits
from .failover import Failover
from .leases import Leases
from .link import Link
from .request import Request
from .secrets import SECRET_BYTES
from .stream import Connection, Stream
from .waits import Waits


@dataclass(frozen=True)
class Options:
    servers: list[str]
    name: str
    namespace: str
    prefer_first: bool


class Session:
    """Connects at the first request.

    `dial` opens a new connection for a stream. It also gets the previous connection to that server, whose IP address it
    tries last. It must not call the stream before it has returned.
    """

    def __init__(self, loop: Loop, dial: Callable[[Stream, Connection | None], Connection], options: Options) -> None:
        self.loop, self.dial, self.options = loop, dial, options
        self.id, self.secret, self.last_id = "", b"", 0
        self.first_id: str | None = None
        # Those of the latest server.
        self.limits = Limits(default_ttl_ms=30_000)
        self.leases_pinned = False
        # The requests whose callers wait, oldest first. A dict serves as an ordered set.
        self.pending: dict[Request, None] = {}
        # The requests that a server may know, by their ids.
        self.sent: dict[int, Request] = {}
        # The part of `sent` whose release a server could not confirm. It stays only to be listed in a resume.
        self.unsettled: set[Request] = set()
        self.is_stopped = False
        self.link, self.failover = Link(self), Failover(self)
        self.waits, self.leases = Waits(self), Leases(self)

    @property
    def is_idle(self) -> bool:
        return not self.pending and not self.sent

    def acquire(self, request: Request) -> None:
        self.link.drop_if_stale()
        self.waits.start(request)

    def renew_identity(self) -> None:
        """Takes its randomness from the system, because a generator in memory is the same in copies of a snapshot."""
        self.first_id = self.first_id or self.id or None
        self.id, self.secret = str(uuid.uuid7()), os.urandom(SECRET_BYTES)

    async def close(self) -> None:
        """Ends all streams and timers, and fails whatever waits for a server.

        `Close` would release every lease, so it is sent only if none is left.
        """
        for request in list(self.unsettled):
            self.leases.forget(request, None)
        self.is_stopped = True
        self.link.stop(closes=self.is_idle)
        for request in list(self.pending):
            self.waits.fail(request, self.unavailable("the client is closed"))
        for request in list(self.sent.values()):
            self.leases.forget(request, self.unconfirmed())
        if self.link.closing:
            await wait(self.link.closing.ended)

    @property
    def server_name(self) -> str:
        link = self.link
        return self.options.servers[link.current.server if link.current else max(link.last_server, 0)]

    def unavailable(self, problem: str, reason: str = "") -> UnavailableError:
        """Returns a transient failure that arose in the client."""
        failure = unavailable(self.server_name, problem)
        failure.reason = reason
        return failure

    def unconfirmed(self) -> HoldfastError:
        return self.unavailable("the release is not confirmed")
