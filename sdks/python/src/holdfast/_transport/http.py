"""Sends calls over HTTP/1.1 with the standard library, whose sockets and threads survive a fork and suit gevent."""

import contextlib
import http.client
import os
import queue
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

from google.protobuf.empty_pb2 import Empty

from .._errors import HoldfastError
from .._runtime.clock import monotonic
from .._runtime.future import Future, OwnThread, new_queue
from .._runtime.loop import Loop
from ..v1.lock_service_pb2 import ExtendRequest
from . import connect
from .endpoint import METHODS, SERVING, USER_AGENT, Call, Tls, unavailable
from .host import Host
from .proxy import proxy_for

IDLE_TIMEOUT = 30.0
# The system's certificates are read again after this time.
CONTEXT_LIFETIME = 60.0

_connections: set[Connection] = set()


class HttpEndpoint:
    """Has a connection for each call in flight. The transport limits their number."""

    def __init__(self, loop: Loop, url: str, tls: Tls | None) -> None:
        self.url = url.rstrip("/")
        parts = urlsplit(url)
        self.host = Host(parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80))
        self._loop = loop
        self._idle: dict[Connection, None] = {}
        # Counts the calls of `reconnect`. A connection from an earlier generation is normally not reused.
        self._generation = 0
        self._tls = tls or Tls()
        self._contexts: dict[object, ssl.SSLContext] = {}
        self._contexts_mutex = threading.Lock()

    def start(self, call: Call) -> tuple[Future[Any], Callable[[], None]]:
        connection = self._idle.popitem()[0] if self._idle else Connection(self)
        self._loop.clear_timer(connection)
        response, generation = connection.start(call), self._generation

        def end() -> None:
            # A server that has extended a lease is slow at worst, and a new connection would add to its load. So the
            # connection survives a `reconnect`, unless the host has another address to move to.
            works = isinstance(call.request, ExtendRequest) and response.done() and not response.exception()
            if (response.done() and generation == self._generation) or (works and len(self.host.addresses) < 2):
                self._idle[connection] = None
                self._loop.set_timer(connection, IDLE_TIMEOUT, lambda: self._drop(connection), resolution=1)
            else:
                connection.close()

        return response, end

    def reconnect(self) -> None:
        self._generation += 1
        self.host.rotate()
        for connection in list(self._idle):
            self._drop(connection)

    def tls_context(self) -> ssl.SSLContext:
        """Shares a context until its files change. Hundreds of waits would each load all trusted certificates."""
        files = [os.stat(path) for path in (self._tls.ca, self._tls.cert, self._tls.key) if path]
        version = (monotonic() // CONTEXT_LIFETIME, *((file.st_ino, file.st_ctime_ns, file.st_size) for file in files))
        with self._contexts_mutex:
            if version not in self._contexts:
                self._contexts = {version: _context_of(self._tls)}
            return self._contexts[version]

    def _drop(self, connection: Connection) -> None:
        self._loop.clear_timer(connection)
        del self._idle[connection]
        connection.close()


class Connection:
    """One socket, and the thread that blocks on it."""

    def __init__(self, endpoint: HttpEndpoint) -> None:
        self._endpoint = endpoint
        self._calls: queue.SimpleQueue[tuple[Call, Future[Any]] | None] = new_queue()
        self._http: http.client.HTTPConnection | None = None
        self._socket: socket.socket | None = None
        self._is_closed = False
        OwnThread(target=self._run, name="holdfast-http", daemon=True).start()

    def start(self, call: Call) -> Future[Any]:
        response: Future[Any] = Future()
        self._calls.put((call, response))
        return response

    def close(self) -> None:
        """Interrupts the call in flight, and ends the thread."""
        self._is_closed = True
        if sock := self._socket:
            with contextlib.suppress(OSError):
                _shut_down(sock)
        self._calls.put(None)

    def disown(self) -> None:
        """Closes a forked child's copy of the socket. Under gevent, the child would read its parent's responses."""
        self._is_closed = True
        if self._socket and (descriptor := self._socket.detach()) >= 0:
            os.close(descriptor)

    def _run(self) -> None:
        _connections.add(self)
        try:
            while job := self._calls.get():
                self._serve(*job)
                # An idle thread must not keep the last call's objects alive.
                del job
        finally:
            self._disconnect()
            _connections.discard(self)

    def _serve(self, call: Call, response: Future[Any]) -> None:
        try:
            response.set_result(self._check_health(call) if isinstance(call.request, Empty) else self._post(call))
        except HoldfastError as error:
            response.set_exception(error)
        except Exception as error:
            hint = "; is it the address of --http-listen?" if isinstance(error, http.client.BadStatusLine) else ""
            problem = str(error) if isinstance(error, OSError) else type(error).__name__
            response.set_exception(unavailable(self._endpoint.url, problem + hint))

    def _check_health(self, call: Call) -> Any:
        try:
            connection = self._http or self._open(call.timeout)
            headers = {"User-Agent": USER_AGENT, "Cache-Control": "no-store", **self._connection_headers}
            connection.request("GET", self._prefix + "/readyz", headers=headers)
            with connection.getresponse() as response:
                return SERVING if response.status == 200 else None
        finally:
            self._disconnect()

    def _post(self, call: Call) -> Any:
        headers, body = connect.encode(call)
        was_open, is_reusable = self._http is not None, False
        try:
            connection = self._http or self._open(call.timeout)
            if self._is_closed:
                raise ConnectionAbortedError("the call was cancelled")
            path = self._prefix + METHODS[type(call.request)][0]
            _send_post(connection.sock, path, {**headers, **self._connection_headers}, body)
            with http.client.HTTPResponse(connection.sock) as response:
                response.begin()
                try:
                    return connect.decode(self._endpoint.url, call, headers, response)
                finally:
                    # The final response still follows an interim one, and must not reach the next call.
                    is_complete = response.status >= 200 and response.isclosed() and not response.length
                    is_reusable = is_complete and not response.will_close
        except ConnectionError, ssl.SSLEOFError:
            if not was_open or call.on_response or self._is_closed:
                raise
        finally:
            if not is_reusable:
                self._disconnect()
        # The other side had closed the idle connection.
        return self._post(call)

    def _open(self, timeout: float) -> http.client.HTTPConnection:
        url = urlsplit(self._endpoint.url)
        proxy = proxy_for(url)
        self._prefix, host = url.path, proxy.address if proxy else url.netloc
        authority = url.netloc.removesuffix(":443" if url.scheme == "https" else ":80")
        self._connection_headers = {"Host": authority, "Accept-Encoding": "identity"}
        if url.scheme == "https":
            context = self._endpoint.tls_context()
            self._http = http.client.HTTPSConnection(host, timeout=timeout, context=context)
            if proxy:
                self._http.set_tunnel(url.netloc, headers=proxy.headers)
        else:
            self._http = http.client.HTTPConnection(host, timeout=timeout)
            if proxy:
                self._prefix = self._endpoint.url
                self._connection_headers.update(proxy.headers)
        if proxy:
            self._http.connect()
        else:
            self._http.sock = self._endpoint.host.connect(timeout)
            if url.scheme == "https":
                self._http.sock = context.wrap_socket(self._http.sock, server_hostname=url.hostname)
        # The loop ends a call that takes too long.
        self._http.sock.settimeout(None)
        self._socket = self._http.sock
        return self._http

    def _disconnect(self) -> None:
        connection, self._http, self._socket = self._http, None, None
        if connection:
            with contextlib.suppress(OSError):
                connection.close()


def _send_post(sock: socket.socket, target: str, headers: dict[str, str], body: bytes) -> None:
    """Sends a request in one write. `HTTPConnection.request` makes two, and a lock then takes a quarter longer."""
    lines = [f"POST {target} HTTP/1.1", f"Content-Length: {len(body)}", *map(": ".join, headers.items())]
    # A line break in a value would start another header.
    if not "".join(lines).isprintable():
        raise ValueError("invalid header")
    sock.sendall("\r\n".join([*lines, "", ""]).encode("latin-1") + body)


def _shut_down(sock: socket.socket) -> None:
    """Avoids `SSLSocket.shutdown`, which would let the other thread continue without encryption."""
    if hasattr(socket.socket, "shutdown"):
        return socket.socket.shutdown(sock, socket.SHUT_RDWR)
    # eventlet's class lacks that method. Its threads cannot switch here, so the descriptor is still this socket's.
    with socket.fromfd(sock.fileno(), sock.family, sock.type) as copy:
        copy.shutdown(socket.SHUT_RDWR)


def _context_of(tls: Tls) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if tls.ca:
        context.load_verify_locations(tls.ca)
    else:
        context.load_default_certs()
    if tls.cert:
        context.load_cert_chain(tls.cert, tls.key)
    if tls.server_name:
        # `http.client` passes the host of the address, also through a proxy.
        wrap = context.wrap_socket
        vars(context)["wrap_socket"] = lambda sock, **_: wrap(sock, server_hostname=tls.server_name)
    return context


def _disown_connections() -> None:
    while _connections:
        _connections.pop().disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_connections)
