import asyncio
import itertools
import math
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from unittest import mock

import holdfast
from holdfast import Answer, Done, FinalError, NotDone, NothingDoneError, OutcomeUnknownError
from holdfast._runtime.loop import sleep, wait
from holdfast._transport.transport import Transport
from holdfast.v1.idempotency_service_pb2 import BeginRequest, FailRequest, GetRequest
from support import PATIENCE, SERVER, clocks, until


class Once(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER))
        self.key = str(uuid.uuid4())
        self.pay = mock.Mock(return_value="paid")

    def once(self, work=None, **options):
        return self.client.once(self.key, work or self.pay, **options)

    def fail_with(self, error):
        self.assertRaises(type(error), self.once, mock.Mock(side_effect=error))

    def assert_unknown(self):
        self.assertRaises(OutcomeUnknownError, self.once)
        self.pay.assert_not_called()

    def test_concurrent_calls_run_the_work_once(self):
        with ThreadPoolExecutor(10) as pool:
            answers = list(pool.map(lambda _: self.once(), range(10)))
        self.assertCountEqual(answers, [Answer("paid", False)] + [Answer("paid", True)] * 9)
        self.pay.assert_called_once()

    def test_keep_gives_the_record_its_own_period(self):
        async def once(key, keep):
            async with holdfast.AsyncClient(SERVER) as client:
                await client.once(key, self.pay, keep=keep)

        self.once(keep=timedelta(days=30))
        asyncio.run(once(f"{self.key}/ever", math.inf))
        self.client.once(f"{self.key}/default", self.pay)
        records = [self.client._call(GetRequest(key=self.key + end)).result() for end in ("", "/ever", "/default")]
        self.assertEqual([record.intent.keep_ms / 86_400_000 for record in records], [30, 365_000, 0])
        for keep in (0, 0.5, -1, math.nan, True):
            self.assertRaisesRegex(ValueError, "^invalid keep", self.once, keep=keep)

    def test_keep_is_refused_before_the_work_if_the_server_ignores_it(self):
        def without_keep(*, keep_ms, **fields):
            return BeginRequest(**fields)

        with mock.patch("holdfast.v1.idempotency_service_pb2.BeginRequest", without_keep):
            self.assertRaisesRegex(holdfast.HoldfastError, "^keep not supported", self.once, keep=math.inf)
        self.pay.assert_not_called()
        self.assertEqual(self.once(), Answer("paid", False))

    def test_errors_say_whether_to_retry_with_the_same_key(self):
        def is_retryable(*arguments, **options):
            with self.assertRaises(holdfast.HoldfastError) as caught:
                self.once(*arguments, **options)
            return caught.exception.retryable

        def lose(attempt):
            self.assertTrue(is_retryable(wait=0))
            attempt.lease._state.lose("expired", "was ended")
            attempt.lease.check()

        self.assertTrue(is_retryable(mock.Mock(side_effect=NothingDoneError("busy"))))
        with self.assertLogs("holdfast"):
            self.assertTrue(is_retryable(lose))
        self.assertFalse(is_retryable())
        self.assertFalse(is_retryable(fingerprint="another"))
        self.assertFalse(is_retryable(mock.Mock(side_effect=FinalError("declined")), if_unknown="retry"))
        others = holdfast.UnavailableError(), holdfast.HeldError(), holdfast.LeaseLostError()
        self.assertEqual([error.retryable for error in others], [True, True, False])

    def test_the_first_answer_equals_its_replay(self):
        self.assertEqual(self.once(lambda _: {1: (2,)}).result, {"1": [2]})
        self.assertEqual(self.once().result, {"1": [2]})

    def test_a_replay_has_strings_for_decimals_uuids_and_dates(self):
        result = [Decimal("12.50"), uuid.UUID(self.key), date(2026, 1, 2), datetime(2026, 1, 2, 3, tzinfo=UTC)]
        self.assertIs(self.once(lambda _: result).result, result)
        self.assertEqual(self.once().result, ["12.50", self.key, "2026-01-02", "2026-01-02T03:00:00+00:00"])

    def test_close_gives_up_an_unanswered_withdrawal(self):
        background, answered = self.client._background(), mock.Mock()

        async def call(_):
            await sleep(4)
            answered()

        with mock.patch.object(background._transport, "call", call):
            background.withdraw(FailRequest())
            self.client.close()
        answered.assert_not_called()

    def test_numbers_keep_their_digits(self):
        stored = "[1234567890123456789, 0.1, 1.50, 1e22, 0.12345678901234567891, 1e400]"
        expected = [1234567890123456789, 0.1, 1.5, 1e22, Decimal("0.12345678901234567891"), Decimal("1e400")]
        # Other languages can store such numbers.
        with mock.patch("holdfast._records.once.to_json", return_value=stored):
            self.once()
        self.assertEqual(repr(self.once().result), repr(expected))

    def test_the_first_caller_is_warned_of_what_cannot_be_recorded(self):
        with self.assertLogs("holdfast") as logs:
            self.assertEqual(self.once(lambda _: {1}).result, {1})
            self.key += "+"
            self.fail_with(FinalError("declined", {1}))
        self.assertRegex(" ".join(logs.output), "result not recorded.*error data not recorded")

    def test_the_wait_covers_an_outage(self):
        send, outage = Transport.send, []

        async def fail_first(transport, *args, **options):
            if len(outage) <= transport.patience:
                outage.append(holdfast.UnavailableError("down"))
                raise outage[-1]
            return await send(transport, *args, **options)

        self.enterContext(mock.patch("holdfast._transport.transport.Transport.send", fail_first))
        self.enterContext(mock.patch("holdfast._client.base.RECORD_RETRIES", 0))
        self.assertRaises(holdfast.UnavailableError, self.once, wait=0)
        outage.clear()
        self.assertEqual(self.once(wait=600), Answer("paid", False))

    def test_the_write_of_an_outcome_persists_while_the_lease_is_valid_and_the_client_open(self):
        call, answers = Transport.call, []

        async def ask(transport, request, **options):
            if type(request()).__name__ == "CompleteRequest":
                for elapsed, is_closed in ((299, False), (301, False), (1, True)):
                    with mock.patch.object(self.client._background(), "_is_closed", is_closed):
                        watch.elapsed = elapsed
                        answers.append(options["persist"]())
            return await call(transport, request, **options)

        watch = mock.Mock(elapsed=0)
        self.enterContext(mock.patch("holdfast._client.base.Stopwatch", return_value=watch))
        self.enterContext(mock.patch("holdfast._transport.transport.Transport.call", ask))
        self.once()
        self.assertEqual(answers, [True, False, False])

    def test_a_lease_that_ends_before_the_work_leaves_the_key_free(self):
        begin = holdfast._records.once.OnceCall._begin

        async def stall(call, **options):
            record = await begin(call, **options)
            call._lease.lose("deadline", "was not extended")
            return record

        with mock.patch("holdfast._records.once.OnceCall._begin", stall):
            self.assertRaises(holdfast.LeaseLostError, self.once)
        self.assertEqual(self.once(), Answer("paid", False))

    def test_close_frees_a_key_whose_begin_is_in_flight(self):
        async def lose_the_answer(transport, route, request, *args, **options):
            response = await send(transport, route, request, *args, **options)
            if type(request).__name__ == "BeginRequest":
                begins.append(request)
                await wait(closing._background().closing)
                # A slow `Begin` can reach the store as late as this.
                await sleep(0.1)
                await send(transport, route, request, *args, **options)
                if not is_answered:
                    raise holdfast.UnavailableError("no answer")
            return response

        def pay(client):
            return client.once(self.key, self.pay).result

        def bill(client):
            return client.run_scheduled(self.key, self.pay, at=at, catch_up=catch_up).result

        send, at = Transport.send, datetime.now(UTC) - timedelta(minutes=1)
        catch_up = holdfast.CatchUp(within=3600, since=datetime.fromtimestamp(1, UTC))
        for call, is_answered in itertools.product((pay, bill), (True, False)):
            with self.subTest(call.__name__, is_answered=is_answered):
                self.key, closing, begins = str(uuid.uuid4()), holdfast.Client(SERVER), []
                self.pay.reset_mock()
                with mock.patch.object(Transport, "send", lose_the_answer), ThreadPoolExecutor(1) as pool:
                    outcome = pool.submit(call, closing)
                    until(begins.__len__)
                    closing.close()
                self.assertIsInstance(outcome.exception(), holdfast.HoldfastError)
                self.assertEqual((len(begins), self.pay.call_count), (1, 0))
                self.assertEqual(call(self.client), "paid")

    def test_a_result_near_the_limit_is_kept_although_it_grows_in_a_json_request(self):
        self.once(lambda _: '"' * 30_000)
        self.assertEqual(self.once(), Answer('"' * 30_000, True))

    def test_any_exception_leaves_the_outcome_unknown(self):
        for error in (OSError(), KeyboardInterrupt(), holdfast.HeldError()):
            self.key += "+"
            self.fail_with(error)
            self.assert_unknown()
        self.assertEqual(self.once(if_unknown="retry"), Answer("paid", False))

    def test_only_an_explicit_verdict_runs_the_work_again(self):
        self.fail_with(OSError())
        for verdict in (None, False, {"done": False}, NotDone):
            self.assertRaisesRegex(TypeError, "invalid verdict", self.once, if_unknown=mock.Mock(return_value=verdict))
        self.assertRaises(ValueError, self.once, if_unknown=True)
        self.assert_unknown()
        self.assertEqual(self.once(if_unknown=lambda _: NotDone()), Answer("paid", False))

    def test_a_verdict_of_done_is_recorded(self):
        self.fail_with(OSError())
        self.assertEqual(self.once(if_unknown=lambda _: Done(7)), Answer(7, True))
        self.assertEqual(self.once(), Answer(7, True))

    def test_nothing_done_allows_a_retry(self):
        error = NothingDoneError()
        self.fail_with(error)
        self.fail_with(error)
        self.assertEqual(self.once(), Answer("paid", False))

    def test_nothing_done_of_a_nested_call_does_not(self):
        inner = mock.Mock(side_effect=NothingDoneError())
        self.assertRaises(OutcomeUnknownError, self.once, lambda _: self.client.once(f"{self.key}/inner", inner))
        self.assert_unknown()

    def test_a_final_error_of_any_text_is_replayed(self):
        self.fail_with(FinalError("\0\ud800" + "😀" * 5000, {"code": 51}))
        with self.assertRaisesRegex(FinalError, "^\ufffd\ufffd😀") as raised:
            self.once()
        self.assertEqual((raised.exception.data, raised.exception.replayed), ({"code": 51}, True))

    def test_work_whose_result_cannot_be_kept_is_still_done(self):
        for result in ({1}, "x" * 70_000, float("inf")):
            self.key += "+"
            self.assertEqual(self.once(mock.Mock(return_value=result)).result, result)
            self.assertRaises(holdfast.ResultMissingError, self.once)

    def test_a_decimal_a_uuid_and_a_date_in_a_fingerprint_count_as_their_text(self):
        request = {"amount": Decimal("12.50"), "order": uuid.uuid4(), "due": date(2026, 1, 1)}
        self.once(fingerprint=request)
        self.assertTrue(self.once(fingerprint={name: str(value) for name, value in request.items()}).replayed)
        self.assertRaises(holdfast.KeyReusedError, self.once, fingerprint={**request, "amount": Decimal("12.51")})

    def test_another_fingerprint_is_refused(self):
        self.once(fingerprint={"cents": 1, "to": "a"})
        self.assertTrue(self.once(fingerprint={"to": "a", "cents": 1.0}).replayed)
        for other in ({"cents": 2, "to": "a"}, {"cents": True, "to": "a"}, None):
            self.assertRaises(holdfast.KeyReusedError, self.once, fingerprint=other)

    def test_a_retry_may_have_another_sequencer(self):
        def request(cents, token):
            return {"cents": cents, "lock": f"hfs1.ZGVmYXVsdA.x.{token}.30000..YQ.end"}

        self.assertRaises(OSError, self.once, mock.Mock(side_effect=OSError), fingerprint=request(5, 1))
        self.assertEqual(self.once(fingerprint=request(5, 2), if_unknown="retry"), Answer("paid", False))
        self.assertEqual(self.once(fingerprint=request(5, 3)), Answer("paid", True))
        self.assertRaises(holdfast.KeyReusedError, self.once, fingerprint=request(6, 4))

    def test_mistakes_are_refused_before_anything_is_recorded(self):
        for fingerprint in (object(), {1: 2}, [float("nan")], {"a": {1}}, type("MultiDict", (dict,), {})()):
            self.assertRaisesRegex(TypeError, "invalid fingerprint", self.once, fingerprint=fingerprint)
        for work in (lambda: 1, asyncio.sleep, "paid"):
            self.assertRaisesRegex(TypeError, "invalid work", self.once, work)
        self.assertEqual(self.once(), Answer("paid", False))

    def test_work_that_has_not_run_is_not_recorded_as_done(self):
        for work in (lambda _: asyncio.sleep(0), lambda _: (yield)):
            self.key += "+"
            self.assertRaisesRegex(TypeError, "unfinished work", self.once, work)
            self.assert_unknown()

    def test_an_overtaken_attempt_answers_with_the_winner(self):
        def stall(attempt):
            with clocks(wall=3600):
                attempt.lease.wait_lost()
            self.once(if_unknown="retry")
            return "late"

        self.assertEqual(self.once(stall), Answer("paid", True))

    def test_work_that_cannot_be_recorded_is_unknown(self):
        self.assertRaisesRegex(OutcomeUnknownError, "is done but", self.once, lambda _: self.client.close())


class AsyncOnce(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = await self.enterAsyncContext(holdfast.AsyncClient(SERVER))
        self.key = str(uuid.uuid4())

    async def test_concurrent_calls_run_the_work_once(self):
        pay = mock.AsyncMock(return_value="paid")
        answers = await asyncio.gather(*(self.client.once(self.key, pay) for _ in range(10)))
        self.assertCountEqual(answers, [Answer("paid", False)] + [Answer("paid", True)] * 9)
        pay.assert_awaited_once()

    async def test_cancelled_work_is_unknown(self):
        async def cancelled(_):
            task.cancel()
            await asyncio.Event().wait()

        task = asyncio.create_task(self.client.once(self.key, cancelled))
        await asyncio.wait([task])
        with self.assertRaises(OutcomeUnknownError):
            await self.client.once(self.key, mock.AsyncMock())

    async def test_a_call_that_is_cancelled_at_every_await_leaves_the_key_free(self):
        def cancel():
            # anyio cancels in this way.
            if task.cancel():
                asyncio.get_running_loop().call_soon(cancel)

        def send(request, lease):
            if type(request).__name__ == "BeginRequest":
                cancel()
                lease.last_call = slow_network
            return call(request, lease)

        call, slow_network, pay = (
            self.client._call,
            holdfast._runtime.future.Future(),
            mock.AsyncMock(return_value="paid"),
        )
        with mock.patch.object(self.client, "_call", send):
            task = asyncio.create_task(self.client.once(self.key, pay))
            await asyncio.wait([task])
        with self.assertRaises(holdfast.InProgressError):
            await self.client.once(self.key, pay, wait=0.2)
        slow_network.set_result()
        self.assertEqual(await self.client.once(self.key, pay), Answer("paid", False))

    async def cancel_and_close_during_begin(self, delay):
        """Awaits `delay` before each request of the closing client, from its `Begin` on. Returns those that ended."""

        async def send_late(transport, route, request, *args, **options):
            kind = type(request).__name__
            if kind == "BeginRequest":
                has_begun.set()
                await wait(background.closing)
            if has_begun.is_set():
                await delay(kind)
            response = await send(transport, route, request, *args, **options)
            ended.append(kind)
            return response

        def withdraw_then_go_on(*args):
            withdraw(*args)
            may_go_on.set()

        closing, send, ended = holdfast.AsyncClient(SERVER), Transport.send, []
        withdraw, closing._withdraw = closing._withdraw, withdraw_then_go_on
        background, has_begun, may_go_on = closing._background(), threading.Event(), threading.Event()
        with mock.patch.object(Transport, "send", send_late):
            task = asyncio.create_task(closing.once(self.key, mock.AsyncMock()))
            await asyncio.to_thread(until, has_begun.is_set)
            # The task sends its own withdrawal after `close` was called, but before the client's thread has seen that.
            background._loop.call_soon(lambda: may_go_on.wait(PATIENCE))
            closed = asyncio.create_task(closing.close())
            task.cancel()
            await asyncio.wait_for(closed, PATIENCE)
            await asyncio.wait([task])
        return [kind for kind in ended if kind in ("BeginRequest", "FailRequest")]

    async def test_the_withdrawal_at_close_waits_for_the_begin_of_a_cancelled_call(self):
        ended = await self.cancel_and_close_during_begin(lambda kind: sleep(0.3 if kind == "BeginRequest" else 0))
        self.assertEqual(ended[:2], ["BeginRequest", "FailRequest"])
        self.assertEqual(await self.client.once(self.key, mock.AsyncMock(return_value="paid")), Answer("paid", False))

    async def test_close_ends_although_that_begin_gets_no_answer(self):
        with mock.patch("holdfast._background.RELEASE_WAIT", 0.3):
            self.assertEqual(await self.cancel_and_close_during_begin(lambda _: wait(None)), [])

    async def test_work_that_outlasts_its_lease_is_recorded(self):
        async def slow(attempt):
            with clocks(wall=3600):
                await attempt.lease.wait_lost()
            await asyncio.sleep(0.01)
            return "paid"

        self.assertEqual(await self.client.once(self.key, slow), Answer("paid", False))
