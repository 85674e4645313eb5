"""The client against scripted servers, which show what it sends and can answer as no real server would."""

import asyncio
import base64
import contextvars
import functools
import json
import socket
import sys
import threading
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import grpc
import holdfast
from holdfast._locks import keeper as _keeper
from holdfast._locks import overlap as _overlap
from holdfast._locks import unary_request as _unary_request
from holdfast._transport import transport as _transport
from holdfast._transport.endpoint import Call
from holdfast._transport.http import Connection, HttpEndpoint
from holdfast.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from holdfast.v1.lock_service_pb2 import AcquireRequest, GetHoldersRequest
from support import GRPC_SERVER, HTTP_SERVER, PATIENCE, clocks, until

GRANT = {"token": "1", "validMs": "600000", "leaseId": "id"}
EXTENDED = {"token": "1", "validMs": "900000"}


class Grpc(unittest.TestCase):
    def scripted(self, Session=None, **methods):
        """Connects to a server with these handlers that allows 100 streams per connection, as a load balancer may."""
        calls = {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()}
        streams = {"Session": grpc.stream_stream_rpc_method_handler(Session)} if Session else {}
        services = [
            grpc.method_handlers_generic_handler("holdfast.v1.LockService", calls),
            grpc.method_handlers_generic_handler("holdfast.v1.LeaseService", streams),
        ]
        server = grpc.server(ThreadPoolExecutor(300), services, options=[("grpc.max_concurrent_streams", 100)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.addCleanup(server.stop, 0)
        return self.enterContext(holdfast.Client(f"127.0.0.1:{port}"))

    def test_foreign_errors_are_transient(self):
        for code in (grpc.StatusCode.ABORTED, grpc.StatusCode.FAILED_PRECONDITION):

            def refuse(_, context, code=code):
                context.abort(code, "proxy")

            client = self.scripted(GetHolders=refuse, Session=refuse)
            self.assertRaisesRegex(holdfast.UnavailableError, "proxy", client.holders, "a")
            self.assertRaisesRegex(holdfast.UnavailableError, "proxy", client.lock("a", wait=0).acquire)

    def test_the_wrapper_of_a_monitoring_agent_is_left_out(self):
        agent = functools.wraps(grpc.insecure_channel)(lambda *_: self.fail("the channel is intercepted"))
        with mock.patch.object(grpc, "insecure_channel", agent), holdfast.Client(GRPC_SERVER) as client:
            client.lock("unmonitored").acquire().release()
            self.assertEqual(client.holders("unmonitored"), [])

    def test_the_loop_starts_outside_the_context_of_the_first_call(self):
        trace, seen, start = contextvars.ContextVar("trace", default=None), {}, threading.Thread.start

        def start_as_an_agent(thread):
            seen[thread.name] = trace.get()
            start(thread)

        trace.set("first request")
        with mock.patch.object(threading.Thread, "start", start_as_an_agent), holdfast.Client(GRPC_SERVER) as client:
            client.holders("untraced")
        self.assertIsNone(seen["holdfast"])

    def test_calls_beyond_the_stream_limit_block_no_other_call(self):
        waiting, over = threading.Semaphore(0), threading.Event()

        def hang(*_):
            waiting.release()
            over.wait()
            return b""

        client = self.scripted(Acquire=hang, GetHolders=lambda *_: b"")
        self.addCleanup(over.set)
        for _ in range(110):
            client._background().submit(lambda transport: transport.send(0, AcquireRequest(), 600), is_endless=True)
        for _ in range(110):
            self.assertTrue(waiting.acquire(timeout=60))
        self.assertEqual(client.holders("a"), [])

    def test_the_user_agent_names_the_client(self):
        agents = []
        self.scripted(GetHolders=lambda _, call: agents.append(dict(call.invocation_metadata())) or b"").holders("a")
        self.assertRegex(agents[0]["user-agent"], f"^holdfast-python/{holdfast.__version__} ")


class Http(unittest.TestCase):
    def scripted(self, **methods):
        """Connects to a server whose handlers take a request's JSON and return the response's, a status, or both."""
        self.calls = calls = []
        methods.setdefault("Release", lambda _: {"outcome": "OUTCOME_RELEASED"})

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self):
                method, body = self.path.rpartition("/")[2], self.rfile.read(int(self.headers["Content-Length"]))
                calls.append((method, self.headers, body))
                answer = methods.get(method, lambda _: 404)(json.loads(body))
                status, answer = answer if isinstance(answer, tuple) else (200, answer)
                self.send_response(answer if isinstance(answer, int) else status)
                self.send_header("Location", "/elsewhere")
                self.send_header("Content-Length", str(len(text := json.dumps(answer).encode())))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 200

            def handle_error(self, *_):
                pass  # The client has cancelled the call.

        server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return self.enterContext(holdfast.Client(f"http://127.0.0.1:{server.server_port}"))

    def requests(self, method):
        return [json.loads(body) for name, _, body in self.calls if name == method]

    def test_no_two_tries_are_equal_and_a_replayed_answer_is_no_grant(self):
        client = self.scripted(Acquire=lambda _: {**GRANT, "nonce": "of another request"})
        self.assertRaisesRegex(holdfast.UnavailableError, "replayed", client.lock("a", wait=0).acquire)
        tries = [(headers, body) for method, headers, body in self.calls if method == "Acquire"]
        self.assertEqual(len({body for _, body in tries}), 3)
        for headers, body in tries:
            bits = body[1:129].decode().replace(" ", "0").replace("\t", "1")
            self.assertEqual((int(bits, 2), "no-store"), (int(headers["Holdfast-Nonce"], 16), headers["Cache-Control"]))
            self.assertEqual(headers["User-Agent"], f"holdfast-python/{holdfast.__version__}")

    def test_foreign_answers_are_transient_and_redirects_are_not_followed(self):
        for answer in (307, 400, 409, "a page", {}, {"token": []}):
            client = self.scripted(Acquire=lambda _, answer=answer: answer)
            self.assertRaises(holdfast.UnavailableError, client.lock("a", wait=0).acquire)
            self.assertLessEqual({method for method, *_ in self.calls}, {"Acquire", "Release"})

    def test_an_answer_that_is_cut_off_or_only_interim_ends_its_connection_and_fails(self):
        def serve(listener, answer):
            with listener.accept()[0] as connection:
                connection.sendall(answer)
                connection.shutdown(socket.SHUT_WR)
                while connection.recv(65_536):
                    pass

        cut_off = b"HTTP/1.1 200 OK\r\nContent-Type: application/proto\r\nContent-Length: 2\r\n\r\n"
        # Only a request of this size is sent, and answered, in protobuf.
        call = Call(GetHoldersRequest(name="a" * 70_000), PATIENCE, {}, None)
        for answer in (cut_off, b"HTTP/1.1 103 Early Hints\r\n\r\n"):
            with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
                served = pool.submit(serve, listener, answer)
                connection = Connection(HttpEndpoint(None, f"http://127.0.0.1:{listener.getsockname()[1]}", None))
                try:
                    self.assertRaises(holdfast.UnavailableError, connection.start(call).result)
                    self.assertIsNone(connection._socket)
                finally:
                    connection.close()
                served.result(PATIENCE)

    def test_a_slow_extension_counts(self):
        # The answer takes more than a quarter of the time that remains.
        client = self.scripted(
            Acquire=lambda _: {**GRANT, "validMs": "6000"}, Extend=lambda _: time.sleep(1.5) or EXTENDED
        )
        with client.lock("a") as lease:
            while lease.remaining < 6:
                self.assertFalse(lease.wait_lost(0.05))

    def test_a_value_cannot_add_a_header(self):
        client = self.scripted(Acquire=lambda _: GRANT)
        with mock.patch("holdfast._locks.lock.trace_headers", lambda: {"tracestate": "a\r\nHost: c"}):
            self.assertRaises(holdfast.UnavailableError, client.lock("a", wait=0).acquire)
        self.assertEqual(self.requests("Acquire"), [])

    def test_the_grpc_port_is_named_as_the_mistake(self):
        with holdfast.Client(f"http://{GRPC_SERVER}") as client:
            self.assertRaisesRegex(holdfast.UnavailableError, "--http-listen", client.holders, "a")

    def test_a_waiter_reports_its_age_and_learns_its_position(self):
        answers = [GRANT, {"waiting": {}}, {"waiting": {"position": 4}}]
        client = self.scripted(Acquire=lambda _: time.sleep(0.05) or answers.pop())
        with self.assertLogs("holdfast", "DEBUG") as logs, client.lock("a", wait=600):
            first, *_, last = self.requests("Acquire")
        self.assertIn("position 4", logs.output[0])
        self.assertEqual(last["report_waiting"], True)
        self.assertGreaterEqual(last["waited_ms"], first.get("waited_ms", 0) + 100)
        self.assertLessEqual(last["wait_ms"], 599_900)

    def test_time_in_the_queue_of_the_process_counts_as_waiting(self):
        over = threading.Event()
        client = self.scripted(Acquire=lambda _: over.wait() and GRANT)
        with ThreadPoolExecutor(9) as pool, mock.patch.object(_unary_request, "CALL_TIMEOUT", 6000):
            waiters = [pool.submit(client.lock("a", wait=6000).acquire) for _ in range(9)]
            until(lambda: len(client._background()._leases) == 9 and len(self.calls) == 8)
            time.sleep(0.1)
            over.set()
        self.assertTrue(all(waiter.result() for waiter in waiters))
        self.assertGreaterEqual(self.requests("Acquire")[8]["waited_ms"], 100)

    def test_a_tick_keeps_its_keys_through_outages_and_a_graceful_close(self):
        failures, closing = Counter(), threading.Thread(target=lambda: client.close(grace=600))

        def acquire(request):
            if not failures:
                closing.start()
                client._background().closing.block()
            failures[request["names"][0]] += 1
            return 503 if failures[request["names"][0]] <= 4 else GRANT

        client = self.scripted(Acquire=acquire)
        self.assertTrue(client.run_scheduled("job", lambda *_: None, at=datetime.now(UTC), tolerance=600).ran)
        closing.join()
        self.assertEqual(list(Counter(request["key"] for request in self.requests("Acquire")).values()), [5, 5])

    def test_the_active_span_is_passed_on(self):
        span = mock.Mock(is_valid=True, trace_id=0xAB, span_id=0xCD, trace_flags=1)
        span.trace_state.to_header.return_value = "vendor=1"
        trace = mock.Mock(**{"get_current_span.return_value.get_span_context.return_value": span})
        with mock.patch.dict(sys.modules, {"opentelemetry.trace": trace}):
            self.scripted(Acquire=lambda _: GRANT).lock("a").acquire().release()
        headers = self.calls[0][1]
        self.assertEqual(
            (headers["traceparent"], headers["tracestate"]), (f"00-{'ab':0>32}-{'cd':0>16}-01", "vendor=1")
        )

    def hold(self, client, names):
        """Acquires locks, and waits until their extensions are planned. An earlier shift of the clocks delays those."""
        leases, planned = [client.lock(name).acquire() for name in names], threading.Event()
        client._background()._loop.call_soon(planned.set)
        self.assertTrue(planned.wait(PATIENCE))
        return leases

    def test_extensions_travel_in_batches_with_an_answer_for_each(self):
        def extend(entry):
            if entry["names"] == ["7"]:
                return {"error": {"reason": "LEASE_LOST", "message": "displaced"}}
            return {"response": {"token": "1", "validMs": "600000", "revokeRequested": entry["names"] == ["8"]}}

        def batch(request):
            releases = [{"response": {"outcome": "OUTCOME_RELEASED"}} for _ in request.get("releases", [])]
            return {"extensions": list(map(extend, request.get("extensions", []))), "releases": releases}

        client = self.scripted(Acquire=lambda _: GRANT, BatchLocks=batch)
        leases = self.hold(client, [*map(str, range(100)), *(f"{index}{'é' * 400}" for index in range(100))])
        with clocks(wall=300):
            until(lambda: all(lease.remaining == 0 or lease.remaining > 500 for lease in leases))
            self.assertEqual([lease.names for lease in leases if lease.remaining == 0], [("7",)])
            self.assertEqual([lease.names for lease in leases if lease.revoke_requested], [("8",)])
        self.assertLess(len(self.requests("BatchLocks")), 20)
        self.assertLess(max(len(body) for *_, body in self.calls), 65_536)

    def test_releases_behind_two_open_calls_form_a_batch(self):
        over, released = threading.Event(), {"outcome": "OUTCOME_RELEASED"}
        self.addCleanup(over.set)
        self.enterContext(mock.patch.multiple(_keeper, MIN_INTERVAL=600, RELEASE_TIMEOUT=600))
        client = self.scripted(
            Acquire=lambda _: GRANT,
            Release=lambda _: over.wait() and released,
            BatchLocks=lambda request: {"releases": [{"response": released} for _ in request["releases"]]},
        )
        states, keeper = [lease._state for lease in self.hold(client, "abcdef")], client._background()._keeper
        for count, state in enumerate(states, 1):
            state.give_up()
            until(lambda count=count: len(self.requests("Release")) + len(keeper._releases) == count)
        over.set()
        until(lambda: all(state.released.done() for state in states))
        self.assertEqual([len(request["releases"]) for request in self.requests("BatchLocks")], [4])

    def test_a_batch_that_one_server_behind_a_balancer_refuses_is_repeated_as_a_batch(self):
        def batch(request):
            answers = [{"response": EXTENDED} for _ in request.get("extensions", [])]
            releases = [{"response": {"outcome": "OUTCOME_RELEASED"}} for _ in request.get("releases", [])]
            return 404 if len(self.requests("BatchLocks")) < 4 else {"extensions": answers, "releases": releases}

        client = self.scripted(Acquire=lambda _: GRANT, BatchLocks=batch, Extend=lambda _: EXTENDED)
        leases = self.hold(client, map(str, range(20)))
        with clocks(wall=300):
            until(lambda: all(lease.remaining > 600 for lease in leases))
        self.assertLess(len(self.requests("Extend")), 10)

    def test_an_extension_that_was_overdue_twice_is_sent_in_two_calls_at_once(self):
        over, pair = threading.Event(), threading.Barrier(2)
        self.addCleanup(over.set)

        def extend(_):
            over.wait() if len(self.requests("Extend")) <= 2 else pair.wait()
            return EXTENDED

        [lease] = self.hold(self.scripted(Acquire=lambda _: GRANT, Extend=extend), ["a"])
        patience = mock.PropertyMock(side_effect=[0.5, 0.5, 6000])
        with mock.patch.object(_keeper.Entry, "patience", patience), clocks(wall=300):
            until(lambda: lease.remaining > 600)
        self.assertEqual(len(self.requests("Extend")), 4)

    def test_overlapping_tries_stop_at_the_budget_until_time_or_prompt_answers_restore_it(self):
        over = threading.Event()
        self.addCleanup(over.set)

        def settles_at(count):
            until(lambda: len(self.requests("Extend")) >= count)
            time.sleep(0.3)
            self.assertEqual(len(self.requests("Extend")), count)

        client = self.scripted(Acquire=lambda _: GRANT, Extend=lambda _: over.wait())
        send = _transport.Transport.send

        def without_timeout(transport, route, request, _, **options):
            return send(transport, route, request, 6000, **options)

        self.enterContext(mock.patch.object(_transport.Transport, "send", without_timeout))
        self.enterContext(mock.patch.object(_overlap, "PER_SECOND", 1 / 100))
        self.hold(client, ["silent"])
        impatient = property(lambda entry: 6000 if entry.releasing_since else 0.02)
        with mock.patch.object(_keeper.Entry, "patience", impatient), clocks(wall=300):
            settles_at(17)
            with clocks(wall=400):
                settles_at(18)
                client.lock("prompt").acquire().release()
                settles_at(20)

    def test_extensions_stop_overlapping_while_answers_are_slow(self):
        def extend(_):
            time.sleep(0.6 if counts else 1)
            return {"token": "1", "validMs": "600000"}

        [lease], counts = self.hold(self.scripted(Acquire=lambda _: GRANT, Extend=extend), ["a"]), []
        with mock.patch.object(_keeper.Entry, "patience", 0.4):
            for passed in (300, 600):
                with clocks(wall=passed):
                    until(lambda: lease.remaining > 500)
                    time.sleep(0.5)
                    counts.append(len(self.requests("Extend")))
        self.assertGreater(counts[0], 1)
        self.assertEqual(counts[1], counts[0] + 1)

    def test_a_client_returns_to_a_slow_server_that_answers_before_the_next(self):
        moved, over = threading.Event(), threading.Event()
        self.addCleanup(over.set)
        slow = self.scripted(Acquire=lambda _: GRANT, Extend=lambda _: moved.wait() and EXTENDED)
        frozen = self.scripted(Extend=lambda _: moved.set() or over.wait())
        client = self.enterContext(holdfast.Client([*slow._servers.addresses, *frozen._servers.addresses]))
        [lease] = self.hold(client, ["a"])
        with mock.patch.object(_keeper.Entry, "patience", 1), clocks(wall=300):
            until(lambda: lease.remaining > 600)
            lease.release()
        self.assertEqual([method for method, *_ in self.calls], ["Extend"])

    def test_calls_that_a_full_server_refuses_are_repeated(self):
        def refusing(status, code, reason, then):
            infos = ErrorInfo(reason=reason, domain="holdfast"), RetryInfo(retry_delay={"nanos": 300_000_000})
            values = {type(info).__name__: base64.b64encode(info.SerializeToString()).decode() for info in infos}
            details = [{"type": f"google.rpc.{name}", "value": value} for name, value in values.items()]
            refusals = [(status, {"code": code, "details": details})] * 4
            return lambda request: refusals.pop() if refusals else then(request)

        def begin(request):
            return {"intent": {"state": "STATE_NEW", "fingerprint": request.get("fingerprint", "")}}

        client = self.scripted(
            Acquire=refusing(429, "resource_exhausted", "LIMIT_REACHED", lambda _: GRANT),
            Get=lambda _: {},
            Begin=refusing(503, "unavailable", "STORE_UNAVAILABLE", begin),
            Complete=lambda _: {"recorded": True},
        )
        started = time.monotonic()
        self.assertEqual(client.once("a", lambda _: 7).result, 7)
        self.assertGreaterEqual(time.monotonic() - started, 4 * 0.3)
        self.assertEqual([len(self.requests(method)) for method in ("Acquire", "Begin")], [5, 5])

    def test_single_extensions_that_get_no_answer_do_not_hold_up_the_rest(self):
        over = threading.Event()
        self.addCleanup(over.set)
        client = self.scripted(
            Acquire=lambda _: GRANT,
            Extend=lambda request: over.wait() if int(request["names"][0]) % 2 else EXTENDED,
        )
        leases = self.hold(client, map(str, range(100)))
        with mock.patch.object(_keeper.Entry, "patience", 6000), clocks(wall=300):
            until(lambda: all(lease.remaining > 600 for lease in leases[::2]))

    def test_a_new_wait_gets_and_keeps_a_call_before_older_ones(self):
        def acquire(request):
            time.sleep(0.01)
            return {"waiting": {}}

        def open_waits():
            return [request["names"][0] for request in self.requests("Acquire") if "wait_ms" in request]

        self.enterContext(mock.patch.object(_transport, "WAITING_HTTP_CALLS", 1))
        self.enterContext(mock.patch.object(_unary_request, "NEW_WAIT", 600))
        client = self.scripted(Acquire=acquire)
        with ThreadPoolExecutor() as pool, client:
            for name in ("old", "middle", "new"):
                pool.submit(client.lock(name, wait=6000).acquire)
                until(lambda name=name: open_waits()[-5:] == [name] * 5)
            with mock.patch.object(_unary_request, "NEW_WAIT", 0):
                until(lambda: set(open_waits()[-6:]) == {"old", "middle", "new"})

    def test_waiters_take_a_limited_number_of_connections_and_block_no_other_call(self):
        over = threading.Event()
        self.addCleanup(over.set)

        def acquire(request):
            return GRANT if request["names"] == ["free"] else 503 if "wait_ms" not in request else over.wait()

        self.enterContext(mock.patch("os.sysconf", return_value=128))
        client = self.scripted(Acquire=acquire, Extend=lambda _: EXTENDED)
        with ThreadPoolExecutor(100) as pool, mock.patch.object(_unary_request, "CALL_TIMEOUT", 6000), client:
            for index in range(100):
                pool.submit(client.lock(str(index), wait=6000).acquire)
            until(lambda: len({request["key"] for request in self.requests("Acquire")}) == 100)
            [lease] = self.hold(client, ["free"])
            with clocks(wall=300):
                until(lambda: lease.remaining > 600)
                lease.release()
            waiting = Counter("wait_ms" in request for request in self.requests("Acquire"))
            self.assertEqual(waiting[True], 64)


class Crowd(unittest.IsolatedAsyncioTestCase):
    async def test_more_waiters_than_connections_all_get_their_locks(self):
        self.enterContext(mock.patch.object(_transport, "WAITING_HTTP_CALLS", 64))
        names = [f"crowd/{index}" for index in range(150)]

        async def take(name):
            async with client.lock(name, wait=PATIENCE) as lease:
                return lease.names[0]

        async with holdfast.AsyncClient(HTTP_SERVER) as client:
            leases = await asyncio.gather(*(client.lock(name).acquire() for name in names))
            waiters = asyncio.gather(*map(take, names))
            await asyncio.sleep(0)
            with self.assertRaisesRegex(holdfast.HeldError, "held by"):
                await client.lock(names[0], wait=0.5).acquire()
            await asyncio.gather(*(lease.release() for lease in leases))
            self.assertEqual(await waiters, names)
