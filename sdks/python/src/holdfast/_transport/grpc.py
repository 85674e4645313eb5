"""Sends calls over gRPC. Uses the threaded API, because `grpc.aio` would conflict with the application's use of it."""

import contextlib
import inspect
import itertools
import os
import socket
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import grpc

from .._errors import HoldfastError
from .._runtime.clock import Stopwatch, fake_time_offset
from .._runtime.future import Future, OwnThread
from .._runtime.loop import Loop, wait
from ..rpc.status_pb2 import Status
from .endpoint import METHODS, USER_AGENT, Call, Tls, translate, unavailable
from .host import Address, Host
from .proxy import is_direct

# Load balancers commonly allow 100 or 128 streams per connection.
CALLS_PER_CONNECTION = 100
# A channel that was given IP addresses never looks the name up again, so it is replaced after this time.
ADDRESSES_LIFETIME = 300.0
PROXY_VARIABLES = ("grpc_proxy", "https_proxy", "http_proxy")


def open_channel(endpoint: GrpcEndpoint, host: Host, more_options: Sequence[tuple[str, int]] = ()) -> Any:
    """Returns a channel with its own socket, which tries the host's addresses in their order."""
    address, tls = endpoint.address, endpoint.tls
    options = [
        ("grpc.use_local_subchannel_pool", 1),
        ("grpc.enable_http_proxy", int(endpoint.uses_proxy)),
        ("grpc.primary_user_agent", USER_AGENT),
        *more_options,
    ]
    verified_name = tls and tls.server_name
    if len(resolved := host.addresses) > 1:
        # Given the name, gRPC would return to the first address that accepts connections, even if it cannot serve.
        options.append(("grpc.default_authority", verified_name or f"{host.name}:{host.port}"))
        verified_name, address = verified_name or host.name, _target_of(resolved)
    if tls and verified_name:
        options.append(("grpc.ssl_target_name_override", verified_name))
    # Monitoring agents wrap both factories to add interceptors, which can block the loop that extends all leases
    # until a call ends, return a stream that cannot be cancelled, or record each of its messages.
    if tls is None:
        return inspect.unwrap(grpc.insecure_channel)(address, options)
    files = [path and Path(path).read_bytes() for path in (tls.ca, tls.key, tls.cert)]
    return inspect.unwrap(grpc.secure_channel)(address, grpc.ssl_channel_credentials(*files), options)


class Connection:
    """One channel, and the number of its open calls."""

    def __init__(self, channel: Any) -> None:
        self.channel = channel
        self.calls = 0
        self._methods: dict[str, Any] = {}

    def start(self, call: Call) -> Any:
        path, response_type = METHODS[type(call.request)]
        if path not in self._methods:
            create = self.channel.unary_stream if call.on_response else self.channel.unary_unary
            self._methods[path] = create(path, type(call.request).SerializeToString, response_type.FromString)
        metadata = list(call.headers.items())
        if call.on_response:
            return self._methods[path](call.request, metadata=metadata)
        # grpcio adds the timeout to `time.time()`, and then compares the sum with the real clock.
        return self._methods[path].future(call.request, timeout=call.timeout - fake_time_offset(), metadata=metadata)


class GrpcEndpoint:
    def __init__(self, loop: Loop, address: str, tls: Tls | None) -> None:
        name, _, port = address.removeprefix("dns:///").rpartition(":")
        is_unix = address.startswith("unix:")
        self.host = Host(name.strip("[]"), 0 if is_unix else int(port))
        has_proxy = any(map(os.environ.get, PROXY_VARIABLES))
        self.uses_proxy = has_proxy and not is_unix and not is_direct(name, self.host.port, is_grpc=True)
        # This client looks up only host names: no socket path, no IP address, and no name that a proxy resolves.
        self.resolves = not (is_unix or self.uses_proxy or name.startswith("[") or name.replace(".", "").isdigit())
        # The lookup that precedes new connections.
        self._lookup: Future[None] | None = None
        self._looked_up = Stopwatch()
        self._loop = loop
        self.address = address
        self.tls = tls
        # The connection and the number of open calls of each lane. `_start` assigns calls to lanes.
        self._connections: dict[int, Connection] = {}
        self._load: Counter[int] = Counter()

    def start(self, call: Call) -> tuple[Future[Any], Callable[[], None]]:
        if len(self.host.addresses) > 1 and self._looked_up.elapsed > ADDRESSES_LIFETIME:
            self._retire_connections()
        if self.resolves and not self._lookup:
            lookup: Future[None] = Future()
            OwnThread(target=self._look_up, args=[lookup], name="holdfast-dns", daemon=True).start()
            self._lookup, self._looked_up = lookup, Stopwatch()
        response: Future[Any] = Future()
        if self._lookup and not self._lookup.done():
            return response, self._loop.spawn(self._start_after(self._lookup, call, response)).cancel
        return response, self._start(call, response)

    def _look_up(self, done: Future[None]) -> None:
        # Without addresses, gRPC gets the name and reports the failure.
        with contextlib.suppress(Exception):
            self.host.resolve()
        done.set_result()

    async def _start_after(self, lookup: Future[None], call: Call, response: Future[Any]) -> None:
        """Runs until it is cancelled, which ends the call."""
        await wait(lookup)
        try:
            end = self._start(call, response)
        except Exception as error:
            return response.set_exception(unavailable(self.address, error))
        try:
            await wait(None)
        finally:
            end()

    def _start(self, call: Call, response: Future[Any]) -> Callable[[], None]:
        lane = next(n for n in itertools.count() if self._load[n] < CALLS_PER_CONNECTION)
        if lane not in self._connections:
            self._connections[lane] = Connection(open_channel(self, self.host))
        connection = self._connections[lane]
        rpc = connection.start(call)

        def settle(_: object = None) -> None:
            try:
                if not call.on_response:
                    return response.set_result(rpc.result())
                for message in rpc:
                    call.on_response(message)
                response.set_exception(unavailable(self.address, "the stream ended"))
            except grpc.RpcError as failure:
                response.set_exception(to_error(self.address, failure))
            except grpc.FutureCancelledError:
                pass

        def end() -> None:
            rpc.cancel()
            connection.calls -= 1
            self._load[lane] -= 1
            # A connection that has been replaced closes with its last call.
            if connection.calls == 0 and self._connections.get(lane) is not connection:
                connection.channel.close()

        if call.on_response:
            OwnThread(target=settle, name="holdfast-watch", daemon=True).start()
        else:
            rpc.add_done_callback(settle)
        connection.calls += 1
        self._load[lane] += 1
        return end

    def reconnect(self) -> None:
        self.host.rotate()
        self._retire_connections()

    def _retire_connections(self) -> None:
        if self._lookup and self._lookup.done():
            self._lookup = None
        # A new channel also skips gRPC's reconnect delay.
        while self._connections:
            if (connection := self._connections.popitem()[1]).calls == 0:
                connection.channel.close()


def to_error(address: str, failure: Any) -> HoldfastError:
    """Converts a `grpc.RpcError`."""

    def details() -> Iterator[tuple[str, bytes]]:
        status = dict(failure.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
        yield from ((detail.type_url, detail.value) for detail in Status.FromString(status).details)

    message = failure.details() or ""
    # This stays an outage, because a proxy that is not ready can also answer with HTTP/1.1.
    if "Trying to connect an http1.x server" in message:
        message = f"wrong port: use the server's --listen port, or an http:// URL for its HTTP port ({message})"
    return translate(address, failure.code().name, message, details())


def _target_of(addresses: list[Address]) -> str:
    """Returns a target that gRPC tries in order. It cannot mix address families, but takes IPv4 mapped to IPv6."""
    if all(family == socket.AF_INET for family, _ in addresses):
        return "ipv4:" + ",".join(f"{ip}:{port}" for _, (ip, port) in addresses)
    mapped = ((f"::ffff:{ip}" if family == socket.AF_INET else ip, port) for family, (ip, port, *_) in addresses)
    return "ipv6:" + ",".join(f"[{ip}]:{port}" for ip, port in mapped)
