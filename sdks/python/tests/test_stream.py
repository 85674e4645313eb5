"""The session stream of a client with a gRPC address, at a real server."""

import os
import re
import signal
import subprocess
import sys
import threading
import time
import unittest
import uuid
from datetime import UTC, datetime
from unittest import mock

import holdfast
from holdfast._locks import lease as _lease
from holdfast._session import heartbeats as _heartbeats
from holdfast._session.leases import Leases
from holdfast._session.stream import Stream
from holdfast._transport.transport import Transport
from support import GRPC_SERVER, HTTP_SERVER, PATIENCE, clocks, run, until


def session_of(client):
    return client._background()._keeper._session


class Streams(unittest.TestCase):
    def setUp(self):
        self.name = str(uuid.uuid4())
        self.client = self.enterContext(holdfast.Client(GRPC_SERVER))

    def test_locks_leaders_and_ticks_make_no_single_call(self):
        self.enterContext(mock.patch.object(Transport, "start", side_effect=AssertionError("a single call")))
        for lock in (self.client.lock(self.name, shared=True), self.client.semaphore(self.name, 3, permits=2)):
            lock.acquire().release()
        self.assertEqual(self.client.campaign(self.name, lambda _: "led"), "led")
        self.assertTrue(self.client.run_scheduled(self.name, lambda *_: None, every=0.01).ran)

    def test_a_list_with_a_url_makes_single_calls(self):
        with holdfast.Client([GRPC_SERVER, HTTP_SERVER]) as client, mock.patch.object(Stream, "__init__", self.fail):
            client.lock(self.name).acquire().release()

    def test_an_acquire_carries_the_active_span(self):
        trace = {"traceparent": f"00-{'ab':0>32}-{'cd':0>16}-01", "tracestate": "vendor=1"}
        with mock.patch("holdfast._locks.lock.trace_headers", lambda: trace), self.client.lock(self.name):
            [request] = session_of(self.client).sent.values()
        self.assertEqual([request.terms.traceparent, request.terms.tracestate], list(trace.values()))

    def test_a_denial_reads_as_over_http_and_has_the_position(self):
        def denial(client, describe):
            with self.assertRaises(holdfast.HeldError) as raised:
                describe(client).acquire(wait=1)
            return re.sub(r"\d+ s now", "", str(raised.exception)), raised.exception.reason

        http = self.enterContext(holdfast.Client(HTTP_SERVER))
        for describe in (
            lambda client: client.lock(self.name),
            lambda client: client.lock([self.name, f"{self.name}/other"]),
            lambda client: client.semaphore(self.name, 1),
            lambda client: client.semaphore(f"{self.name}/weighted", 3, permits=2),
        ):
            with describe(self.client):
                self.assertEqual(denial(self.client, describe), denial(http, describe))
        with http.lock(self.name), self.assertRaises(holdfast.HeldError) as raised:
            self.client.lock(self.name, wait=1).acquire()
        self.assertEqual(raised.exception.position, 1)

    def test_a_loss_that_only_the_release_shows_fails_a_block_but_no_recorded_run(self):
        self.enterContext(mock.patch.object(Leases, "failure_of", return_value=holdfast.LeaseLostError()))
        catch_up, now = holdfast.CatchUp(within=600, since=datetime(2026, 1, 1, tzinfo=UTC)), datetime.now(UTC)
        with self.assertLogs("holdfast"), mock.patch.multiple(_lease, OUTAGE_WAIT=PATIENCE):
            with self.assertRaisesRegex(holdfast.LeaseLostError, "before its release"), self.client.lock(self.name):
                pass
            self.assertTrue(self.client.run_scheduled(self.name, lambda *_: None, at=now, catch_up=catch_up).ran)
            self.assertEqual(self.client.once(self.name, lambda _: 7).result, 7)

    def test_a_maximum_hold_before_the_first_heartbeat_is_named_although_its_grant_was_slow(self):
        on_granted = Leases.on_granted
        with mock.patch.object(Leases, "on_granted", lambda *arguments: time.sleep(0.5) or on_granted(*arguments)):
            lease = self.client.lock(self.name, ttl=60, max_hold=3).acquire()
        lease.wait_lost()
        self.assertRaisesRegex(holdfast.LeaseLostError, "maximum hold", lease.release)

    def test_a_failure_while_reading_a_message_leads_to_a_resume(self):
        self.client.lock(f"{self.name}/first").acquire().release()
        dispatch, failures = Stream._dispatch, [MemoryError()]

        def fail_at_a_grant(stream, frame):
            if frame.HasField("granted") and failures:
                raise failures.pop()
            dispatch(stream, frame)

        with mock.patch.object(Stream, "_dispatch", fail_at_a_grant), self.assertLogs("holdfast", "ERROR"):
            lease = self.client.lock(self.name, ttl=60, wait=PATIENCE).acquire()
        self.assertEqual([holder.token for holder in self.client.holders(self.name)], [lease.token])
        lease.release()

    def test_an_idle_client_ends_its_stream_and_its_threads_and_then_locks_again(self):
        before = set(threading.enumerate())
        with mock.patch.object(_heartbeats, "IDLE_TIMEOUT", 0):
            self.client.lock(self.name).acquire().release()
            until(lambda: [thread.name for thread in set(threading.enumerate()) - before] == ["holdfast"])
        self.client.lock(self.name, wait=0).acquire().release()

    def test_a_client_whose_wall_clock_has_jumped_opens_a_new_session(self):
        self.client.lock(self.name).acquire().release()
        first = session_of(self.client).id
        with clocks(wall=3600), self.client.lock(self.name, wait=0):
            self.assertNotEqual(session_of(self.client).id, first)

    def test_a_process_that_was_frozen_between_calls_locks_again_without_a_word(self):
        program = f"""
import holdfast, os, signal
client = holdfast.Client({GRPC_SERVER!r})
for _ in range(2):
    with client.lock({self.name!r}, wait=0): print(client._background()._keeper._session.id)
    os.kill(os.getpid(), signal.SIGSTOP)
"""
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen([sys.executable, "-uc", program], **pipes) as process:
            self.addCleanup(process.kill)
            # The first pause is longer than a heartbeat's interval and the time for its answer.
            for pause in (7, 0):
                self.assertTrue(os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1]))
                time.sleep(pause)
                process.send_signal(signal.SIGCONT)
            self.assertRegex(process.communicate(timeout=PATIENCE)[0], r"^([\da-f-]{36})\n(?!\1)[\da-f-]{36}\n$")

    def test_a_lock_works_under_lazy_imports(self):
        program = f"import holdfast\nwith holdfast.Client(server).lock({self.name!r}): print('held')"
        with mock.patch.dict(os.environ, PYTHON_LAZY_IMPORTS="all"):
            for server in (GRPC_SERVER, HTTP_SERVER):
                self.assertEqual(run(program, server), "held\n")

    def test_an_open_stream_neither_delays_the_exit_nor_prints_anything(self):
        prelude = f"import holdfast\nclient = holdfast.Client(server)\nlock = client.lock({self.name!r}, wait=0)\n"
        for ending in ("lock.acquire()", "with lock: pass", "with client, lock: pass"):
            self.assertEqual(run(prelude + ending, GRPC_SERVER), "")
            self.assertEqual(self.client.holders(self.name), [])
