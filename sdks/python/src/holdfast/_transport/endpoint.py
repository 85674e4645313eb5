"""What the gRPC and HTTP transports have in common."""

import contextlib
import ipaddress
import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Protocol

from google.protobuf.empty_pb2 import Empty
from google.protobuf.wrappers_pb2 import Int32Value

from .. import __version__
from .._errors import HeldError, HoldfastError, LeaseLostError, UnavailableError
from .._runtime.future import Future
from ..rpc.error_details_pb2 import ErrorInfo, RetryInfo
from ..v1 import idempotency_service_pb2, lock_service_pb2, schedule_service_pb2
from .host import Host

USER_AGENT = f"holdfast-python/{__version__}"
TRANSIENT_CODES = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "INTERNAL"}
# The path and the response type of each method, by the type of its request.
METHODS: dict[type[Any], tuple[str, Any]] = {
    getattr(module, method.input_type.name): (
        f"/{service.full_name}/{method.name}",
        getattr(module, method.output_type.name),
    )
    for module in (lock_service_pb2, idempotency_service_pb2, schedule_service_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
# The gRPC health check. `Empty` and `Int32Value` encode like its request and response, and need no further package.
METHODS[Empty] = ("/grpc.health.v1.Health/Check", Int32Value)
SERVING = Int32Value(value=1)


@dataclass(frozen=True, kw_only=True)
class Tls:
    """Paths of PEM files, which are read for each new connection. `cert` and `key` are for mutual TLS.

    `server_name` is the name to verify in the server's certificate, if that is not the host of the address.
    """

    ca: str | os.PathLike[str] | None = None
    cert: str | os.PathLike[str] | None = None
    key: str | os.PathLike[str] | None = None
    server_name: str | None = None

    def __post_init__(self) -> None:
        for field, path in (("ca", self.ca), ("cert", self.cert), ("key", self.key)):
            if path is not None and not os.path.isfile(path):
                raise ValueError(f"invalid tls: {field} must be the path of an existing PEM file")
        if (self.cert is None) != (self.key is None):
            raise ValueError("invalid tls: set both cert and key, or neither")


@dataclass(frozen=True)
class Call:
    """One try of a call. A stream has `on_response`, which runs on another thread, and no deadline."""

    request: Any
    timeout: float
    headers: dict[str, str]
    on_response: Callable[[Any], None] | None


class Endpoint(Protocol):
    """The connections to one address. Used on the client's loop."""

    host: Host

    def start(self, call: Call) -> tuple[Future[Any], Callable[[], None]]:
        """Returns the future response, and a function that ends the call and must always be called."""

    def reconnect(self) -> None:
        """Sends later calls over new connections, to the host's next address. Calls in flight continue."""


def is_local(host: str) -> bool:
    try:
        return host.lower() == "localhost" or ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return False


def unavailable(address: str, problem: object) -> UnavailableError:
    return UnavailableError(f"server unavailable: {address}: {problem}")


def translate(address: str, code: str, message: str, details: Iterable[tuple[str, bytes]]) -> HoldfastError:
    """Only Holdfast's own error details can mean held, lost or refused. Any other failure is transient."""
    info, retry = ErrorInfo(), RetryInfo()
    with contextlib.suppress(Exception):
        for type_name, value in details:
            if type_name.endswith("google.rpc.ErrorInfo"):
                info.ParseFromString(value)
            elif type_name.endswith("google.rpc.RetryInfo"):
                retry.ParseFromString(value)
    reason = info.reason if info.domain == "holdfast" else ""
    error: HoldfastError
    if not reason or code in TRANSIENT_CODES:
        error = unavailable(address, message)
        error.retry_after = retry.retry_delay.ToMilliseconds() / 1000
    else:
        error = {"HELD": HeldError, "LEASE_LOST": LeaseLostError}.get(reason, HoldfastError)(message)
    error.reason, error._code = reason, code
    return error
