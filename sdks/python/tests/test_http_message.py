"""Responses in the forms that proxies and servers may give them, whole and byte by byte."""

import io
import unittest
from http.client import BadStatusLine, HTTPException, IncompleteRead
from unittest import mock

from holdfast._transport.http_message import Response, post

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


def connection(data, step=2**20, *, ends=False):
    """Receives the data in pieces. Unless the connection ends, a further read would block forever."""
    source = io.BytesIO(data)

    def recv(size):
        piece = source.read(min(size, step))
        assert piece or ends, "read past the response"
        return piece

    return mock.Mock(recv=recv)


class Messages(unittest.TestCase):
    def test_a_request_is_one_write(self):
        peer = connection(OK + b"\r\n")
        post(peer, "/a", {"Host": "b"}, b"{}")
        peer.sendall.assert_called_once_with(b"POST /a HTTP/1.1\r\nContent-Length: 2\r\nHost: b\r\n\r\n{}")

    def test_a_value_cannot_add_a_header(self):
        self.assertRaises(ValueError, post, connection(b""), "/a", {"tracestate": "a\r\nHost: c"}, b"")

    def test_every_framing_gives_the_body_and_says_whether_the_connection_is_reusable(self):
        for data, body, is_reusable in (
            (OK + b"content-LENGTH:3\r\n\r\nabc", b"abc", True),
            (b"HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\n" + OK + b"Content-Length: 3\n\nabc", b"abc", True),
            (CHUNKED + b"2;x=y\r\nab\r\nA\r\nc\r\n3456789\r\n0\r\nTrailer: a\r\n\r\n", b"abc\r\n3456789", True),
            (b"HTTP/1.1 204\r\n\r\n", b"", True),
            (OK + b"Connection: Close\r\nContent-Length: 3\r\n\r\nabc", b"abc", False),
            (b"HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nabc", b"abc", False),
        ):
            for step in (1, 1000):
                response = Response(connection(data, step))
                self.assertEqual((response.read(100), response.is_reusable), (body, is_reusable), data)

    def test_a_body_without_a_length_ends_with_the_connection(self):
        response = Response(connection(OK + b"\r\nabc", 1, ends=True))
        self.assertEqual((response.read(100), response.is_reusable), (b"abc", False))

    def test_unread_bytes_never_reach_the_next_call(self):
        for data in (OK + b"Content-Length: 4\r\n\r\nabc", OK + b"Content-Length: 3\r\n\r\nabc" + OK):
            response = Response(connection(data))
            self.assertEqual((response.read(3), response.is_reusable), (b"abc", False))

    def test_a_stream_is_read_without_waiting_for_its_next_chunk(self):
        response = Response(connection(CHUNKED + b"3\r\nabc"))
        self.assertEqual((response.read(1), response.read(2), response.is_reusable), (b"a", b"bc", False))

    def test_a_response_that_is_cut_off_fails(self):
        for data, error in ((b"", ConnectionError), (OK, IncompleteRead), (CHUNKED + b"1\r\na\r\n", IncompleteRead)):
            with self.assertRaises(error):
                Response(connection(data, ends=True)).read(100)
        self.assertRaises(IncompleteRead, Response(connection(OK + b"Content-Length: 4\r\n\r\nabc", ends=True)).read, 9)

    def test_garbage_and_endless_heads_fail(self):
        self.assertRaises(BadStatusLine, Response, connection(b"\0\0\0\4\0\0\0\0\0"))
        for data in (b"HTTP/2 200\r\n", OK + b"a" * 200_000, OK + b"a: b\r\n" * 101, CHUNKED + b"-1\r\n"):
            with self.assertRaises(HTTPException):
                Response(connection(data)).read(100)
