"""What is specific to Python. The scenarios that all SDKs share are in test/e2e/sdks."""

import asyncio
import contextlib
import logging
import math
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from importlib import metadata
from unittest import mock

import freezegun
import holdfast
from holdfast._client.base import holders_of
from holdfast._locks.lease import LeaseState
from holdfast._locks.rejoining import Rejoining
from holdfast._runtime.clock import Stopwatch
from holdfast.v1.lock_service_pb2 import AcquireRequest, AcquireResponse, ExtendResponse, GetHoldersResponse
from support import HTTP_SERVER, SERVER, clocks, run, until


class Validity(unittest.TestCase):
    def start(self, sent=None):
        state = LeaseState(AcquireRequest(names=["a"]))
        state.start(AcquireResponse(token=1, valid_ms=600_000), sent or Stopwatch())
        return state

    def test_ends_early_by_either_clock_and_for_good(self):
        for shift in ({"monotonic": 599.6, "wall": -3600}, {"wall": 599.6}):
            state = self.start()
            with clocks(**shift):
                self.assertEqual(state.remaining(), 0)
            self.assertIsInstance(state.error(), holdfast.LeaseLostError)

    def test_counts_from_sending(self):
        with clocks(wall=-100):
            sent = Stopwatch()
        self.assertTrue(0 < self.start(sent).remaining() < 500)

    def test_is_not_restored_by_a_late_extension(self):
        state = self.start()
        with clocks(wall=601):
            state.renew(ExtendResponse(valid_ms=600_000), Stopwatch())
        self.assertEqual(state.remaining(), 0)


class Blocking(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER))

    def test_a_loss_shows_everywhere_and_frees_the_lock(self):
        with self.assertRaisesRegex(holdfast.LeaseLostError, "not extended"), self.client.lock("a", ttl=60) as lease:
            self.assertFalse(lease.wait_lost(0.01))
            with clocks(wall=3600):
                self.assertRaises(holdfast.LeaseLostError, lambda: lease.token)
            self.assertTrue(lease.wait_lost())
        self.assertEqual(self.client.holders("a"), [])

    def test_a_loss_does_not_hide_the_exception_of_the_block(self):
        with self.assertRaises(KeyError) as raised, self.client.lock("a") as lease, clocks(wall=3600):
            lease.wait_lost()
            raise KeyError
        self.assertIn("lease lost", raised.exception.__notes__[0])

    def test_the_token_is_unavailable_after_the_block(self):
        with self.client.lock("a") as lease:
            self.assertEqual(repr(lease), "<Lease a>")
        with self.assertRaisesRegex(holdfast.LeaseLostError, "was released") as raised:
            lease.check()
        self.assertEqual(raised.exception.how, "released")

    def test_a_loss_is_logged_with_its_reason(self):
        for ttl, max_hold in ((60, 1), (2, 3)):
            with self.assertLogs("holdfast") as logs, self.assertRaisesRegex(holdfast.LeaseLostError, "maximum hold"):
                with self.client.lock("a", ttl=ttl, max_hold=max_hold) as lease:
                    lease.wait_lost()
            self.assertEqual(logs.output, ["WARNING:holdfast:lease lost: a reached its maximum hold"])

    def test_a_loss_that_nothing_observes_is_reported_without_a_logger_and_at_exit(self):
        with mock.patch.object(logging.getLogger("holdfast"), "disabled", True):
            with self.assertWarnsRegex(RuntimeWarning, "lease lost: a reached"):
                self.client.lock("a", max_hold=1).acquire()._state.released.block()
        program = """
import holdfast, time
holdfast.Client(server).lock("stalled", ttl=60).acquire()
holdfast._runtime.clock.wall = lambda: time.time() + 3600
"""
        self.assertRegex(run(program), "^lease lost: stalled was not extended")

    def test_an_extension_with_another_token_ends_the_lease_without_a_release(self):
        name = str(uuid.uuid4())
        lease = self.enterContext(holdfast.Client(HTTP_SERVER)).lock(name, ttl=4).acquire()
        stored = lease.token
        lease._state.grant.token -= 1
        self.assertTrue(lease.wait_lost(10))
        self.assertRaisesRegex(holdfast.LeaseLostError, "another lease", lease.release)
        self.assertEqual([holder.token for holder in self.client.holders(name)], [stored])

    def test_try_acquire_returns_none_only_for_a_held_lock(self):
        lock = self.client.lock("a")
        self.assertIs(lock.try_acquire(), lock.lease)
        self.assertIsNone(lock.try_acquire())
        lock.release()
        self.assertRaisesRegex(holdfast.HoldfastError, "names", self.client.lock("\n").try_acquire)

    def test_stop_ends_the_campaigns_of_a_leader_and_a_candidate(self):
        stops = [threading.Event(), threading.Event()]
        with ThreadPoolExecutor() as pool:
            leader = pool.submit(self.client.campaign, "a", lambda term: term.wait_stop(), stop=stops[0])
            until(lambda: self.client.holders("a"))
            threading.Timer(0.1, stops[1].set).start()
            self.assertIsNone(self.client.campaign("a", self.fail, stop=stops[1]))
            stops[0].set()
            self.assertTrue(leader.result())
        self.assertEqual(self.client.holders("a"), [])

    def test_a_leader_with_on_error_resigns_and_rejoins_until_it_is_stopped(self):
        stop, seen, lead = threading.Event(), [], mock.Mock(side_effect=OSError)

        def on_error(error):
            seen.append((type(error), self.client.holders("a")))
            if len(seen) == 2:
                stop.set()

        self.assertIsNone(self.client.campaign("a", lead, stop=stop, on_error=on_error))
        self.assertEqual(seen, [(OSError, [])] * 2)
        self.assertRaises(OSError, self.client.campaign, "a", lead)
        self.assertRaises(KeyError, self.client.campaign, "a", lead, on_error=mock.Mock(side_effect=KeyError))
        self.assertRaises(holdfast.HoldfastError, self.client.campaign, "\n", lead, on_error=self.fail)

    def test_the_delay_of_a_failing_leader_grows_until_a_term_lasts(self):
        rejoining, term = Rejoining(id), mock.Mock()
        self.assertEqual([rejoining.delay_after(term, OSError()) for _ in range(7)], [1, 2, 4, 8, 16, 30, 30])
        with clocks(monotonic=30):
            self.assertEqual(rejoining.delay_after(term, OSError()), 1)

    def test_a_block_leaves_a_failing_release_to_the_background(self):
        client = self.enterContext(holdfast.Client(HTTP_SERVER))
        outage = mock.patch("holdfast._locks.keeper.Keeper._call", side_effect=holdfast.UnavailableError("refused"))
        with mock.patch("holdfast._locks.lease.RELEASE_WAIT", 3600), outage, client.lock("a", ttl=60):
            since = Stopwatch()
        self.assertLess(since.elapsed, 30)
        self.client.lock("a", wait=20).acquire()

    def test_frozen_time_affects_only_the_times_of_ticks(self):
        held = self.client.lock("a", ttl=60).acquire()
        for date in ("2024-05-01", "2100-01-01"):
            with freezegun.freeze_time(date), self.client.lock("b"):
                self.assertRaises(holdfast.HeldError, self.client.lock("a", wait=0.1).acquire)
                self.assertFalse(held.wait_lost(0.01))
                tick = self.client.run_scheduled(f"frozen/{held.id}", lambda _, at: at, every=0.01)
                self.assertEqual(tick.result, datetime.now(UTC) + timedelta(seconds=0.01))

    def test_a_lease_has_its_id_and_takes_timedeltas(self):
        minute = timedelta(minutes=1)
        with self.client.lock("a", ttl=minute, wait=minute, max_hold=60 * minute) as lease:
            self.assertEqual([holder.lease_id for holder in self.client.holders("a")], [lease.id])
            self.assertTrue(30 < lease.remaining < 61)
            self.assertFalse(lease.wait_lost(timedelta(milliseconds=1)) or lease.revoke_requested)

    def test_the_version_is_that_of_the_package(self):
        self.assertEqual(holdfast.__version__, metadata.version("holdfast-client"))

    def test_a_campaign_ends_only_for_an_error_that_is_not_the_loss_of_its_term(self):
        def caused_by(loss):
            error = OSError()
            error.__cause__ = loss
            return error

        def lead(term):
            with clocks(wall=3600):
                term.wait_lost()
            try:
                term.check()
            except holdfast.LeaseLostError as loss:
                raise wrappers.pop(0)(loss) from None

        wrappers = [
            lambda loss: ExceptionGroup("", [caused_by(loss), ExceptionGroup("", [loss])]),
            lambda _: holdfast.LeaseLostError("a lock inside the term"),
            lambda loss: ExceptionGroup("mixed", [loss, OSError()]),
            lambda _: OSError(),
        ]
        self.assertRaisesRegex(ExceptionGroup, "mixed", self.client.campaign, "a", lead)
        self.assertRaises(OSError, self.client.campaign, "a", lead)
        other = mock.Mock(side_effect=[holdfast.LeaseLostError("another lease")])
        self.assertRaisesRegex(holdfast.LeaseLostError, "another lease", self.client.campaign, "a", other)

    def test_campaign_refuses_an_async_function(self):
        self.assertRaisesRegex(TypeError, "unfinished work", self.client.campaign, "a", lambda _: asyncio.sleep(0))

    def test_close_ends_leases_and_waits(self):
        with ThreadPoolExecutor() as pool, self.assertRaises(holdfast.LeaseLostError), self.client.lock("a"):
            candidate = pool.submit(self.client.campaign, "a", self.fail)
            self.client.close()
            self.assertRegex(str(candidate.exception()), "client closed")
        with holdfast.Client(SERVER) as other:
            self.assertEqual(other.holders("a"), [])

    def test_a_waiter_behind_a_crowd_gives_up_on_time(self):
        with ThreadPoolExecutor(20) as pool, self.client, self.client.lock("crowd"):
            for _ in range(20):
                pool.submit(self.client.lock("crowd", wait=600, ttl=1).__enter__)
            for wait in (0.2, 0):
                self.assertRaisesRegex(holdfast.HeldError, "held by", self.client.lock("crowd", wait=wait).__enter__)

    def test_invalid_settings_are_refused_without_their_secrets(self):
        for create in (
            lambda: holdfast.Client([]),
            lambda: holdfast.Client("https://user:secret@localhost:7420"),
            lambda: holdfast.Client("http://locks.invalid:7422", token="secret"),
            lambda: holdfast.Client("http://localhost:7422?secret"),
            lambda: holdfast.Client("http://localhost:7422", tls=True),
            lambda: self.client.lock("a", ttl=timedelta(seconds=-1)),
            lambda: holdfast.Client("locks.invalid:7420", token="secret"),
            lambda: holdfast.Client(SERVER, token="a\nsecret"),
            lambda: holdfast.Tls(cert="-----BEGIN secret", key="-----BEGIN secret"),
            lambda: self.client.lock([]),
            lambda: self.client.lock("a", wait=-1),
            lambda: self.client.lock("a", max_hold=0),
        ):
            with self.assertRaises(ValueError) as raised:
                create()
            self.assertNotIn("secret", str(raised.exception))


class LockObjects(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER))

    def slots(self):
        return sorted(holder.slot for holder in self.client.holders("pool"))

    def test_threads_that_share_one_exclude_each_other(self):
        lock, inside = self.client.lock("a"), threading.Lock()

        @lock
        def work(number):
            self.assertTrue(inside.acquire(blocking=False))
            self.assertEqual(self.client.holders("a")[0].token, token := lock.lease.token)
            inside.release()
            return number, token

        with ThreadPoolExecutor(10) as pool:
            numbers, tokens = zip(*pool.map(work, range(30)), strict=True)
        self.assertEqual((numbers, len(set(tokens)), work.__name__), (tuple(range(30)), 30, "work"))

    def test_only_the_acquiring_thread_or_the_lease_releases(self):
        lock = self.client.lock("a")
        lease = lock.acquire()
        with ThreadPoolExecutor() as pool:
            self.assertIsInstance(pool.submit(lock.acquire, wait=0).exception(), holdfast.HeldError)
            self.assertRegex(str(pool.submit(lock.release).exception()), "lock not held")
            lease.check()
            pool.submit(lease.release).result()
        self.assertRaisesRegex(RuntimeError, "lock not held", lock.release)
        lock.acquire(wait=0)
        lock.release()
        self.assertEqual(self.client.holders("a"), [])

    def test_release_reports_a_loss(self):
        lock = self.client.lock("a", max_hold=1)
        lock.acquire().wait_lost()
        self.assertRaisesRegex(holdfast.LeaseLostError, "maximum hold", lock.release)

    def test_weighted_permits_are_taken_together(self):
        with self.client.semaphore("gpus", 5, permits=4) as heavy:
            self.assertRaises(holdfast.HeldError, self.client.semaphore("gpus", 5, permits=2, wait=0).acquire)
            with self.client.semaphore("gpus", 5) as light:
                self.assertEqual(sorted(heavy.slots + light.slots), [0, 1, 2, 3, 4])
        self.assertEqual(self.client.holders("gpus"), [])

    def test_each_block_releases_its_own_lease(self):
        permit = self.client.semaphore("pool", 3)

        def rows():
            with permit as lease:
                yield lease.slot

        first, second = rows(), rows()
        _, kept = next(first), next(second)
        with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
            stacked = stack.enter_context(permit).slot
            pool.submit(first.close).result()
            self.assertEqual(self.slots(), sorted([kept, stacked]))
        self.assertEqual(self.slots(), [kept])
        second.close()

    def test_work_that_would_run_outside_the_lock_is_refused(self):
        lock = self.client.lock("a")
        for function in (asyncio.sleep, lambda: (yield)):
            self.assertRaisesRegex(TypeError, "invalid function", lock, function)
        self.assertRaisesRegex(TypeError, "unfinished work", lock(lambda: asyncio.sleep(0)))
        self.assertRaisesRegex(TypeError, "invalid function", holdfast.AsyncClient(SERVER).lock("a"), print)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = await self.enterAsyncContext(holdfast.AsyncClient(SERVER))

    async def test_a_loss_cancels_only_the_block(self):
        with self.assertRaises(holdfast.LeaseLostError):
            async with self.client.lock("b", ttl=60):
                with clocks(wall=3600):
                    await asyncio.Event().wait()
        self.assertEqual(asyncio.current_task().cancelling(), 0)
        self.assertEqual(await self.client.holders("b"), [])

    async def test_a_cancellation_during_a_loss_propagates(self):
        async def work():
            async with self.client.lock("b"):
                try:
                    with clocks(wall=3600):
                        await asyncio.Event().wait()
                finally:
                    task.cancel()
                    await asyncio.sleep(0)

        task = asyncio.create_task(work())
        await asyncio.wait([task])
        self.assertTrue(task.cancelled())

    async def test_a_timeout_withdraws_the_wait(self):
        async with self.client.lock("b", ttl=60):
            with self.assertRaises(TimeoutError):
                async with asyncio.timeout(0.2), self.client.lock("b", ttl=60):
                    self.fail("granted twice")
        async with self.client.lock("b", wait=20) as lease:
            lease.check()

    async def test_tasks_share_a_lock_object(self):
        lock = self.client.lock("b")

        @lock
        async def work():
            await asyncio.sleep(0)
            return lock.lease.token

        self.assertEqual(len(set(await asyncio.gather(*(work() for _ in range(10))))), 10)

    async def test_the_calling_task_owns_a_lease_whichever_task_awaits_the_call(self):
        lock = self.client.lock("b")

        async def release_elsewhere():
            await asyncio.shield(lock.release())

        for wrap in (asyncio.shield, lambda call: asyncio.wait_for(call, 60)):
            for acquire in (lock.acquire, lock.try_acquire):
                self.assertIs(await wrap(acquire()), lock.lease)
                self.assertIsNone(await lock.try_acquire())
                with self.assertRaisesRegex(RuntimeError, "lock not held"):
                    await asyncio.create_task(release_elsewhere())
                await wrap(lock.release())
                self.assertEqual(await self.client.holders("b"), [])
        await mock.create_autospec(holdfast.AsyncLock, instance=True).acquire()

    async def test_stop_cancels_a_leader_and_withdraws_a_candidate(self):
        stop, leading = asyncio.Event(), asyncio.Event()

        async def lead(_):
            leading.set()
            await asyncio.Event().wait()

        campaigns = asyncio.gather(*(self.client.campaign("b", lead, stop=stop) for _ in range(2)))
        await leading.wait()
        stop.set()
        self.assertEqual(await campaigns, [None, None])
        await self.client.lock("b", wait=5).acquire()

    async def test_a_leader_with_on_error_rejoins_unless_it_was_cancelled(self):
        errors, failure = [], OSError()
        lead = mock.AsyncMock(side_effect=[failure, "resigned"])
        self.assertEqual(await self.client.campaign("b", lead, on_error=errors.append), "resigned")

        async def fail_in_cleanup(_):
            try:
                asyncio.current_task().cancel()
                await asyncio.sleep(1)
            finally:
                raise KeyError

        with self.assertRaises(KeyError):
            await asyncio.create_task(self.client.campaign("b", fail_in_cleanup, on_error=self.fail))
        self.assertEqual(errors, [failure])

    async def test_a_leader_rejoins_after_a_loss_in_a_task_group(self):
        async def work(term):
            try:
                await asyncio.Event().wait()
            finally:
                term.check()

        async def stall(term):
            with clocks(wall=3600):
                term.check()

        async def lead(term):
            if not jobs:
                return await asyncio.sleep(0.01, "resigned")
            async with asyncio.TaskGroup() as group:
                group.create_task(jobs.pop()(term))

        jobs = [work, stall]
        self.assertEqual(await self.client.campaign("b", lead, max_hold=2), "resigned")
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_a_cancelled_leader_stops_although_its_cleanup_raises(self):
        async def work(term):
            try:
                task.cancel()
                await asyncio.Event().wait()
            finally:
                cleanup(term)

        async def lead(term):
            async with asyncio.TaskGroup() as group:
                group.create_task(work(term))

        def lose(term):
            cleanup.side_effect = AssertionError("the leader has rejoined")
            with clocks(wall=3600):
                term.check()

        for failure in (OSError, lose):
            cleanup = mock.Mock(side_effect=failure)
            task = asyncio.create_task(self.client.campaign("b", lead, on_error=self.fail))
            with self.assertRaises((ExceptionGroup, asyncio.CancelledError)):
                await task
            cleanup.assert_called_once()

    async def test_a_leader_runs_in_the_task_of_its_campaign_and_rejoins_after_a_failed_task_group(self):
        tasks, work = [], mock.AsyncMock(side_effect=[OSError, None])

        async def lead(_):
            # Context variables and the cancel scopes of anyio belong to a task.
            tasks.append(asyncio.current_task())
            async with asyncio.TaskGroup() as group:
                group.create_task(work())

        await self.client.campaign("b", lead, on_error=mock.Mock())
        self.assertEqual(tasks, [asyncio.current_task()] * 2)

    def test_a_leader_may_turn_an_exit_into_an_error(self):
        def lead(_):
            try:
                raise SystemExit(2)
            except SystemExit as error:
                raise OSError from error

        with holdfast.Client(SERVER) as client:
            self.assertRaises(KeyError, client.campaign, "b", lead, on_error=mock.Mock(side_effect=KeyError))

    def test_an_interrupted_leader_stops_although_its_cleanup_raises(self):
        def lead(_):
            try:
                raise KeyboardInterrupt
            finally:
                raise OSError

        with holdfast.Client(SERVER) as client:
            self.assertRaises(OSError, client.campaign, "b", lead, on_error=self.fail)

    async def assert_lost_in_a_task_group(self, job):
        with self.assertRaises(ExceptionGroup) as raised:
            async with asyncio.TaskGroup() as group:
                group.create_task(job)
        self.assertIsInstance(raised.exception.exceptions[0], holdfast.LeaseLostError)

    async def test_a_loss_in_an_async_generator_reaches_its_consumer(self):
        async def rows(after_the_row):
            async with self.client.lock("b", max_hold=1) as lease:
                yield lease
                await after_the_row()

        async def consume(generator):
            async for lease in generator:
                await lease.wait_lost()
                await asyncio.sleep(0.05)

        async def leave_early(generator):
            async with contextlib.aclosing(generator):
                await (await anext(generator)).wait_lost()

        await self.assert_lost_in_a_task_group(consume(rows(lambda: asyncio.sleep(0))))
        await self.assert_lost_in_a_task_group(consume(rows(asyncio.Event().wait)))
        await self.assert_lost_in_a_task_group(leave_early(rows(self.fail)))

    async def test_a_loss_cancels_the_block_of_a_wrapping_context_manager(self):
        @contextlib.asynccontextmanager
        async def locked():
            async with self.client.lock("b", max_hold=1):
                yield

        async def job():
            async with contextlib.AsyncExitStack() as stack:
                await stack.enter_async_context(locked())
                await asyncio.Event().wait()

        await self.assert_lost_in_a_task_group(job())


class Holders(unittest.TestCase):
    def test_a_foreign_lock_without_an_expiry_is_not_about_to_expire(self):
        response = GetHoldersResponse(holders=[{}, {"remaining_ms": 500}, {"token": 7}])
        self.assertEqual([holder.remaining for holder in holders_of(response)], [math.inf, 0.5, 0])
