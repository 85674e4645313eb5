"""The rule for leaving a frozen server, in virtual time, and work that blocks its event loop."""

import asyncio
import time
import unittest
from functools import partial
from types import SimpleNamespace

import holdfast
from holdfast._locks.acquisition import Acquisition
from holdfast._locks.keeper import Keeper
from holdfast._runtime.future import Future
from holdfast._runtime.loop import Loop
from holdfast._transport.transport import Transport
from holdfast.v1 import lock_service_pb2 as pb
from support import SERVER
from virtual_session import VirtualTime


class Replica:
    host = SimpleNamespace(addresses=[])

    def __init__(self, loop, ttl):
        self.loop, self.ttl, self.is_frozen = loop, ttl, False

    def start(self, call):
        future, valid_ms = Future(), self.ttl * 990 - 5
        response = pb.ExtendResponse(token=1, valid_ms=valid_ms)
        if isinstance(call.request, pb.BatchLocksRequest):
            response = pb.BatchLocksResponse(extensions=[{"response": response}] * len(call.request.extensions))
        if isinstance(call.request, pb.AcquireRequest):
            future.set_result(pb.AcquireResponse(token=1, lease_id="id", valid_ms=valid_ms))
        else:
            self.loop.set_timer(future, min(self.ttl / 30, 1), lambda: self.is_frozen or future.set_result(response))
        return future, lambda: None

    def reconnect(self):
        pass


def count_losses(ttl, count, freeze_after):
    clock = VirtualTime()
    with clock.replace("monotonic"), clock.replace("wall"):
        loop = Loop()
        loop._inbox = clock
        replicas = [Replica(loop, ttl), Replica(loop, ttl)]
        servers = SimpleNamespace(
            addresses=["a", "b"], prefer_first=False, credentials=dict, connect=lambda _: replicas
        )
        keeper = Keeper(Transport(loop, servers), "test")
        locks = [Acquisition(pb.AcquireRequest(names=[str(i)], ttl_ms=ttl * 1000), 0, {}) for i in range(count)]
        for index, lock in enumerate(locks):
            loop.set_timer(lock, ttl * min(index, 40) / 100, partial(keeper.add, lock))
        loop.set_timer("freeze", ttl / 2 + freeze_after, partial(setattr, replicas[0], "is_frozen", True))
        loop.set_timer("end", 2 * ttl, loop.stop)
        loop._run()
        return sum(lock.state.remaining() == 0 for lock in locks)


class Timeline(unittest.TestCase):
    def test_a_client_that_lists_a_frozen_and_a_healthy_replica_loses_no_lease(self):
        for ttl in (1, 3, 12, 30, 300):
            for count, moments in ((1, 12), (40, 4), (2000, 1)):
                for moment in range(moments):
                    with self.subTest(ttl=ttl, count=count, moment=moment):
                        self.assertEqual(count_losses(ttl, count, ttl / 2 * moment / moments), 0)


class BlockingSteps(unittest.IsolatedAsyncioTestCase):
    async def test_work_that_yields_between_steps_of_a_fifth_of_the_ttl_keeps_its_lease(self):
        asyncio.get_running_loop().set_debug(False)
        async with holdfast.AsyncClient(SERVER) as client, client.lock("steps", ttl=3) as lease:
            for _ in range(6):
                until = time.monotonic() + 0.6
                while time.monotonic() < until:
                    pass
                await asyncio.sleep(0)
            self.assertGreater(lease.remaining, 0)
