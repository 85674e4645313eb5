import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from unittest import mock

import holdfast
from holdfast._jobs import declaration as _declaration
from holdfast._runtime.loop import sleep, wait
from support import PATIENCE, SERVER, until

CATCH_UP = holdfast.CatchUp(within=3600, since=datetime.fromtimestamp(1, UTC))


class Declaration(unittest.TestCase):
    def schedule(self, count):
        pool = self.enterContext(ThreadPoolExecutor(count))
        client = holdfast.Client(SERVER)
        # Each job catches up at its start. Without a grace period, the close could cut that run short.
        self.addCleanup(client.close, PATIENCE)
        for _ in range(count):
            pool.submit(client.schedule, str(uuid.uuid4()), mock.Mock(), every=3600, catch_up=CATCH_UP)

    def test_a_failed_one_is_repeated_after_minutes_and_a_stored_one_daily(self):
        async def pause(seconds):
            pauses.append(seconds)
            if len(pauses) == 2:
                await wait(None)

        def call(*fields):
            if not pauses:
                raise holdfast.UnavailableError("no server")
            return make_call(*fields)

        pauses, make_call = [], _declaration.Call
        self.enterContext(mock.patch.multiple(_declaration, sleep=pause, Call=call))
        self.schedule(1)
        until(lambda: len(pauses) == 2)
        self.assertTrue(120 <= pauses[0] <= 240, pauses)
        self.assertEqual(pauses[1], 86_400)

    def test_a_client_makes_one_at_a_time(self):
        async def declare(*_):
            steps.append("start")
            await sleep(0.2)
            steps.append("end")
            return True

        steps = []
        self.enterContext(mock.patch.object(_declaration, "_declare", declare))
        self.schedule(3)
        until(lambda: len(steps) == 6)
        self.assertEqual(steps, ["start", "end"] * 3)
