"""The addresses and credentials of a client."""

import os
import re
import warnings
from collections.abc import Callable, Sequence
from urllib.parse import urlsplit

from .._errors import HoldfastError
from .._runtime.future import thread_library
from .._runtime.loop import Loop
from .endpoint import Endpoint, Tls, is_local
from .http import HttpEndpoint

DEFAULT_SERVER = "localhost:7420"
GRPC_ADDRESS = re.compile(r"unix:.+|(dns:///)?[^\s/@]+:\d+")
HTTP_ADDRESS = re.compile(r"https?://([\w.-]+|\[[\da-fA-F:.]+\])(:\d{1,5})?(/[\w./~%-]*)?", re.ASCII)
USE_HTTP = "use the server's HTTP address (--http-listen), such as http://localhost:7422"


class Servers:
    # The process in which a client first used gRPC, which does not work in a forked copy of that process.
    _grpc_pid: int | None = None

    def __init__(
        self,
        servers: str | Sequence[str],
        tls: Tls | bool | None,
        token: str | Callable[[], str] | None,
        prefer_first: bool,
    ) -> None:
        self.prefer_first = prefer_first
        self.addresses = addresses_of(servers)
        if not self.addresses or not all(_is_http(a) or GRPC_ADDRESS.fullmatch(a) for a in self.addresses):
            raise ValueError(
                "invalid servers: give at least one address, "
                "such as localhost:7420, unix:/path or http://localhost:7422"
            )
        if not isinstance(tls, Tls | bool | None):
            raise TypeError("invalid tls: give True, False or holdfast.Tls(...)")
        if tls and any(address.startswith("http://") for address in self.addresses):
            raise ValueError("invalid servers: tls is set, so an HTTP address must begin with https://")
        if token is not None and tls is None and is_exposed(self.addresses):
            raise ValueError("token without TLS: use https:// or tls=True, or tls=False to send it in plain text")
        self._tls = Tls() if tls is True else tls or None
        self._token = token
        # Validates a fixed token now, not at the first call.
        if not callable(token):
            self.credentials()

    @property
    def has_session(self) -> bool:
        """Whether locks use the session stream. Under green threads, an open stream would block the whole process."""
        return not any(map(_is_http, self.addresses)) and not thread_library()

    def connect(self, loop: Loop) -> list[Endpoint]:
        """Creates an endpoint for each address. None of them opens a socket before its first call."""
        return [self._endpoint(loop, address) for address in self.addresses]

    def _endpoint(self, loop: Loop, address: str) -> Endpoint:
        if _is_http(address):
            return HttpEndpoint(loop, address, self._tls)
        self._check_grpc()
        # A `lazy` import would load gRPC when a library such as freezegun reads the attributes of all modules.
        from .grpc import GrpcEndpoint

        return GrpcEndpoint(loop, address, self._tls)

    def credentials(self) -> dict[str, str]:
        if self._token is None:
            return {}
        token = self._token() if callable(self._token) else self._token
        if not isinstance(token, str) or not re.fullmatch(r"[!-~]+", token.strip()):
            raise ValueError("invalid token: it must be a string of printable ASCII characters without spaces")
        return {"authorization": f"Bearer {token.strip()}"}

    @staticmethod
    def _check_grpc() -> None:
        if Servers._grpc_pid not in (None, os.getpid()):
            raise HoldfastError(f"client used after fork: the parent process has already used gRPC; {USE_HTTP}")
        Servers._grpc_pid = os.getpid()
        if library := thread_library():
            message = f"gRPC under {library}: a waiting call blocks the process, which can lose leases; {USE_HTTP}"
            warnings.warn(message, RuntimeWarning, stacklevel=1)


def addresses_of(servers: str | Sequence[str]) -> list[str]:
    return [server.strip() for server in (servers.split(",") if isinstance(servers, str) else servers)]


def is_exposed(addresses: Sequence[str]) -> bool:
    """Returns whether a token would reach another machine in plain text, unless `tls` is set."""
    return any(not address.startswith("https://") and not _is_local(address) for address in addresses)


def _is_http(address: str) -> bool:
    return HTTP_ADDRESS.fullmatch(address) is not None


def _is_local(address: str) -> bool:
    if _is_http(address):
        return is_local(urlsplit(address).hostname or "")
    return address.startswith("unix:") or is_local(address.removeprefix("dns:///").rpartition(":")[0])
