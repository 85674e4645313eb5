"""Runs a session in virtual time. Tests play the servers."""

import math
import queue
import threading
import unittest
from collections import deque
from unittest import mock

from holdfast import UnavailableError
from holdfast._runtime import clock as _clock
from holdfast._runtime.clock import Stopwatch
from holdfast._runtime.loop import Loop
from holdfast._session.request import Request
from holdfast._session.session import Options, Session
from holdfast.rpc.error_details_pb2 import ErrorInfo
from holdfast.v1.client_frame_pb2 import Acquire
from holdfast.v1.lease_service_pb2 import SessionRequest
from holdfast.v1.server_frame_pb2 import ServerFrame


class VirtualTime(deque):
    """The inbox of a loop, which advances the clocks of this thread instead of waiting."""

    now = 0.0
    put = deque.append

    def get(self, timeout):
        if self:
            return self.popleft()
        self.now += max(timeout, 1e-6)
        raise queue.Empty

    def replace(self, name):
        real, thread = getattr(_clock, name), threading.get_ident()
        return mock.patch.object(_clock, name, lambda: self.now if threading.get_ident() == thread else real())


def valid_for(anchor, ttl):
    return {"anchor": anchor, "duration_ms": int(ttl * 990) - 5}


def grant_of(anchor, ttl=30, **fields):
    lease_id = f"0198f2c5-7b1a-7c3e-9f20-{anchor:012x}"
    grant = {"lease_id": lease_id, "tokens": [7], "push": anchor, "ttl_ms": int(ttl * 1000)}
    return {**grant, "validity": valid_for(anchor, ttl), **fields}


def extension_of(anchor, ttl, *ids):
    return {"anchor": anchor, "groups": [{"duration_ms": valid_for(anchor, ttl)["duration_ms"], "request_ids": ids}]}


def resumed_as(outcome, request_id, validity=None):
    return {"leases": [{"request_id": request_id, "outcome": f"OUTCOME_{outcome}", "validity": validity}]}


def failed_with(code, reason):
    info = ErrorInfo(reason=reason, domain="holdfast").SerializeToString()
    return {"status": {"code": code, "details": [{"type_url": "google.rpc.ErrorInfo", "value": info}]}}


def error_of(kind, reason):
    error = kind("no")
    error.reason = reason
    return error


class Wire:
    """The server's end of a stream."""

    def __init__(self, world, stream):
        self.world, self.stream, self.server = world, stream, stream.server
        self.frames, self.has_ended = [], False

    def send(self, message):
        frames = SessionRequest.FromString(message).frames
        assert len(message) <= 65_536 and len(frames) <= 1_000 and not self.has_ended
        for frame in frames:
            assert not self.frames or frame.id > self.frames[-1].id
            self.frames.append(frame)
            self.world.on_frame(self, frame)

    def end(self):
        self.has_ended = True

    @property
    def last(self):
        self.world.settle()
        return self.frames[-1]

    def answer(self, frame_id=0, **kind):
        self.world.settle()
        self.stream.on_message([ServerFrame(id=frame_id, **kind)])
        self.world.settle()

    def opened(self, interval=5):
        limits = {"default_ttl_ms": 30_000, "max_frames_per_message": 1_000, "max_requests_per_session": 2_000}
        return {
            "protocol_version": 1,
            "server_id": self.world.session.options.servers[self.server],
            "heartbeat_interval_ms": int(interval * 1000),
            "limits": {**limits, "max_permits": 9, "max_value_bytes": 9},
        }

    def accept(self):
        self.stream.on_connected()
        self.answer(opened=self.opened())
        return self

    def cut(self, failure=None):
        self.stream.on_ended(failure or UnavailableError("cut"))


class Caller:
    """Records what the holder of a request is told."""

    def __init__(self, world, wait, persist, terms):
        self.world, self.story, self.failure, self.validity = world, [], None, None
        terms = Acquire(**{"resources": [{"name": "a"}], **terms})
        self.request = Request(world.loop, self, terms, Stopwatch(), wait, persist)

    @property
    def id(self):
        return self.request.id

    def on_failed(self, failure):
        self.failure = failure
        self.story.append(f"failed {failure.reason}".strip())

    def on_granted(self, _grant, validity, _margin):
        self.validity = validity
        self.story.append("granted")

    def on_extended(self, validity):
        self.validity = validity

    def on_obstacle(self, failure):
        self.failure = failure

    def on_revoke_requested(self):
        self.story.append("revoked")

    def on_lost(self, *, was_revoked):
        self.story.append("lost")

    def release(self):
        self.world.session.leases.release(self.request, lambda error: self.story.append(f"confirmed {not error}"))


class SessionTest(unittest.TestCase):
    def setUp(self):
        self.time = VirtualTime()
        self.enterContext(self.time.replace("monotonic"))
        self.enterContext(self.time.replace("wall"))
        self.enterContext(mock.patch("holdfast._session.link.log"))

    def start(self, *servers, prefer_first=False):
        self.time.clear()
        self.loop, self.wires = Loop(), []
        self.loop._inbox, self.loop._perform = self.time, lambda action: action()
        # These play the servers without the test's help.
        self.on_dial, self.on_frame = None, lambda wire, frame: None
        self.session = Session(self.loop, self._dial, Options(list(servers or "a"), "test", "", prefer_first))

    def _dial(self, stream, _previous):
        self.wires.append(wire := Wire(self, stream))
        if self.on_dial:
            self.later(0, lambda: self.on_dial and self.on_dial(wire))
        return wire

    @property
    def wire(self):
        return self.wires[-1]

    def later(self, delay, action):
        self.loop.set_timer(object(), delay, action, 2**-20)

    def settle(self):
        while self.time:
            self.time.popleft()()

    def wait(self, duration):
        self.later(duration, self.loop.stop)
        self.loop._is_running = True
        self.loop._run()
        self.settle()

    def wait_for_dial(self):
        end = self.time.now + 60
        while not self.session.link.dialing:
            self.assertLess(self.time.now, end, "the session opens no new stream")
            self.wait(0.01)
        return self.wire

    def reconnect(self):
        self.session.link.current.on_ended(UnavailableError("cut"))
        return self.wait_for_dial().accept()

    def ask(self, wait=0, persist=lambda: False, **terms):
        """Starts a request and, if it is the first, accepts its stream."""
        caller, is_first = Caller(self, wait, persist, terms), not self.wires
        self.session.acquire(caller.request)
        if is_first and not self.on_dial:
            self.wire.accept()
        self.settle()
        return caller

    def hold(self, ttl=30, **terms):
        caller = self.ask(**terms)
        self.wire.answer(caller.id, granted=grant_of(caller.id, ttl))
        return caller

    def queue(self):
        caller = self.ask(math.inf)
        self.wire.answer(caller.id, queued={"position": 1})
        return caller

    def answer_heartbeats(self, **extended):
        def on_frame(wire, frame):
            if frame.HasField("heartbeat"):
                self.later(0.001, lambda: wire.answer(frame.id, extended=extended))

        self.on_frame = on_frame
