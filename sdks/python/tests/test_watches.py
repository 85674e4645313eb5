import asyncio
import threading
import unittest
from unittest import mock

import holdfast
from holdfast._watching.watch_state import WatchState
from holdfast.v1.lock_service_pb2 import WatchResponse
from support import SERVER


class Watches(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER, name="ada"))

    def test_observe_yields_each_leader(self):
        with self.client.observe("leader") as leaders:
            self.assertIsNone(next(leaders))
            with self.client.lock("leader", value="10.0.0.7") as lease:
                self.assertEqual(next(leaders), holdfast.NameHolder("ada", "10.0.0.7", lease.id, lease.token))
            self.assertIsNone(next(leaders))
            threading.Timer(0.05, leaders.close).start()
            self.assertEqual(list(leaders), [])

    def test_a_prefix_has_its_readers_and_permits(self):
        reader, permit = self.client.lock("jobs/read", shared=True), self.client.semaphore("jobs/pool", 1)
        with reader as first, reader as second, permit, self.client.lock("other"):
            watch = self.client.watch(prefix="jobs/")
            states = {state.name: state for state in (next(watch), next(watch))}
            self.assertEqual([holder.token for holder in states["jobs/read"].readers], [first.token, second.token])
            self.assertEqual([holder.slot for holder in states["jobs/pool"].permits], [0])
        while any(state.holder or state.readers or state.permits for state in states.values()):
            change = next(watch)
            states[change.name] = change
        self.assertCountEqual(states, ["jobs/read", "jobs/pool"])

    def test_failures_are_raised(self):
        self.assertRaises(ValueError, self.client.watch)
        self.assertRaisesRegex(holdfast.HoldfastError, "name", next, self.client.watch("a\nb"))
        next(watch := self.client.watch("a"))
        self.client.close()
        self.assertRaisesRegex(holdfast.HoldfastError, "client closed", next, watch)

    def test_asyncio(self):
        async def follow():
            async with holdfast.AsyncClient(SERVER) as client, client.observe("leader") as leaders:
                self.assertIsNone(await anext(leaders))
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(anext(leaders), 0.05)
                async with client.lock("leader") as lease:
                    self.assertEqual((await anext(leaders)).token, lease.token)

        asyncio.run(follow())

    def test_a_refused_token_is_reported_although_another_server_is_down(self):
        refusal = holdfast.HoldfastError("unknown token")
        refusal.reason = "UNAUTHENTICATED"
        errors = [refusal, holdfast.UnavailableError("connection refused"), refusal]
        with (
            mock.patch("holdfast._watching.watch.Feed._follow", side_effect=errors),
            self.assertRaisesRegex(holdfast.HoldfastError, "^unknown token"),
            self.client.observe("leader") as leaders,
        ):
            next(leaders)

    def test_a_new_call_ends_what_it_omits_and_never_goes_back(self):
        def call(*names):
            state.begin()
            state.apply(WatchResponse(names=[{"name": n, "token": t, "holder": {}} for n, t in names], complete=True))
            return [(change.name, change.holder and change.holder.token) for change in iter(state.next, None)]

        state = WatchState()
        self.assertEqual(call(("a", 5), ("b", 6)), [("a", 5), ("b", 6)])
        self.assertEqual(call(("a", 4)), [("b", None)])
        self.assertEqual(call(("a", 7), ("b", 5)), [("a", 7)])

    def test_an_older_holder_does_not_return_to_a_free_permit(self):
        state, seen = WatchState(), []
        for token, holder in ((5, {}), (5, None), (4, {}), (6, {})):
            part = {"name": "s", "slot": 0, "token": token, "holder": holder}
            state.apply(WatchResponse(parts=[part], complete=True))
            if change := state.next():
                seen.append([permit.token for permit in change.permits])
        self.assertEqual(seen, [[5], [], [6]])
