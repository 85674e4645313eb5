"""What happens to leases, threads and sockets when a client is closed or dropped, or its process ends."""

import asyncio
import gc
import os
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import holdfast
from holdfast import _background
from support import PATIENCE, SERVER, run, until

CLIENT = "import holdfast, threading, time\nclient = holdfast.Client(server)\n"


class Lifetime(unittest.TestCase):
    def setUp(self):
        self.other = self.enterContext(holdfast.Client(SERVER))

    def test_close_lets_running_work_finish_and_refuses_new_work(self):
        client, started, may_finish = holdfast.Client(SERVER), threading.Event(), threading.Event()

        def finish(_):
            started.set()
            may_finish.wait()
            with client.lock("nested"):
                return True

        with ThreadPoolExecutor() as pool, self.other.lock("taken"):
            work = pool.submit(client.once, f"grace/{SERVER}", finish)
            started.wait()
            waiter = pool.submit(client.lock("taken").acquire)
            closed = pool.submit(client.close, grace=600)
            self.assertRegex(str(waiter.exception()), "client closed")
            self.assertRaisesRegex(holdfast.HoldfastError, "client closed", client.lock("free").acquire)
            self.assertFalse(closed.done())
            may_finish.set()
            self.assertEqual(work.result(), holdfast.Answer(True, replayed=False))
            closed.result()

    def test_close_asks_work_to_stop_and_ends_the_leases_that_outlast_its_grace_period(self):
        client = holdfast.Client(SERVER)
        lease = client.lock("slow").acquire()
        closing = threading.Thread(target=client.close, args=[600])
        closing.start()
        self.assertTrue(lease.wait_stop())
        lease.check()
        client.close(grace=0.1)
        closing.join()
        self.assertRaisesRegex(holdfast.LeaseLostError, "client closed", lease.check)
        self.assertEqual(self.other.holders("slow"), [])

    def test_close_tells_running_work_at_once_but_frees_its_lock_only_when_it_has_ended(self):
        # Each call runs `work` with a lease.
        calls = {
            "decorator": lambda name: (lock := client.lock(name))(lambda: work(lock.lease))(),
            "campaign": lambda name: client.campaign(name, work),
            "once": lambda name: client.once(name, lambda attempt: work(attempt.lease)),
            "job": lambda name: client.run_scheduled(name, lambda lease, _: work(lease), every=0.01),
            "partition": lambda name: client.run_partitions(name, 1, lambda _, lease: work(lease)),
        }

        def work(lease):
            leases.append(lease)
            may_end.wait(PATIENCE)

        client, leases, may_end = holdfast.Client(SERVER), [], threading.Event()
        self.enterContext(mock.patch.object(_background, "RELEASE_WAIT", 600))
        with ThreadPoolExecutor(len(calls) + 1) as pool:
            for kind, call in calls.items():
                pool.submit(call, f"{kind}/{uuid.uuid4()}")
            until(lambda: len(leases) == len(calls))
            idle = client.lock("idle", ttl=60).acquire()
            closed = pool.submit(client.close)
            self.assertTrue(idle._state.released.block(PATIENCE))
            self.assertEqual(self.other.holders("idle"), [])
            for lease in leases:
                self.assertRaisesRegex(holdfast.LeaseLostError, "client closed", lease.check)
                self.assertRaises(holdfast.HeldError, self.other.lock(lease.names, wait=0.2).acquire)
            self.assertFalse(closed.done())
            may_end.set()
            closed.result()
            self.assertEqual([self.other.holders(lease.names[0]) for lease in leases], [[]] * len(calls))

    def test_work_that_outlasts_close_still_releases_its_lock(self):
        client = holdfast.Client(SERVER)
        self.enterContext(mock.patch.object(_background, "RELEASE_WAIT", 0.1))
        with ThreadPoolExecutor() as pool, self.assertRaises(holdfast.LeaseLostError), client.lock("outlasts", ttl=60):
            watch = pool.submit(list, client.observe("outlasts"))
            pool.submit(client.close, grace=0.1).result()
            watch.exception(PATIENCE)
            self.assertRaises(holdfast.HeldError, self.other.lock("outlasts", wait=0.2).acquire)
        self.assertEqual(self.other.holders("outlasts"), [])
        until(lambda: client._background() not in _background._running)

    def test_close_inside_a_block_does_not_wait_for_that_block(self):
        client = holdfast.Client(SERVER)
        self.enterContext(mock.patch.object(_background, "RELEASE_WAIT", 600))
        with self.assertRaises(holdfast.LeaseLostError), client.lock("around", ttl=60):
            client.close()
            self.assertTrue(client._background().closed.done())
            self.assertRaises(holdfast.HeldError, self.other.lock("around", wait=0.2).acquire)
        self.assertEqual(self.other.holders("around"), [])

    def test_close_keeps_the_lock_of_a_task_until_its_cleanup_has_ended(self):
        async def work(client, has_begun):
            async with client.lock("cleanup", ttl=60):
                try:
                    has_begun.set()
                    await asyncio.Event().wait()
                finally:
                    self.assertRaises(holdfast.HeldError, self.other.lock("cleanup", wait=0.5).acquire)

        async def main():
            async with holdfast.AsyncClient(SERVER) as client:
                task = asyncio.create_task(work(client, has_begun := asyncio.Event()))
                await has_begun.wait()
            await task

        self.assertRaises(holdfast.LeaseLostError, asyncio.run, main())
        self.assertEqual(self.other.holders("cleanup"), [])

    def test_dropped_clients_free_their_threads_and_files(self):
        def usage():
            gc.collect()
            return threading.active_count(), len(os.listdir("/proc/self/fd"))

        self.other.holders("dropped")
        threads, files = usage()
        for _ in range(20):
            with holdfast.Client(SERVER).lock("dropped", wait=0):
                pass
        until(lambda: (now := usage())[0] <= threads and now[1] <= files)

    def test_a_dropped_client_keeps_extending_its_lease(self):
        lease = holdfast.Client(SERVER).lock("kept", ttl=3).acquire()
        gc.collect()
        self.assertFalse(lease.wait_lost(3.5))
        lease.release()
        self.assertEqual(self.other.holders("kept"), [])

    def test_exit_releases_the_leases_whose_work_has_ended(self):
        program = """
client.lock("exit/acquired").acquire()
def rows():
    with client.lock("exit/generator"): yield from range(9)
next(export := rows())
threading.Thread(target=client.lock("exit/thread").acquire).start()
threading.Thread(target=client.lock("exit/acquired").acquire, daemon=True).start()
"""
        self.assertEqual(run(CLIENT + program), "")
        for name in ("exit/acquired", "exit/generator", "exit/thread"):
            self.assertEqual(self.other.holders(name), [])

    def test_exit_drops_the_request_of_a_daemon_thread_that_was_not_sent_yet(self):
        program = """
holdfast._background.EXIT_WAIT = 30
earlier = client.lock(f"exit/earlier/{server}").acquire()
posted, acquire = threading.Event(), holdfast._background.Background.acquire
# The client's thread falls behind, and continues only when the exit has begun.
def fall_behind():
    while earlier.remaining: time.sleep(0.01)
def acquire_late(background, *args):
    background._loop.call_soon(fall_behind)
    acquire(background, *args)
    posted.set()
holdfast._background.Background.acquire = acquire_late
# The process ends before the daemon thread could react to a grant.
holdfast.Lock._add = lambda *_: time.sleep(600)
threading.Thread(target=lambda: WORK, daemon=True).start()
posted.wait()
"""
        # A later handler gives the daemon thread time to print a traceback.
        prelude = "import atexit, time\natexit.register(time.sleep, 0.5)\n" + CLIENT
        name = f"exit/unsent/{SERVER}"
        for work in (f"client.lock({name!r}).acquire()", f"client.run_partitions({name!r}, 1, print)"):
            self.assertEqual(run(prelude + program.replace("WORK", work)), "")
        self.assertEqual(self.other.holders(name), [])

    def test_exit_releases_the_lease_of_a_daemon_thread_only_if_it_stops(self):
        program = """
holdfast._background.DAEMON_WAIT, holdfast._background.EXIT_WAIT = 3, 30
leading = threading.Barrier(3)
for name, lead in [("stops", lambda term: term.wait_lost()), ("continues", lambda _: time.sleep(600))]:
    work = lambda term, lead=lead: (leading.wait(), lead(term))
    threading.Thread(target=client.campaign, args=[f"{name}/{server}", work], daemon=True).start()
leading.wait()
"""
        self.assertRegex(run(CLIENT + program), r"^(lease lost: .* the process is exiting\n){2}$")
        self.assertEqual([len(self.other.holders(f"{name}/{SERVER}")) for name in ("stops", "continues")], [0, 1])

    def test_exit_after_close_leaves_only_the_lock_of_a_running_thread_to_expire(self):
        program = """
holdfast._background.RELEASE_WAIT, holdfast._background.EXIT_WAIT = 0.1, 30
def rows():
    with client.lock(f"closed/generator/{server}"): yield
next(export := rows())
has_begun = threading.Event()
work = client.lock(f"closed/daemon/{server}")(lambda: (has_begun.set(), time.sleep(600)))
threading.Thread(target=work, daemon=True).start()
has_begun.wait()
client.close()
"""
        run(CLIENT + program)
        holders = [self.other.holders(f"closed/{name}/{SERVER}") for name in ("generator", "daemon")]
        self.assertEqual(list(map(len, holders)), [0, 1])

    def test_exit_releases_a_lost_lease_that_waits_for_its_deadline(self):
        program = """
holdfast._background.EXIT_WAIT = 30
client.lock(f"exit/lost/{server}", ttl=60).acquire()._state.lose("expired", "was ended")
time.sleep(1)
print(len(client.holders(f"exit/lost/{server}")))
"""
        self.assertRegex(run(CLIENT + program), r"^lease lost: .* was ended\n1\n$")
        self.assertEqual(self.other.holders(f"exit/lost/{SERVER}"), [])
