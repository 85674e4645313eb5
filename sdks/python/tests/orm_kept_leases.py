"""Leases that last until a session's commit. python.test.ts runs this module with each version of SQLAlchemy."""

import asyncio
import contextlib
import contextvars
import gc
import os
import sys
import unittest
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import holdfast
import psycopg
import sqlalchemy as sa
from holdfast import HeldError, LeaseLostError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base
from support import PATIENCE, SERVER, clocks, run, until

DATABASE = os.environ["TEST_DATABASE"]
URL = sa.engine.make_url(DATABASE).set(drivername="postgresql+psycopg2")
SCHEMA = """
create table if not exists tallies (id int primary key, total int);
create or replace function add_one() returns void language sql as 'update tallies set total = total + 1';
delete from tallies; insert into tallies values (1, 0)
"""
ADD_ONE = sa.text("update tallies set total = total + 1")


class Tally(declarative_base()):
    __tablename__ = "tallies"
    id = sa.Column(sa.Integer, primary_key=True)
    total = sa.Column(sa.Integer)


class Fixture(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(SCHEMA)
        self.client, self.name = self.enterContext(holdfast.Client(SERVER)), str(uuid.uuid4())
        self.lock = self.client.lock(self.name)
        self.engine = sa.create_engine(URL)
        self.addCleanup(self.engine.dispose)
        # As an attribute, the session is no variable of a test, so only its events reveal it.
        self.session = self.enterContext(Session(self.engine))

    def is_held(self) -> bool:
        return bool(self.client.holders(self.name))

    def total(self) -> int:
        return self.database.execute("select total from tallies where id = 1").fetchone()[0]

    def add_one(self, lock: Any = None) -> holdfast.Lease:
        with lock or self.lock as lease:
            self.session.get(Tally, 1).total += 1
        return lease


class Writes(Fixture):
    def test_each_kind_of_write_keeps_the_lease_until_the_commit(self):
        changed = sa.update(Tally).values(total=5).returning(Tally.id).cte()
        writes = {
            "attribute": lambda session, tally: setattr(tally, "total", 7),
            "add": lambda session, _: session.add(Tally(id=2)),
            "flush": lambda session, _: (session.add(Tally(id=3)), session.flush()),
            "statement": lambda session, _: session.execute(sa.update(Tally).values(total=1)),
            "text": lambda session, _: session.execute(ADD_ONE),
            "function": lambda session, _: session.execute(sa.select(sa.func.add_one())),
            "cte": lambda session, _: session.execute(sa.select(changed)),
            "bulk": lambda session, _: session.bulk_update_mappings(Tally, [{"id": 1, "total": 9}]),
            "connection": lambda session, _: session.connection().execute(ADD_ONE),
            "delete": lambda session, tally: session.delete(tally),
        }
        for kind, write in writes.items():
            with self.subTest(kind):
                tally = self.session.get(Tally, 1)
                with self.lock:
                    write(self.session, tally)
                self.assertTrue(self.is_held())
                self.session.commit()
                self.assertFalse(self.is_held())

    def test_reads_and_committed_writes_keep_nothing(self):
        with self.lock:
            self.session.get(Tally, 1).total += 1
            self.session.commit()
            self.assertEqual(self.session.get(Tally, 1).total, 1)
            self.session.execute(sa.select(sa.func.count()).where(Tally.id.in_([1, 2])))
            self.session.execute(sa.text("select 1"))
        self.assertFalse(self.is_held())

    def test_a_write_from_before_the_block_keeps_nothing(self):
        self.session.execute(ADD_ONE)
        with self.lock:
            self.session.get(Tally, 1)
        self.assertFalse(self.is_held())

    def test_a_write_in_autocommit_keeps_nothing(self):
        engine = sa.create_engine(URL, isolation_level="AUTOCOMMIT")
        self.addCleanup(engine.dispose)
        with Session(engine) as session:
            with self.lock:
                session.execute(ADD_ONE)
            self.assertFalse(self.is_held())

    def test_a_transaction_that_began_before_the_first_lock_of_the_process_keeps_it(self):
        program = f"""
import holdfast
client = holdfast.Client(server)
import sqlalchemy as sa, sqlalchemy.orm
sessions = [sa.orm.Session(sa.create_engine("sqlite://"))]
sessions[0].execute(sa.text("create table tallies (total int)"))
for statement in sa.select(1), sa.text("insert into tallies values (1)"):
    with client.lock("{self.name}"): sessions[0].execute(statement)
    print(len(client.holders("{self.name}")))
sessions[0].commit()
print(len(client.holders("{self.name}")))
"""
        self.assertEqual(run(program).split(), ["0", "1", "0"])

    def test_no_listener_changes_how_queries_run(self):
        # With any such listener, SQLAlchemy 2.0.44 fails a query that has both `yield_per` and `selectinload`.
        self.assertEqual(list(self.session.dispatch.do_orm_execute), [])

    def test_a_program_without_sqlalchemy_does_not_import_it(self):
        program = f"""
import holdfast
with holdfast.Client(server).lock("{self.name}"): print("sqlalchemy" in sys.modules)
"""
        self.assertEqual(run(program), "False\n")


class Costs(Fixture):
    def count_calls(self, action: Any) -> int:
        """Counts the calls of a second run on this thread, since the first one fills caches."""
        action()
        events = []
        sys.setprofile(lambda *_: events.append(None))
        try:
            action()
        finally:
            sys.setprofile(None)
        return len(events)

    def test_a_block_does_not_list_the_pending_objects(self):
        def fail(_: Session) -> None:
            self.fail("the pending objects were listed")

        listing = type("Listing", (Session,), dict.fromkeys(["new", "dirty", "deleted"], property(fail)))
        with listing(self.engine) as session:
            with self.lock:
                session.add(Tally(id=2))
            self.assertTrue(self.is_held())

    def test_a_statement_costs_no_more_under_many_leases(self):
        def query() -> None:
            self.session.execute(sa.text("select 1"))

        with contextlib.ExitStack() as leases:
            leases.enter_context(self.lock)
            under_one = self.count_calls(query)
            for index in range(200):
                leases.enter_context(self.client.lock(f"{self.name}/{index}"))
            self.assertLess(self.count_calls(query), under_one + 200)
            self.session.execute(ADD_ONE)
        self.assertTrue(self.is_held())

    def test_a_long_query_is_not_remembered(self):
        class Query(str):
            pass

        query = Query("select add_one()" + " " * 100_000)
        remembered = weakref.ref(query)
        with self.lock:
            self.session.connection().exec_driver_sql(query)
        self.assertTrue(self.is_held())
        self.session.commit()
        del query
        gc.collect()
        self.assertIsNone(remembered())


class Kinds(Fixture):
    def test_a_read_lock_and_an_only_permit_are_kept(self):
        for lock in (self.client.lock(self.name, shared=True), self.client.semaphore(self.name, 1)):
            self.assertIs(self.add_one(lock), self.add_one(lock))
            self.assertTrue(self.is_held())
            self.session.commit()
            self.assertFalse(self.is_held())

    def test_a_pool_a_rate_limit_and_inside_atomic_end_with_the_block(self):
        for lock in (
            self.client.semaphore(self.name, 2),
            self.client.semaphore(self.name, 1, inside_atomic=True),
            self.client.lock(self.name, inside_atomic=True),
            self.client.semaphore(self.name, 1, hold_least=0.05),
        ):
            self.assertEqual(self.add_one(lock).remaining, 0)

    def test_a_lock_with_a_minimum_hold_is_kept_until_its_transaction_asks_again(self):
        throttle = self.client.lock(self.name, hold_least=0.05)
        first, second = self.add_one(throttle), self.add_one(throttle)
        self.assertEqual((first.remaining > 0, second.remaining > 0), (False, True))
        self.session.commit()
        self.assertEqual(self.total(), 2)

    def test_a_term_and_a_run_end_with_their_function(self):
        self.client.campaign(self.name, lambda _: self.session.execute(ADD_ONE))
        self.assertFalse(self.is_held())
        for catch_up in (False, holdfast.CatchUp(within=60, since=datetime.now(UTC))):
            job = f"{self.name}/{bool(catch_up)}"
            self.client.run_scheduled(job, lambda *_: self.session.execute(ADD_ONE), every=1, catch_up=catch_up)
            self.assertEqual(self.client.holders(job), [])

    def test_release_leaves_the_lease_to_the_transaction(self):
        for release in (lambda _: self.lock.release(), holdfast.Lease.release):
            lease = self.lock.acquire(wait=0)
            self.session.execute(ADD_ONE)
            release(lease)
            self.assertTrue(self.is_held())
            self.assertRaisesRegex(RuntimeError, "lock not held", self.lock.release)
        self.session.commit()
        self.assertFalse(self.is_held())

    def test_a_block_that_has_released_early_ends_no_block_of_another_thread(self):
        with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as other:
            with contextlib.ExitStack() as stack:
                stack.enter_context(self.lock).release()
                lease = pool.submit(other.enter_context, self.lock).result()
            lease.check()
            self.assertTrue(self.is_held())


class Ends(Fixture):
    def test_a_rollback_and_a_close_release_the_lease(self):
        for end in (self.session.rollback, self.session.close):
            self.add_one()
            end()
            self.assertFalse(self.is_held())

    def test_a_collected_session_releases_the_lease(self):
        self.session = Session(self.engine)
        self.add_one()
        del self.session
        gc.collect()
        until(lambda: not self.is_held())

    def test_the_lease_outlasts_a_savepoint_and_an_error_of_the_block(self):
        with self.session.begin_nested():
            self.add_one()
        self.assertTrue(self.is_held())
        self.session.commit()
        with contextlib.suppress(ZeroDivisionError), self.lock:
            self.session.execute(ADD_ONE)
            raise ZeroDivisionError
        self.assertTrue(self.is_held())

    def test_the_lease_lasts_until_the_last_of_two_sessions_has_committed(self):
        with Session(self.engine) as other:
            with self.lock:
                self.session.execute(ADD_ONE)
                other.add(Tally(id=2))
            self.session.commit()
            self.assertTrue(self.is_held())
        self.assertFalse(self.is_held())

    def test_the_commit_of_a_session_inside_the_transaction_of_a_test_releases_the_lease(self):
        modes = [{}] if sa.__version__ < "2" else [{}, {"join_transaction_mode": "create_savepoint"}]
        for mode in modes:
            with self.engine.connect() as connection, connection.begin() as outer:
                self.session = Session(connection, **mode)
                self.add_one()
                self.assertTrue(self.is_held())
                self.session.commit()
                self.assertFalse(self.is_held())
                outer.rollback()

    def lose(self, lease: holdfast.Lease) -> None:
        with clocks(monotonic=3600, wall=3600):
            self.assertEqual(lease.remaining, 0)

    def test_a_loss_fails_the_commit_and_a_second_block(self):
        with self.lock as lease:
            self.session.execute(ADD_ONE)
        self.lose(lease)
        self.assertRaises(LeaseLostError, self.add_one)
        self.assertRaises(LeaseLostError, self.session.commit)
        self.session.rollback()
        self.assertEqual(self.total(), 0)
        self.add_one()

    def test_a_loss_during_the_flush_of_the_commit_fails_the_commit(self):
        lease = self.add_one()
        sa.event.listen(self.session, "before_flush", lambda *_: self.lose(lease))
        self.assertRaises(LeaseLostError, self.session.commit)
        self.assertEqual(self.total(), 0)


class SecondRequests(Fixture):
    def test_the_transaction_gets_the_same_lease(self):
        lease = self.add_one(self.client.lock([self.name, f"{self.name}/2"]))
        self.assertIs(self.add_one(self.client.lock(self.name, shared=True)), lease)
        with self.lock as again:
            self.assertIs(again, lease)
            self.assertIsNone(self.lock.try_acquire(), "a lock is not reentrant")
            self.session.commit()
            self.assertTrue(self.is_held())
        self.assertFalse(self.is_held())

    def test_a_request_that_would_wait_for_the_transaction_fails_at_once(self):
        self.add_one(self.client.lock(self.name, shared=True))
        self.assertRaisesRegex(RuntimeError, "overlapping locks.*first request", self.add_one)
        self.session.commit()
        self.add_one()
        self.assertRaisesRegex(RuntimeError, "overlapping locks", self.client.lock([self.name, "other"]).acquire)
        self.assertIsNot(self.add_one(self.client.semaphore(self.name, 1)), self.add_one())

    def test_the_next_request_of_a_pooled_thread_does_not_get_the_lease(self):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(contextvars.Context().run, self.add_one).result()
            error = pool.submit(contextvars.Context().run, self.lock.acquire, wait=0).exception()
        self.assertIsInstance(error, HeldError)
        self.assertRegex(error.__notes__[0], "SQLAlchemy session of this process.*inside_atomic")

    def test_a_function_that_is_given_the_session_gets_the_lease_on_any_thread(self):
        def route(session: Session) -> holdfast.Lease:
            with self.client.lock(self.name, wait=0) as lease:
                session.execute(ADD_ONE)
            return lease

        lease, lock = route(self.session), self.client.lock(self.name, wait=0)
        with ThreadPoolExecutor(1) as pool:
            for function in (route, lock(lambda session: lock.lease)):
                self.assertIs(pool.submit(contextvars.Context().run, function, session=self.session).result(), lease)

    def test_no_update_is_lost(self):
        def request(_: int) -> None:
            with Session(self.engine) as session, session.begin():
                with self.client.lock(self.name, wait=PATIENCE):
                    session.get(Tally, 1).total += 1
                self.client.holders(self.name)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(request, range(40)))
        self.assertEqual(self.total(), 40)


class AsyncSessions(Fixture):
    async def asyncSetUp(self) -> None:
        engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"))
        self.addAsyncCleanup(engine.dispose)
        client = await self.enterAsyncContext(holdfast.AsyncClient(SERVER))
        session = await self.enterAsyncContext(AsyncSession(engine))
        self.tasks = SimpleNamespace(lock=client.lock(self.name), session=session)

    async def add_one_async(self) -> holdfast.AsyncLease:
        async with self.tasks.lock as lease:
            (await self.tasks.session.get(Tally, 1)).total += 1
        return lease

    async def test_the_task_keeps_its_lease_until_the_commit(self):
        self.assertIs(await self.add_one_async(), await self.add_one_async())
        self.assertTrue(self.is_held())
        await self.tasks.session.commit()
        self.assertFalse(self.is_held())
        self.assertEqual(self.total(), 2)

    async def test_a_child_task_does_not_get_the_lease(self):
        async def child() -> object:
            return await self.tasks.lock.try_acquire()

        await self.add_one_async()
        self.assertIsNone(await asyncio.create_task(child()))

    async def test_a_write_on_a_thread_of_the_block_keeps_the_lease(self):
        async with self.tasks.lock:
            await asyncio.to_thread(self.session.execute, ADD_ONE)
        self.assertTrue(self.is_held())
        self.session.commit()
        self.assertFalse(self.is_held())
