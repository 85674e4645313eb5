"""One request for a lock, and then its lease.

A request goes from unsent to open when its `Acquire` is sent, and back for a retry. A grant makes it held. After a
cancellation or a release it is given up, until a server confirms that or a TTL has passed outside an outage. Then it is
forgotten.
"""

import itertools
import math
from collections.abc import Callable
from typing import Literal, NamedTuple, Protocol

from .._errors import HoldfastError
from .._runtime import clock
from .._runtime.clock import Stopwatch
from .._runtime.loop import Loop, Timer
from ..v1.client_frame_pb2 import Acquire
from ..v1.server_frame_pb2 import Granted
from .secrets import Secrets

type Stage = Literal["unsent", "open", "held", "given up", "forgotten"]

MAX_WAIT = 86_400
# Bounds a request and the lists in one frame, and leaves room for the rest of a message.
MAX_PAYLOAD_BYTES = 56 << 10
# Covers the tag and the length of a frame or an entry.
ENVELOPE_BYTES = 4

_numbers = itertools.count()


class Validity(NamedTuple):
    """A lease can be relied on for `duration` seconds from the moment at which the client sent a frame."""

    sent: Stopwatch
    duration: float

    @property
    def deadline(self) -> float:
        return self.sent.monotonic + self.duration


class Holder(Protocol):
    """Is told either `on_failed`, or `on_granted` and then what happens to the lease. It must not call the session."""

    def on_failed(self, failure: HoldfastError) -> None: ...

    def on_granted(self, grant: Granted, validity: Validity, margin: float) -> None: ...

    def on_extended(self, validity: Validity) -> None: ...

    def on_obstacle(self, failure: HoldfastError) -> None:
        """Names the cause, in case the lease runs out or its release is not answered."""

    def on_revoke_requested(self) -> None: ...

    def on_lost(self, *, was_revoked: bool) -> None: ...


class Request:
    """`terms` has neither secrets nor a wait. While `persist()` is true, an outage does not end the request."""

    def __init__(
        self, loop: Loop, holder: Holder, terms: Acquire, started: Stopwatch, wait: float, persist: Callable[[], bool]
    ) -> None:
        self.holder, self.terms, self.started, self.wait, self.persist = holder, terms, started, wait, persist
        # `number` orders the requests. `id` is that of the latest `Acquire` frame.
        self.number, self.id = next(_numbers), 0
        self.stage: Stage = "unsent"
        self.secrets = Secrets()
        # Ends the caller's wait, and later the wait for the confirmation of a release.
        self.end_timer = Timer(loop)

        self.retry_timer = Timer(loop)
        # `is_partial` is set if the server's wait ends before the caller's. With `skips_wait`, the next one is 0.
        self.is_partial = self.skips_wait = False
        # The latest that `Queued` has reported on the current stream.
        self.position = 0
        self.last_failure: HoldfastError | None = None
        self.failures = 0

        self.grant: Granted | None = None
        self.validity = Validity(started, 0)
        # The moment from which a resume reports the hold time.
        self.held_since = 0.0
        # The lease's part of a heartbeat's hash.
        self.hash = 0
        # Heartbeats with an id above this count the lease. It is 0 unless the current stream holds the lease.
        self.held_after = 0
        # `is_ending` is set if no server will extend the lease, and `is_lost` if one has reported its loss.
        self.is_ending = self.is_lost = False
        self.release_id = 0
        self.on_released: Callable[[HoldfastError | None], object] | None = None
        # Whether the release tells the server that the holder had lost the lease.
        self.reports_loss = False

    @property
    def ttl(self) -> float:
        """0 stands for the server's default, until the grant."""
        return self.terms.ttl_ms / 1000

    @property
    def is_over(self) -> bool:
        """Whether a failure may end the request."""
        return self.started.elapsed >= self.wait and not self.persist()

    def fill(self, message: Acquire) -> None:
        """Writes the request with a new secret, for an `Acquire` frame or a resume."""
        self.secrets.add(clock.monotonic())
        message.CopyFrom(self.terms)
        message.secret = self.secrets.current
        if self.secrets.earlier:
            message.earlier_secrets.extend(self.secrets.earlier)
        if self.stage == "open":
            left = self.wait - self.started.elapsed
            wait = 0 if self.skips_wait else max(0, min(left, MAX_WAIT))
            message.wait_ms, self.is_partial, self.position = math.ceil(wait * 1000), wait < left, 0
        if self.grant and message.HasField("permit"):
            if self.grant.HasField("slots"):
                message.permit.slots.CopyFrom(self.grant.slots)
            if not message.permit.weight:
                message.permit.slot = self.grant.slot
