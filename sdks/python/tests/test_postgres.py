import asyncio
import os
import unittest

import holdfast
import psycopg
from holdfast.postgres import GUARD_SCHEMA, guard, guard_async
from support import SERVER

DATABASE = os.environ["TEST_DATABASE"]


class Guard(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER, namespace="shop"))
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; truncate holdfast_guard.tokens")

    def write(self, fence, **options):
        with self.database.transaction():
            guard(self.database.cursor(), fence, **options)

    def rows(self):
        return self.database.execute("select * from holdfast_guard.tokens order by name").fetchall()

    def test_an_overtaken_holder_cannot_write(self):
        with self.client.lock("orders/42") as lease:
            self.write(lease)
            self.write({"orders/42": lease.token + 1}, namespace="shop")
            self.assertRaisesRegex(holdfast.LeaseLostError, "is stale", self.write, lease)

    def test_every_name_and_permit_has_its_row_and_names_stay_text(self):
        names = ["a'); -- %s :x $1 \\", "b😀"]
        with self.client.lock(names) as lease, self.client.semaphore("pool", 1) as permit:
            self.write(lease)
            self.write(permit)
            expected = [("shop", name, lease.token) for name in names] + [("shop", "pool (permit 0)", permit.token)]
        self.assertEqual(self.rows(), expected)

    def test_what_would_protect_nothing_is_refused(self):
        self.assertRaisesRegex(psycopg.Error, "outside of a transaction", guard, self.database, {"a": 1})
        with self.client.lock("a", shared=True) as reader:
            for fence in (reader, {}, {"a": "1); select (1"}):
                self.assertRaises(ValueError, self.write, fence)
        with self.client.lock("a") as released:
            pass
        self.assertRaises(holdfast.LeaseLostError, self.write, released)
        self.assertEqual(self.rows(), [])

    def test_asyncio(self):
        async def write(token):
            async with await psycopg.AsyncConnection.connect(DATABASE) as connection:
                self.assertRaisesRegex(TypeError, "guard_async", guard, connection, {"a": token})
                await guard_async(connection, {"a": token})

        asyncio.run(write(2))
        self.assertRaises(holdfast.LeaseLostError, asyncio.run, write(1))
        self.assertEqual(self.rows(), [("default", "a", 2)])
