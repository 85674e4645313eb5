import asyncio
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta, timezone
from unittest import mock

import holdfast
from holdfast._jobs import partitions as _partitions
from holdfast._jobs import schedule as _schedule
from holdfast._jobs import tick_times as _tick_times
from support import SERVER, until


class Jobs(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER))
        self.name = str(uuid.uuid4())

    def tick(self, work=lambda *_: "done", **options):
        return self.client.run_scheduled(self.name, work, **options)

    def test_a_tick_runs_once_whatever_the_time_zone(self):
        at = datetime.now(UTC) + timedelta(seconds=0.2)
        times = [at.astimezone(timezone(timedelta(hours=hours))) for hours in range(5)]
        with ThreadPoolExecutor(5) as pool:
            ticks = list(pool.map(lambda at: self.tick(lambda _, at: datetime.now(UTC) >= at, at=at), times))
        self.assertCountEqual([(tick.result, tick.reason) for tick in ticks], [(True, None)] + [(None, "claimed")] * 4)

    def test_a_tick_is_skipped_when_it_is_late_or_would_overlap(self):
        self.assertEqual(self.tick(at=datetime.now(UTC) - timedelta(seconds=21)).reason, "late")
        outer = self.tick(lambda *_: self.tick(every=0.01), every=0.01)
        self.assertEqual((outer.ran, outer.at.microsecond % 10_000, outer.result.reason), (True, 0, "overlap"))
        self.assertRaises(holdfast.HeldError, self.tick, mock.Mock(side_effect=holdfast.HeldError), every=0.01)

    def test_a_cron_job_that_could_lose_or_misread_its_ticks_is_refused_without_a_server(self):
        def refusal(cron, **options):
            with self.assertRaises(ValueError) as raised:
                client.schedule(self.name, print, cron=cron, time_zone="UTC", on_error=lambda *_: None, **options)
            return str(raised.exception)

        client = self.enterContext(holdfast.Client(SERVER, token=self.fail))
        for options in ({}, {"catch_up": None}):
            self.assertRegex(refusal("0 3 * * *", **options), "^invalid catch_up.*CatchUp.*or False")
        self.assertRegex(
            refusal("0 3 ? * 2-6 *", catch_up=False), r'^ambiguous cron.*"0 3 \* \* MON-FRI" for the other'
        )

    def test_an_interval_of_an_hour_must_choose_whether_it_catches_up(self):
        async def run_async():
            async with holdfast.AsyncClient(SERVER) as client:
                await client.run_scheduled(self.name, mock.AsyncMock(), every=timedelta(days=1))

        for call in (
            lambda: self.tick(every=3600),
            lambda: self.client.schedule(self.name, print, every=3600, on_error=lambda *_: None),
            lambda: asyncio.run(run_async()),
        ):
            self.assertRaisesRegex(ValueError, "^invalid catch_up.*an hour or more.*CatchUp.*or False", call)
        self.client.close()
        for options in ({"every": 3599}, {"every": 3600, "catch_up": False}):
            self.assertRaisesRegex(holdfast.HoldfastError, "^client closed", self.tick, **options)

    def test_false_turns_catching_up_off(self):
        self.assertEqual(self.tick(every=0.01, catch_up=False).result, "done")

    def test_a_claim_that_is_granted_too_late_does_not_run(self):
        with mock.patch.object(_schedule.Schedule, "now_ms", side_effect=[1000, 1000, 1000, 21_001]):
            self.assertEqual(self.tick(self.fail, at=datetime.fromtimestamp(1, UTC)).reason, "late")

    def test_an_owed_tick_retries_a_refused_token_for_30_seconds(self):
        async def refuse(*_):
            watch.elapsed = seconds.pop(0)
            raise refusal

        # The second refusal is a new fault, so the fourth is the last.
        seconds, watch, refusal = [0, 40, 69, 70], mock.Mock(), holdfast.HoldfastError("unknown token")
        refusal.reason = "UNAUTHENTICATED"
        self.enterContext(mock.patch("holdfast._jobs.catch_up.Stopwatch", return_value=watch))
        self.enterContext(mock.patch("holdfast._jobs.catch_up.CatchUpCall.read", refuse))
        catch_up = holdfast.CatchUp(within=3600, since=datetime.fromtimestamp(1, UTC))
        with self.assertRaises(holdfast.HoldfastError) as raised:
            self.tick(self.fail, at=datetime.now(UTC), catch_up=catch_up)
        self.assertEqual((raised.exception, seconds), (refusal, []))

    def test_invalid_schedules_and_partitions_are_refused(self):
        now = datetime.now(UTC)
        for options in ({}, {"at": datetime.now()}, {"at": now, "every": 1}, {"every": 1, "tolerance": 0.1}):
            self.assertRaises(ValueError, self.tick, **options)
        self.assertRaisesRegex(holdfast.HoldfastError, "invalid tolerance", self.tick, at=now, tolerance=3600)
        for partitions in (0, 10_001, "ab", [], ["a", "a"], [1]):
            self.assertRaises(ValueError, self.client.run_partitions, self.name, partitions, print)
        self.assertRaisesRegex(holdfast.HoldfastError, "names", self.client.run_partitions, self.name, ["\n"], print)

    def test_a_replica_with_invalid_options_claims_nothing(self):
        at = datetime.now(UTC)
        for options in ({"ttl": 3600}, {"ttl": 0.01}):
            self.assertRaisesRegex(holdfast.HoldfastError, "(?i)ttl", self.tick, at=at, **options)
        for work in (None, lambda: 1, lambda *_: (yield), asyncio.sleep):
            self.assertRaises(TypeError, self.tick, work, at=at)
        self.assertTrue(self.tick(at=at, ttl=5).ran)

    def test_a_job_that_cannot_run_gets_one_warning_before_its_tick(self):
        with self.assertLogs("holdfast", "WARNING") as logs:
            for _ in range(2):
                at = datetime.now(UTC) + timedelta(seconds=2)
                self.assertRaisesRegex(holdfast.HoldfastError, "invalid tolerance", self.tick, at=at, tolerance=180)
        self.assertEqual([record.getMessage().split(":")[0] for record in logs.records], ["job cannot run"])

    def test_a_newer_tick_ends_the_wait_for_an_older_one(self):
        catch_up, now = holdfast.CatchUp(within=600, since=datetime.fromtimestamp(0, UTC)), datetime.now(UTC)
        with ThreadPoolExecutor(2) as pool:
            with self.client.lock(self.name):
                older = pool.submit(self.tick, at=now - timedelta(seconds=90), catch_up=catch_up)
                until(lambda: len(self.client._background()._leases) > 1)
                newer = pool.submit(self.tick, at=now - timedelta(seconds=60), catch_up=catch_up)
                self.assertEqual(older.result().reason, "overlap")
            self.assertTrue(newer.result().ran)

    def test_a_run_that_returns_after_wait_stop_is_no_success(self):
        def work(lease, _):
            threading.Thread(target=self.client.close, args=[60]).start()
            lease.wait_stop()

        catch_up = holdfast.CatchUp(within=600, since=datetime.fromtimestamp(0, UTC))
        self.assertRaises(holdfast.OutcomeUnknownError, self.tick, work, at=datetime.now(UTC), catch_up=catch_up)

    def recorded(self, **options):
        """Returns a call of `once` and one for a tick. Each takes a function without arguments."""
        key, at = str(uuid.uuid4()), datetime.now(UTC)
        catch_up = holdfast.CatchUp(within=600, since=datetime.fromtimestamp(0, UTC), **options)
        return (
            lambda work: self.client.once(key, lambda _: work()),
            lambda work: self.client.run_scheduled(key, lambda *_: work(), at=at, catch_up=catch_up),
        )

    def test_a_run_that_an_inner_lease_stops_has_an_unknown_outcome(self):
        def in_this_thread():
            with holdfast.Client(SERVER) as inner, inner.lock(self.name) as lease:
                threading.Thread(target=inner.close, args=[60]).start()
                until(lambda: lease.should_stop)

        def in_another_thread():
            with holdfast.Client(SERVER) as inner, inner.lock(self.name) as lease, ThreadPoolExecutor() as pool:
                threading.Thread(target=inner.close, args=[60]).start()
                pool.submit(lease.wait_stop)

        for work in (in_this_thread, in_another_thread):
            for call in self.recorded():
                self.assertRaisesRegex(holdfast.OutcomeUnknownError, "told to stop", call, work)
                self.assertRaisesRegex(holdfast.OutcomeUnknownError, "no outcome", call, self.fail)

    def test_a_run_that_its_partition_stops_has_an_unknown_outcome_and_is_not_repeated(self):
        for call in self.recorded(if_unknown="retry"):
            stop, errors = threading.Event(), mock.Mock()

            def work(_, lease, call=call, stop=stop):
                call(lambda: (stop.set(), lease.wait_stop()))

            self.client.run_partitions(self.name, 1, work, stop=stop, on_error=errors)
            self.assertEqual([type(each.args[0]) for each in errors.call_args_list], [holdfast.OutcomeUnknownError])

    def test_a_run_is_a_success_despite_a_released_lease_and_a_stop_for_other_work(self):
        def work():
            with self.client.lock(self.name) as lease:
                pass
            self.assertTrue(lease.should_stop and pool.submit(other.wait_stop).result())
            return 7

        with holdfast.Client(SERVER) as closed:
            other = closed.lock(self.name).acquire()
        with ThreadPoolExecutor() as pool:
            self.assertEqual([call(work).result for call in self.recorded()], [7, 7])

    def test_async_work_of_once_that_returns_after_wait_stop_is_no_success(self):
        async def main():
            async def work(attempt):
                closing.append(asyncio.create_task(client.close(60)))
                await asyncio.create_task(attempt.lease.wait_stop())

            client, closing = holdfast.AsyncClient(SERVER), []
            with self.assertRaisesRegex(holdfast.OutcomeUnknownError, "told to stop"):
                await client.once(self.name, work)
            await closing[0]

        asyncio.run(main())

    def test_schedule_refuses_mistakes_without_a_server(self):
        async def later(*_):
            pass

        client = self.enterContext(holdfast.Client("http://127.0.0.1:1"))
        for options in ({}, {"cron": "* * * * *"}, {"every": 1, "time_zone": "UTC"}, {"every": 1, "ttl": -1}):
            with self.assertLogs("holdfast", "ERROR"):
                self.assertRaises(ValueError, client.schedule, self.name, print, **options)
        for work, options in ((later, {}), (lambda: 1, {}), (print, {"on_error": later}), (print, {"catch_up": 6})):
            with self.assertLogs("holdfast", "ERROR"):
                self.assertRaises(TypeError, client.schedule, self.name, work, every=1, **options)
        client.close()
        self.assertRaisesRegex(holdfast.HoldfastError, "client closed", client.schedule, self.name, print, every=1)

    def test_schedule_logs_errors_and_outlasts_a_failing_handler(self):
        for on_error, text in ((None, "job failed"), (mock.Mock(side_effect=KeyError), "on_error failed")):
            work = mock.Mock(side_effect=[OSError, StopIteration, SystemExit])
            with self.assertLogs("holdfast", "ERROR") as logs, self.assertRaises(SystemExit):
                self.client.schedule(self.name, work, every=0.1, on_error=on_error)
            self.assertEqual([record.getMessage().split(":")[0] for record in logs.records], [text] * 2)

    def test_sys_exit_in_a_thread_is_reported_and_does_not_end_the_schedule(self):
        work, on_error = mock.Mock(side_effect=SystemExit("no invoices")), mock.Mock(side_effect=SystemExit)
        with self.assertLogs("holdfast", "ERROR"), ThreadPoolExecutor(1) as pool, self.client:
            pool.submit(self.client.schedule, self.name, work, every=0.1, on_error=on_error)
            until(lambda: work.call_count > 2)
        self.assertIn("no invoices", str(on_error.call_args_list))

    def test_equal_schedules_ask_for_their_ticks_once(self):
        async def main():
            async def work(lease, _):
                ran.add(lease.names[0])
                if len(ran) == len(names):
                    finished.set()

            ran, names, finished = set(), [f"{self.name}/{tenant}" for tenant in range(5)], asyncio.Event()
            async with asyncio.TaskGroup() as tasks, holdfast.AsyncClient(SERVER) as client:
                for name in names:
                    tasks.create_task(
                        client.schedule(name, work, cron="*/2 * * * * *", time_zone="UTC", catch_up=False)
                    )
                await finished.wait()
                await client.close(20)

        with mock.patch.object(_tick_times, "GetTicksRequest", wraps=_tick_times.GetTicksRequest) as asked:
            asyncio.run(main())
        self.assertEqual(asked.call_count, 1)

    def test_an_async_schedule_ends_only_when_its_own_task_is_cancelled(self):
        async def main():
            async def work(*_):
                if not errors:
                    raise asyncio.CancelledError
                task.cancel()
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    raise OSError from None

            async with holdfast.AsyncClient(SERVER) as client:
                call = client.schedule(self.name, work, every=0.1, on_error=lambda error, _: errors.append(type(error)))
                await asyncio.wait([task := asyncio.create_task(call)])
                self.assertTrue(task.cancelled())

        errors = []
        asyncio.run(main())
        self.assertEqual(errors, [holdfast.HoldfastError, OSError])

    def test_a_closed_asyncio_client_lets_other_tasks_run_before_it_raises(self):
        async def main():
            client = holdfast.AsyncClient(SERVER)
            await client.close()
            for call in (
                lambda: client.lock("a").acquire(),
                lambda: client.run_scheduled("a", mock.AsyncMock(), every=1),
                lambda: client.schedule("a", mock.AsyncMock(), every=1),
                lambda: client.run_partitions("a", 1, mock.AsyncMock()),
                lambda: client.campaign("a", mock.AsyncMock()),
                lambda: client.once("a", mock.AsyncMock()),
                lambda: client.holders("a"),
            ):
                other = mock.Mock()
                asyncio.get_running_loop().call_soon(other)
                with self.assertRaisesRegex(holdfast.HoldfastError, "client closed"):
                    await call()
                other.assert_called_once()

        asyncio.run(main())

    def test_refused_options_are_reported_only_when_the_tick_is_due(self):
        at = datetime.now(UTC) + timedelta(seconds=0.3)
        self.assertRaisesRegex(holdfast.HoldfastError, "(?i)ttl", self.tick, at=at, ttl=3600)
        self.assertGreaterEqual(datetime.now(UTC), at - timedelta(milliseconds=1))

    def test_the_longest_name_that_fits_a_tick_lock_also_works_with_options(self):
        self.name = self.name.ljust(256 - len("/tick/1700000000000"), "x")
        self.assertTrue(self.tick(every=0.01, ttl=5).ran)

    def test_close_ends_the_wait_for_a_tick_and_the_work_on_partitions(self):
        started = threading.Semaphore(0)

        def work(_, lease):
            started.release()
            lease.wait_stop()
            lease.check()

        with ThreadPoolExecutor() as pool, self.assertNoLogs("holdfast"):
            tick = pool.submit(self.tick, at=datetime.now(UTC) + timedelta(days=1))
            worker = pool.submit(self.client.run_partitions, self.name, ["a"], work)
            started.acquire()
            self.client.close(grace=600)
            self.assertRegex(repr(tick.exception()), "^HoldfastError.*client closed")
            self.assertIsNone(worker.result())

    def test_failing_work_is_reported_and_repeated_under_the_same_lease(self):
        stop, errors, tokens = threading.Event(), [], set()

        def work(_, lease):
            tokens.add(lease.token)
            if len(errors) < 3:
                raise OSError
            stop.set()

        def on_error(error, partition):
            errors.append((type(error), partition))

        self.client.run_partitions(self.name, 1, work, stop=stop, retry_delay=0.01, on_error=on_error)
        self.assertEqual((errors, len(tokens)), ([(OSError, "0")] * 3, 1))
        self.assertEqual(self.client.holders(f"{self.name}/partition/0"), [])

    def work_in_background(self, partitions, work, **options):
        """Starts a worker that leaves at the end of the test."""
        stop, pool = threading.Event(), self.enterContext(ThreadPoolExecutor())
        self.addCleanup(stop.set)
        return pool.submit(self.client.run_partitions, self.name, partitions, work, stop=stop, **options)

    def start_healthy_worker(self, partitions, **options):
        owned = set()
        self.work_in_background(
            partitions, lambda name, lease: (owned.add(name), lease.wait_stop(), owned.discard(name)), **options
        )
        return owned

    def test_a_worker_that_is_stuck_after_a_loss_leaves_that_partition_to_the_others(self):
        leases, errors, unstuck = {}, [], threading.Event()

        def work(partition, lease):
            leases[partition] = lease
            lease.wait_stop()
            if lease.remaining == 0:
                unstuck.wait()

        self.enterContext(mock.patch.object(_partitions, "STUCK_TIME", 0.1))
        self.work_in_background(4, work, on_error=lambda error, _: errors.append(str(error).partition(":")[0]))
        self.addCleanup(unstuck.set)
        until(lambda: len(leases) == 4)
        owned = self.start_healthy_worker(4)
        until(lambda: len(owned) == 2)
        stuck, kept = leases.keys() - owned
        leases[stuck]._state.lose("revoked", "was revoked")
        until(lambda: stuck in owned)
        self.assertEqual((errors, leases[kept].should_stop), (["partition stuck"], False))
        unstuck.set()
        until(lambda: len(owned) == 2)

    def test_a_blocked_event_loop_loses_its_partitions_but_no_other_lease(self):
        async def block(*_):
            owned = self.start_healthy_worker(1)
            until(lambda: owned)
            stop.set()

        async def work():
            async with holdfast.AsyncClient(SERVER) as client, client.lock(self.name, ttl=3) as other:
                await client.run_partitions(self.name, 1, block, ttl=2, stop=stop, on_error=lambda *_: None)
                other.check()

        stop = asyncio.Event()
        with self.assertLogs("holdfast") as logs:
            asyncio.run(work())
        self.assertRegex("".join(logs.output), r"partition/0 was not extended .*event loop was blocked for \d+\.\d s")

    def test_a_new_worker_joins_only_when_no_dead_member_unsettles_the_group(self):
        dead = self.client.lock(f"{self.name}/partition-worker/dead", value=_partitions.digest_of(["0", "1"]))
        with dead:
            owned = self.start_healthy_worker(2, ttl=60)
            time.sleep(1)
            self.assertEqual(owned, set())
        until(lambda: len(owned) == 2)

    def test_a_worker_with_another_count_starts_when_the_work_of_the_older_one_has_ended(self):
        old, leave, returned = [], threading.Event(), threading.Event()
        pool = self.enterContext(ThreadPoolExecutor())
        self.addCleanup(lambda: (leave.set(), returned.set()))
        pool.submit(
            self.client.run_partitions, self.name, 2, lambda _, lease: (old.append(lease), returned.wait()), stop=leave
        )
        until(lambda: len(old) == 2)
        with self.assertLogs("holdfast") as logs:
            new = self.start_healthy_worker(4)
            time.sleep(1)
            self.assertEqual((new, [lease.should_stop for lease in old]), (set(), [False, False]))
            leave.set()
            time.sleep(1)
            self.assertEqual(new, set())
            returned.set()
            until(lambda: len(new) == 4)
        self.assertRegex("\n".join(logs.output), r"\A.*worker waiting: \S+ has the count 4 .* worker \w{16}-of-2, .*\Z")

    def test_a_worker_with_a_count_makes_way_for_another_that_never_waits(self):
        owned = self.start_healthy_worker(2)
        until(lambda: len(owned) == 2)
        with self.assertLogs("holdfast"):
            listed = self.start_healthy_worker(["0", "a"])
            until(lambda: (owned, listed) == (set(), {"0", "a"}))

    def test_work_does_not_start_beside_another_count_that_an_outdated_view_has_missed(self):
        apply, held_back = _partitions.PartitionWorker._apply, []

        def apply_late(worker, change):
            if "/partition/" in change.name:
                return held_back.append(change)
            apply(worker, change)

        self.enterContext(mock.patch.object(_partitions.PartitionWorker, "_apply", apply_late))
        with self.client.lock(f"{self.name}/partition/3", value="other-of-4"):
            owned = self.start_healthy_worker(1)
            until(lambda: len(held_back) > 1)
            time.sleep(1)
            self.assertEqual(owned, set())
        until(lambda: owned)

    def test_async_work_that_is_cancelled_from_elsewhere_is_reported_and_repeated(self):
        errors, stop = [], asyncio.Event()

        async def work(*_):
            if len(errors) == 2:
                raise SystemExit
            if errors:
                asyncio.current_task().cancel()
                await asyncio.sleep(0)
            raise asyncio.CancelledError

        async def run():
            async with holdfast.AsyncClient(SERVER) as client:
                with self.assertRaises(SystemExit):
                    await client.run_partitions(
                        self.name, 1, work, stop=stop, retry_delay=0.01, on_error=lambda error, _: errors.append(error)
                    )

        asyncio.run(run())
        self.assertEqual([type(error.__cause__) for error in errors], [asyncio.CancelledError] * 2)

    def test_a_partition_passes_on_only_after_its_work_has_ended(self):
        owners, overlaps, stop = {}, [], threading.Event()

        def blocking(partition, lease):
            overlaps.append(owners.setdefault(partition, "blocking") != "blocking")
            lease.wait_stop()
            lease.wait_lost(1)
            del owners[partition]

        async def cancellable(partition, _):
            overlaps.append(owners.setdefault(partition, "asyncio") != "asyncio")
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(1)
                del owners[partition]

        def owned(*counts):
            until(lambda: counts == tuple(list(owners.values()).count(kind) for kind in ("blocking", "asyncio")))

        async def join_and_leave():
            async with holdfast.AsyncClient(SERVER) as client:
                self.assertEqual(
                    (await client.run_scheduled("a", mock.AsyncMock(return_value=7), every=0.01)).result, 7
                )
                worker = asyncio.create_task(client.run_partitions(self.name, 5, cancellable))
                await asyncio.to_thread(owned, 3, 2)
                while worker.cancel():
                    await asyncio.sleep(0.1)
                self.assertNotIn("asyncio", owners.values())

        with ThreadPoolExecutor() as pool:
            worker = pool.submit(self.client.run_partitions, self.name, 5, blocking, stop=stop)
            try:
                owned(5, 0)
                asyncio.run(join_and_leave())
                owned(5, 0)
            finally:
                stop.set()
            worker.result()
        self.assertEqual((owners, overlaps), ({}, [False] * 9))
