"""Writes HTTP/1.1 requests and reads their responses.

`http.client` sends the head and the body separately, which wakes the server twice, and parses headers with the slow
`email` package.
"""

import math
import re
import socket
from http.client import BadStatusLine, HTTPException, IncompleteRead, LineTooLong, RemoteDisconnected

MAX_LINE_BYTES = 65_536
MAX_HEADERS = 100
RECEIVE_BYTES = 65_536
STATUS_LINE = re.compile(r"HTTP/1\.([01]) +([1-9]\d\d)\b")
BLANK_LINE = re.compile(rb"^\r*\n", re.MULTILINE)
WITHOUT_BODY = (204, 304)


def post(connection: socket.socket, target: str, headers: dict[str, str], body: bytes) -> "Response":
    """Sends a request in one write, and waits for the head of its response."""
    lines = [f"POST {target} HTTP/1.1", f"Content-Length: {len(body)}", *map(": ".join, headers.items())]
    # A line break in a value would start another header.
    if not "".join(lines).isprintable():
        raise ValueError("invalid header")
    connection.sendall("\r\n".join([*lines, "", ""]).encode("latin-1") + body)
    return Response(connection)


class Response:
    """Has the `status`, and the `headers` under names in lower case. The body is read on demand."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._buffer = bytearray()
        self.status = 0
        # Interim responses precede the real one. The call's timeout limits their number.
        while self.status < 200:
            if not self._buffer and not self._receive():
                raise RemoteDisconnected("Remote end closed connection without response")
            if not (match := b"HTTP/".startswith(self._buffer[:5]) and STATUS_LINE.match(self._read_line())):
                raise BadStatusLine("not HTTP/1.1")
            self.status, self.headers = int(match[2]), self._read_headers()
            self._stays_open = match[1] == "1" and "close" not in self.headers.get("connection", "").lower()
        self._has_more_chunks = False
        # The unread bytes of the body or of its current chunk. Without a length, the body ends with the connection.
        self._left: float = 0
        if self.status in WITHOUT_BODY:
            return
        if self.headers.get("transfer-encoding", "").lower() == "chunked":
            self._has_more_chunks = True
        else:
            length = self.headers.get("content-length", "")
            self._left = int(length) if length.isdecimal() else math.inf

    @property
    def is_reusable(self) -> bool:
        """Whether the connection can carry another request."""
        return self._stays_open and self._left == 0 and not self._has_more_chunks and not self._buffer

    def read(self, size: int) -> bytes:
        """Returns the next `size` bytes of the body, or fewer at its end."""
        body = bytearray()
        while len(body) < size and (self._left or self._start_chunk()):
            if not self._buffer and not self._receive():
                if self._left == math.inf:
                    break
                raise IncompleteRead(b"")
            count = int(min(size - len(body), self._left, len(self._buffer)))
            body += self._buffer[:count]
            del self._buffer[:count]
            self._left -= count
        return bytes(body)

    def _start_chunk(self) -> bool:
        """Returns whether the body has another chunk."""
        if self._has_more_chunks:
            # An empty line ends the previous chunk.
            line = self._read_line() or self._read_line()
            if (size := int(line.partition(";")[0], 16)) < 0:
                raise HTTPException("invalid chunk size")
            if size == 0:
                self._read_headers()
            self._left, self._has_more_chunks = size, size > 0
        return self._has_more_chunks

    def _read_headers(self) -> dict[str, str]:
        """Decodes all lines at once, which is faster than `_read_line` for each."""
        while True:
            blank = BLANK_LINE.search(self._buffer)
            *lines, partial = self._buffer[: blank.start() if blank else None].decode("latin-1").split("\n")
            if len(lines) > MAX_HEADERS:
                raise HTTPException("too many headers")
            if blank:
                break
            if len(partial) > MAX_LINE_BYTES:
                raise LineTooLong("line")
            if not self._receive():
                raise IncompleteRead(b"")
        del self._buffer[: blank.end()]
        return {name.lower(): value.strip() for name, _, value in [line.partition(":") for line in lines]}

    def _read_line(self) -> str:
        while (end := self._buffer.find(b"\n")) < 0:
            if len(self._buffer) > MAX_LINE_BYTES:
                raise LineTooLong("line")
            if not self._receive():
                raise IncompleteRead(b"")
        line = self._buffer[:end].decode("latin-1").rstrip("\r")
        del self._buffer[: end + 1]
        return line

    def _receive(self) -> bool:
        """Waits for more bytes. Returns `False` at the end of the connection."""
        data = self._connection.recv(RECEIVE_BYTES)
        self._buffer += data
        return bool(data)
