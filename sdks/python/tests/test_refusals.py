"""After `fence` has refused a lease that the client knows to be lost, the transaction cannot commit."""

import asyncio
import contextlib
import inspect
import os
import signal
import unittest
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest import mock

import asyncpg
import django.conf
import django.db
import holdfast
import psycopg
import psycopg2
import sqlalchemy
from holdfast.postgres import GUARD_SCHEMA, fence, fence_async, fenced, fenced_async
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.pool import NullPool
from support import PATIENCE, SERVER

DATABASE = os.environ["TEST_DATABASE"]
URL = sqlalchemy.engine.make_url(DATABASE)
WRITE = "insert into refused values (1)"


@dataclass
class Transaction:
    """An open transaction of one library. Each function may return an awaitable."""

    fence: Callable[[Any], Any]
    execute: Callable[[str], Any]
    commit: Callable[[], Any]


async def settled(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def with_dbapi(driver: Any) -> AsyncIterator[Transaction]:
    with contextlib.closing(driver.connect(DATABASE)) as connection:
        cursor = connection.cursor()
        yield Transaction(partial(fence, cursor), cursor.execute, connection.commit)


async def with_django() -> AsyncIterator[Transaction]:
    if not django.conf.settings.configured:
        django.conf.settings.configure()
    address = {"NAME": URL.database, "USER": URL.username, "PASSWORD": URL.password, "HOST": URL.host, "PORT": URL.port}
    databases = django.db.ConnectionHandler({"default": {"ENGINE": "django.db.backends.postgresql", **address}})
    with mock.patch.dict(os.environ, DJANGO_ALLOW_ASYNC_UNSAFE="1"), contextlib.closing(databases["default"]) as db:
        db.set_autocommit(False)
        yield Transaction(partial(fence, db.cursor()), db.cursor().execute, db.commit)


async def with_async_psycopg() -> AsyncIterator[Transaction]:
    async with contextlib.AsyncExitStack() as stack:
        connection = await psycopg.AsyncConnection.connect(DATABASE)
        stack.push_async_callback(connection.close)
        yield Transaction(partial(fence_async, connection), connection.execute, connection.commit)


async def with_asyncpg() -> AsyncIterator[Transaction]:
    connection = await asyncpg.connect(DATABASE)
    try:
        await (transaction := connection.transaction()).start()
        yield Transaction(partial(fence_async, connection), connection.execute, transaction.commit)
    finally:
        connection.terminate()


async def with_sqlalchemy(open_with: Callable[[Any], Any], call: Callable[..., Any]) -> AsyncIterator[Transaction]:
    engine = sqlalchemy.create_engine(URL.set(drivername="postgresql+psycopg2"), poolclass=NullPool)
    with open_with(engine) as target:
        commit = target.begin().commit
        yield Transaction(partial(call, target), lambda text: target.execute(sqlalchemy.text(text)), commit)


async def with_async_sqlalchemy(
    open_with: Callable[[Any], Any], call: Callable[..., Any]
) -> AsyncIterator[Transaction]:
    engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"), poolclass=NullPool)
    async with open_with(engine) as target:
        await target.begin()
        yield Transaction(partial(call, target), lambda text: target.execute(sqlalchemy.text(text)), target.commit)


def connect(engine: Any) -> Any:
    return engine.connect()


LIBRARIES = {
    "psycopg": partial(with_dbapi, psycopg),
    "psycopg2": partial(with_dbapi, psycopg2),
    "Django": with_django,
    "Connection": partial(with_sqlalchemy, connect, fence),
    "Session": partial(with_sqlalchemy, Session, fence),
    "Session in fenced": partial(with_sqlalchemy, Session, lambda *given: fenced(*given).__enter__()),
    "async psycopg": with_async_psycopg,
    "asyncpg": with_asyncpg,
    "AsyncConnection": partial(with_async_sqlalchemy, connect, fence_async),
    "AsyncSession": partial(with_async_sqlalchemy, AsyncSession, fence_async),
    "AsyncSession in fenced": partial(
        with_async_sqlalchemy, AsyncSession, lambda *given: fenced_async(*given).__aenter__()
    ),
}


class Refusals(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(holdfast.Client(SERVER))
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; create table if not exists refused (id int)")
        with self.client.lock("refused") as self.lease:
            pass

    async def check_each(self, steps: Callable[[Transaction], Any], *, rows: int = 0, only: str = "") -> None:
        """Runs the steps and a commit in each library, and counts the rows that remain."""
        for name in (name for name in LIBRARIES if only in name.lower()):
            with self.subTest(name):
                self.database.execute("delete from refused")
                async with contextlib.asynccontextmanager(LIBRARIES[name])() as transaction:
                    await steps(transaction)
                    with contextlib.suppress(Exception):
                        await settled(transaction.commit())
                self.assertEqual(self.database.execute("select from refused").rowcount, rows)

    async def refuse(self, transaction: Transaction) -> None:
        with self.assertRaises(holdfast.LeaseLostError) as raised:
            await settled(transaction.fence(self.lease))
        self.assertEqual(raised.exception.how, "released")

    async def test_a_valid_lease_commits(self) -> None:
        async def steps(transaction: Transaction) -> None:
            await settled(transaction.execute(WRITE))
            await settled(transaction.fence(lease))

        with self.client.lock("refused") as lease:
            await self.check_each(steps, rows=1)

    async def test_an_earlier_write_does_not_commit_and_the_successor_is_not_awaited(self) -> None:
        async def steps(transaction: Transaction) -> None:
            await settled(transaction.execute(WRITE))
            await self.refuse(transaction)

        with self.client.lock("refused") as successor, psycopg.connect(DATABASE) as blocker:
            fence(blocker, successor, within=10 * PATIENCE)
            await self.check_each(steps)

    async def test_a_later_write_fails_on_a_connection_that_stays_open(self) -> None:
        async def steps(transaction: Transaction) -> None:
            await self.refuse(transaction)
            with self.assertRaisesRegex(Exception, "current transaction is aborted"):
                await settled(transaction.execute(WRITE))

        await self.check_each(steps)

    async def test_a_cancellation_does_not_spare_the_transaction(self) -> None:
        async def steps(transaction: Transaction) -> None:
            def cancel() -> None:
                # anyio cancels in this way.
                if task.cancel():
                    asyncio.get_running_loop().call_soon(cancel)

            task = asyncio.ensure_future(transaction.fence(self.lease))
            asyncio.get_running_loop().call_soon(cancel)
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())
            with self.assertRaisesRegex(Exception, "current transaction is aborted"):
                await transaction.execute(WRITE)

        await self.check_each(steps, only="async")

    async def test_a_database_that_does_not_answer_ends_the_wait_and_the_transaction(self) -> None:
        async def steps(transaction: Transaction) -> None:
            await settled(transaction.execute(WRITE))
            query = "select pid from pg_locks where relation = 'refused'::regclass and mode = 'RowExclusiveLock'"
            query += " and database = (select oid from pg_database where datname = current_database())"
            (backend,) = {pid for (pid,) in self.database.execute(query)} - seen
            seen.add(backend)
            os.kill(backend, signal.SIGSTOP)
            try:
                await self.refuse(transaction)
            finally:
                os.kill(backend, signal.SIGCONT)

        seen: set[int] = set()
        self.database.execute("alter table refused set (autovacuum_enabled = false)")
        with mock.patch("holdfast._refusal.ANSWER_WAIT", 0.1):
            await self.check_each(steps)

    async def test_a_statement_that_the_driver_does_not_send_ends_the_connection(self) -> None:
        async def steps(transaction: Transaction) -> None:
            await transaction.execute(WRITE)
            busy = asyncio.ensure_future(transaction.execute("select pg_sleep(1)"))
            await self.refuse(transaction)
            await asyncio.gather(busy, return_exceptions=True)

        await self.check_each(steps, only="asyncpg")

    async def test_a_library_with_a_connection_for_each_task_gets_the_statement_in_the_calling_task(self) -> None:
        class Database:
            """Chooses its connection as the package `databases` does."""

            async def execute(self, statement: str) -> None:
                await connections[asyncio.current_task()].execute(statement)

        self.database.execute("delete from refused")
        async with await psycopg.AsyncConnection.connect(DATABASE) as connection:
            connections = {asyncio.current_task(): connection}
            await connection.execute(WRITE)
            await self.refuse(Transaction(partial(fence_async, Database()), connection.execute, connection.commit))
        self.assertEqual(self.database.execute("select from refused").rowcount, 0)

    def test_invalid_arguments_and_a_savepoint_leave_the_transaction_alone(self) -> None:
        with psycopg.connect(DATABASE) as connection:
            connection.execute("select 1")
            self.assertRaises(ValueError, fence, connection, {"a": 1})
            with self.assertRaises(holdfast.LeaseLostError), connection.transaction():
                fence(connection, self.lease)
            self.assertEqual(connection.execute("select 1").fetchone(), (1,))
