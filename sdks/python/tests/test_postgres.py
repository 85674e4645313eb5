import asyncio
import contextlib
import math
import os
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from functools import partial
from unittest import mock

import asyncpg
import holdfast
import psycopg
import psycopg2
import sqlalchemy
from holdfast.postgres import GUARD_SCHEMA, fence, fence_async, fenced, fenced_async
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from support import PATIENCE, SERVER, until

DATABASE = os.environ["TEST_DATABASE"]
URL = sqlalchemy.engine.make_url(DATABASE)
LIMITS = """select array_agg(setting::int) from pg_settings
    where name in ('statement_timeout', 'idle_in_transaction_session_timeout', 'tcp_user_timeout')"""

# A dict has no TTL from which the limit could come.
guard, guard_async = partial(fence, within=PATIENCE), partial(fence_async, within=PATIENCE)


class Guard(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER, namespace="shop"))
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; truncate holdfast_guard.tokens")

    def write(self, lease, within=PATIENCE, **options):
        with self.database.transaction():
            fence(self.database.cursor(), lease, within=within, **options)

    def rows(self):
        return self.database.execute("select * from holdfast_guard.tokens order by name").fetchall()

    def test_an_overtaken_holder_cannot_write(self):
        with self.client.lock("orders/42") as lease:
            self.write(lease)
            self.write({"orders/42": lease.token + 1}, namespace="shop")
            with self.assertRaisesRegex(holdfast.LeaseLostError, "is stale") as raised:
                self.write(lease)
        self.assertEqual(raised.exception.how, "displaced")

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
            for lease in (reader, {}, {"a": "1); select (1"}):
                self.assertRaises(ValueError, self.write, lease)
        with self.client.lock("a") as released:
            pass
        self.assertRaises(holdfast.LeaseLostError, self.write, released)
        self.assertEqual(self.rows(), [])

    def test_a_dict_needs_the_namespace_in_which_its_name_has_a_token(self):
        self.write({"a": 2}, namespace="shop")
        self.write({"b": 1})
        for name, transaction in TRANSACTIONS.items():
            with self.subTest(name), self.assertRaisesRegex(ValueError, "namespace missing"):
                transaction({"a": 1}, within=PATIENCE)
        self.write({"a": 1}, namespace="default")

    def test_the_limit_ends_the_transaction_of_a_frozen_holder(self):
        frozen = self.enterContext(psycopg.connect(DATABASE))
        fence(frozen, {"a": 1}, within=1)
        self.write({"a": 2}, within=30)
        self.assertRaises(psycopg.Error, frozen.commit)
        self.assertEqual(self.rows(), [("default", "a", 2)])

    def test_a_blocked_guard_warns_once_and_times_out(self):
        frozen = self.enterContext(psycopg.connect(DATABASE))
        with mock.patch("holdfast.postgres.PATIENCE", 1), self.assertLogs("holdfast") as logs:
            guard(frozen, {"a": 1})
            self.assertRaises(holdfast.UnavailableError, self.write, {"a": 2}, within=0.8)
        (warning,) = (line for line in logs.output if "guard blocked" in line)
        self.assertRegex(warning, r"\['a'\].*frozen.*runbook")

    def test_a_leader_that_the_guard_refuses_rejoins(self):
        def lead(term):
            tokens.append(term.token)
            if len(tokens) == 2:
                return self.write(term)
            self.write({"leader": term.token + 1}, namespace="shop")
            self.write({"leader": term.token}, namespace="shop")

        tokens = []
        with self.assertLogs("holdfast") as logs:
            self.client.campaign("leader", lead)
        self.assertEqual(self.rows(), [("shop", "leader", tokens[1])])
        self.assertIn("rejoins the election", logs.output[0])
        with self.assertRaises(holdfast.LeaseLostError):
            self.client.campaign("other", lambda _: self.write({"leader": tokens[0]}, namespace="shop"))

    def test_sqlalchemy(self):
        url, name = sqlalchemy.engine.make_url(DATABASE), "a :b %s"
        engine = sqlalchemy.create_engine(url.set(drivername="postgresql+psycopg2"))
        self.addCleanup(engine.dispose)
        with engine.begin() as connection:
            guard(connection, {name: 1})
        for token, session in enumerate((Session(engine), scoped_session(sessionmaker(engine))), 2):
            guard(session, {name: token})
            session.commit()
        with Session(engine) as session:
            self.assertRaises(holdfast.LeaseLostError, guard, session, {name: 1})
        with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            self.assertRaisesRegex(Exception, "outside of a transaction", guard, connection, {name: 9})

        async def write():
            engine = create_async_engine(url.set(drivername="postgresql+asyncpg"))
            async with engine.begin() as connection:
                await guard_async(connection, {name: 4})
            async with AsyncSession(engine) as session:
                self.assertRaisesRegex(TypeError, "fence_async", guard, session, {name: 9})
                with self.assertRaises(holdfast.LeaseLostError):
                    await guard_async(session, {name: 3})
            await engine.dispose()

        asyncio.run(write())
        self.assertEqual(self.rows(), [("default", name, 4)])

    def test_asyncio(self):
        async def write(token):
            async with await psycopg.AsyncConnection.connect(DATABASE) as connection:
                self.assertRaisesRegex(TypeError, "fence_async", guard, connection, {"a": token})
                await guard_async(connection, {"a": token})

        asyncio.run(write(2))
        self.assertRaises(holdfast.LeaseLostError, asyncio.run, write(1))
        self.assertEqual(self.rows(), [("default", "a", 2)])


def with_dbapi(driver):
    def transaction(lease, **options):
        with contextlib.closing(driver.connect(DATABASE)) as connection:
            cursor = connection.cursor()
            fence(cursor, lease, **options)
            cursor.execute(LIMITS)
            return cursor.fetchone()[0]

    return transaction


def with_sqlalchemy(lease, **options):
    engine = sqlalchemy.create_engine(URL.set(drivername="postgresql+psycopg2"), poolclass=sqlalchemy.pool.NullPool)
    with engine.begin() as connection:
        fence(connection, lease, **options)
    with Session(engine) as session, fenced(session, lease, **options):
        session.commit()
        return session.scalar(sqlalchemy.text(LIMITS))


async def with_async_psycopg(lease, **options):
    async with await psycopg.AsyncConnection.connect(DATABASE) as connection:
        await fence_async(connection, lease, **options)
        return (await (await connection.execute(LIMITS)).fetchone())[0]


async def with_asyncpg(lease, **options):
    connection = await asyncpg.connect(DATABASE)
    try:
        async with connection.transaction():
            await fence_async(connection, lease, **options)
            return await connection.fetchval(LIMITS)
    finally:
        await connection.close()


async def with_async_session(lease, **options):
    engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"), poolclass=sqlalchemy.pool.NullPool)
    async with AsyncSession(engine) as session, fenced_async(session, lease, **options):
        await session.commit()
        return await session.scalar(sqlalchemy.text(LIMITS))


def blocking(function):
    return lambda lease, **options: asyncio.run(function(lease, **options))


# Each runs a fenced transaction, and returns its three timeouts.
TRANSACTIONS = {
    "psycopg": with_dbapi(psycopg),
    "psycopg2": with_dbapi(psycopg2),
    "SQLAlchemy": with_sqlalchemy,
    "async psycopg": blocking(with_async_psycopg),
    "asyncpg": blocking(with_asyncpg),
    "async SQLAlchemy": blocking(with_async_session),
}


class Fence(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(holdfast.Client(SERVER))
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; truncate holdfast_guard.tokens")

    def test_the_limit_is_the_ttl_unless_the_caller_gives_one(self):
        with self.client.lock("fence", ttl=20) as lease:
            for name, transaction in TRANSACTIONS.items():
                with self.subTest(name):
                    self.assertEqual(transaction(lease), [20_000] * 3)
                    self.assertEqual(transaction(lease, within=timedelta(seconds=7)), [7_000] * 3)
        with self.client.lock("fence") as lease:
            self.assertTrue(lease.remaining * 1000 < TRANSACTIONS["psycopg"](lease)[0] <= 30_000)

    def test_a_missing_or_invalid_limit_is_refused(self):
        for within in (None, 0, -1, math.nan):
            self.assertRaisesRegex(ValueError, "invalid within", fence, self.database, {"a": 1}, within=within)
        self.assertEqual(TRANSACTIONS["psycopg"]({"a": 1}, within=math.inf), [2**31 - 1] * 3)

    def test_a_stale_token_and_a_wait_that_ends_have_their_own_errors(self):
        with self.database.transaction():
            guard(self.database, {"passed": 2})
        with ThreadPoolExecutor(len(TRANSACTIONS)) as threads, self.database.transaction():
            guard(self.database, {"blocked": 1})
            waits = {name: threads.submit(each, {"blocked": 2}, within=1.5) for name, each in TRANSACTIONS.items()}
            for name, transaction in TRANSACTIONS.items():
                with self.subTest(name):
                    self.assertRaises(holdfast.LeaseLostError, transaction, {"passed": 1}, within=30)
                    with self.assertRaisesRegex(holdfast.UnavailableError, r"guard timed out.*'blocked'.* 4\.5 s"):
                        waits[name].result(60)

    def test_a_successor_outwaits_a_holder_that_stops_reading_rows(self):
        frozen = self.enterContext(contextlib.closing(psycopg.connect(DATABASE)))
        fence(frozen, {"a": 1}, within=3)
        frozen.pgconn.send_query(b"select repeat('x', 1000) from generate_series(1, 100000)")
        self.assertEqual(TRANSACTIONS["psycopg"]({"a": 2}, within=2.5), [2_500] * 3)

    def test_a_sequencer_is_guarded_like_its_lease(self):
        with self.client.lock("sent", ttl=20) as lease:
            for name, transaction in TRANSACTIONS.items():
                with self.subTest(name):
                    self.assertEqual(transaction(lease.sequencer, lock="sent"), [20_000] * 3)

    def test_the_backend_watches_its_socket_where_it_can(self):
        def on_windows(text):
            self.database.execute(text.replace("'250'", "'-1'").replace("version()", "'x86_64-windows'"))

        for cursor, interval in ((self.database, "250ms"), (mock.Mock(execute=on_windows), "0")):
            with self.database.transaction():
                fence(cursor, {"a": 1}, within=PATIENCE)
                self.assertEqual(self.database.execute("show client_connection_check_interval").fetchone(), (interval,))

    def test_a_cancelled_task_leaves_the_guard_and_so_does_its_backend(self):
        waiting = "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"

        async def cancel(transaction):
            task = asyncio.create_task(transaction({"a": 2}, within=10 * PATIENCE))
            await asyncio.to_thread(until, lambda: self.database.execute(waiting).rowcount == 1)
            task.cancel()
            await asyncio.wait([task], timeout=PATIENCE)
            self.assertTrue(task.cancelled())
            await asyncio.to_thread(until, lambda: self.database.execute(waiting).rowcount == 0)

        for transaction in (with_async_psycopg, with_asyncpg, with_async_session):
            with self.subTest(transaction.__name__), psycopg.connect(DATABASE) as blocker:
                fence(blocker, {"a": 1}, within=10 * PATIENCE)
                asyncio.run(cancel(transaction))
