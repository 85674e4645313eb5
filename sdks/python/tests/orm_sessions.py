"""`fenced` and `once` in sessions. python.test.ts runs this module with each supported version of SQLAlchemy."""

import asyncio
import contextlib
import gc
import os
import unittest
import uuid
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from unittest import mock

import flask
import flask_sqlalchemy
import holdfast
import psycopg
import sqlalchemy as sa
from holdfast import LeaseLostError
from holdfast.postgres import GUARD_SCHEMA, RECORDS_SCHEMA, fence, fence_async, fenced, fenced_async, once
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, create_async_engine
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import Session, declarative_base, sessionmaker
from sqlalchemy.sql.expression import Delete, TextClause, Update
from support import PATIENCE, SERVER

DATABASE = os.environ["TEST_DATABASE"]
URL = sa.engine.make_url(DATABASE).set(drivername="postgresql+psycopg2")


class Note(declarative_base()):
    __tablename__ = "notes"
    id = sa.Column(sa.Integer, primary_key=True)
    text = sa.Column(sa.Text)


CHANGES: dict[str, Callable[[Any, Note], Any]] = {
    "update": lambda _, note: setattr(note, "text", "changed"),
    "insert": lambda session, _: session.add(Note(id=2, text="added")),
    "delete": lambda session, note: session.delete(note),
}


class Fixture(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; create table if not exists notes (id int primary key, text text)")
        self.reset()
        self.statements: list[str] = []

    def reset(self) -> None:
        self.database.execute("delete from holdfast_guard.tokens; delete from notes; insert into notes values (1, 'a')")

    def notes(self) -> list[str]:
        return [text for (text,) in self.database.execute("select text from notes order by id")]

    def take_over(self) -> None:
        with self.database.transaction():
            fence(self.database, {"notes": 2}, within=PATIENCE)

    def recorded(self, engine: Any) -> Any:
        sa.event.listen(engine, "before_cursor_execute", lambda *given: self.statements.append(given[2]))
        return engine


class PlainSession(Fixture):
    def engine(self, **options: Any) -> Any:
        engine = self.recorded(sa.create_engine(URL, **options))
        self.addCleanup(engine.dispose)
        return engine

    def open(self) -> Any:
        return Session(self.engine())

    def setUp(self) -> None:
        super().setUp()
        self.session = self.open()
        self.addCleanup(self.session.close)

    @contextlib.contextmanager
    def second_transaction(self, block: Any = fenced) -> Iterator[Note]:
        with block(self.session, {"notes": 1}, within=PATIENCE):
            note = self.session.get(Note, 1)
            self.session.commit()
            yield note

    def fail_after(self, change: Callable[[Any, Note], Any], block: Any = fenced) -> None:
        with self.assertRaises(KeyboardInterrupt), self.second_transaction(block) as note:
            change(self.session, note)
            self.statements.clear()
            raise KeyboardInterrupt
        self.assertEqual(self.statements, [])

    def test_a_stale_holder_cannot_commit_in_the_block(self) -> None:
        with self.assertRaises(LeaseLostError), self.second_transaction() as note:
            self.take_over()
            note.text = "stale"
            self.session.commit()
        self.assertEqual(self.notes(), ["a"])

    def test_pending_changes_are_guarded_when_the_block_returns(self) -> None:
        with self.assertRaises(LeaseLostError), self.second_transaction() as note:
            self.take_over()
            note.text = "stale"

    def test_pending_changes_are_guarded_after_an_error(self) -> None:
        for name, change in CHANGES.items():
            with self.subTest(name):
                self.reset()
                self.fail_after(change)
                self.take_over()
                self.assertRaises(LeaseLostError, self.session.commit)
                self.session.rollback()
                self.assertEqual(self.notes(), ["a"])

    def test_a_refusal_after_an_error_outlasts_a_savepoint(self) -> None:
        self.fail_after(lambda session, _: session.begin())
        self.take_over()
        with self.assertRaises(LeaseLostError), self.session.begin_nested():
            self.session.add(Note(id=2))
        with contextlib.suppress(sa.exc.SQLAlchemyError):
            self.session.add(Note(id=3))
            self.session.commit()
        self.assertEqual(self.notes(), ["a"])

    def test_an_error_discards_no_change_of_a_valid_holder(self) -> None:
        self.fail_after(CHANGES["update"])
        self.session.commit()
        self.assertEqual(self.notes(), ["changed"])

    def test_the_guard_ends_with_the_transaction(self) -> None:
        for end in (self.session.commit, self.session.rollback, self.session.close):
            with self.subTest(end.__name__):
                self.reset()
                self.fail_after(CHANGES["update"])
                end()
                self.take_over()
                self.session.get(Note, 1).text = "later"
                self.session.commit()
                self.assertEqual(self.notes(), ["later"])
        gc.collect()
        self.assertEqual(len(holdfast._orm._hooks), 0)
        # The guard has added one listener to those that every session has.
        listeners = holdfast._orm.session_of(self.session).dispatch.after_begin
        self.assertEqual(len(listeners), len(Session().dispatch.after_begin) + 1)

    def test_a_lost_lease_fails_only_the_current_transaction(self) -> None:
        with holdfast.Client(SERVER) as client, client.lock("notes") as lease:
            pass
        # Without a transaction, `fenced` has nothing to fail, and a savepoint contains the failure.
        self.assertRaises(LeaseLostError, fenced(self.session, lease).__enter__)
        with self.assertRaises(LeaseLostError), self.session.begin_nested():
            fence(self.session, lease)
        self.session.add(Note(id=2, text="kept"))
        self.session.commit()

        self.statements.clear()
        self.assertRaises(LeaseLostError, fence, self.session, lease)
        self.assertEqual(self.statements, [])
        self.session.add(Note(id=3, text="stale"))
        self.assertRaisesRegex(sa.exc.DBAPIError, "transaction is aborted", self.session.commit)
        self.session.rollback()
        self.session.add(Note(id=4, text="later"))
        self.session.commit()
        self.assertEqual(self.notes(), ["a", "kept", "later"])


class FlaskSession(PlainSession):
    def open(self) -> Any:
        app = flask.Flask(__name__)
        app.config["SQLALCHEMY_DATABASE_URI"] = URL
        extension = flask_sqlalchemy.SQLAlchemy(app)
        self.enterContext(app.app_context())
        self.addCleanup(self.recorded(extension.engine).dispose)
        return extension.session


class SessionWithReplica(PlainSession):
    """Routes as the recipe in SQLAlchemy's manual does."""

    reader_options = "-c default_transaction_read_only=on"

    @staticmethod
    def is_write(session: Any, clause: Any) -> bool:
        return session._flushing or isinstance(clause, Update | Delete)

    def open(self) -> Any:
        writer, reader = self.engine(), self.engine(connect_args={"options": self.reader_options})
        is_write = self.is_write

        class Routing(Session):
            def get_bind(self, mapper: Any = None, clause: Any = None, **_: Any) -> Any:
                return writer if is_write(self, clause) else reader

        return Routing()


class SessionWithReaderOnThePrimary(SessionWithReplica):
    reader_options = ""


class SessionThatRoutesByStatement(SessionWithReplica):
    @staticmethod
    def is_write(session: Any, clause: Any) -> bool:
        return clause is None or isinstance(clause, Update | Delete | TextClause)


class SessionWithShards(Fixture):
    def test_a_lost_lease_fails_the_transaction(self) -> None:
        with holdfast.Client(SERVER) as client, client.lock("notes") as lease:
            pass
        identity_chooser = "id_chooser" if sa.__version__ < "2" else "identity_chooser"
        with ShardedSession(
            shards={"only": sa.create_engine(URL, poolclass=sa.pool.NullPool)},
            shard_chooser=lambda *_, **__: "only",
            **dict.fromkeys(("execute_chooser", identity_chooser), lambda *_, **__: ["only"]),
        ) as session:
            session.add(Note(id=2, text="stale"))
            session.flush()
            self.assertRaises(LeaseLostError, fence, session, lease)
            session.commit()
        self.assertEqual(self.notes(), ["a"])


class CommitAfterOnce(Fixture):
    def setUp(self) -> None:
        super().setUp()
        self.database.execute(RECORDS_SCHEMA)
        self.engine = self.recorded(sa.create_engine(URL, pool_size=1, max_overflow=0))
        self.addCleanup(self.engine.dispose)

    def book(self, target: Any) -> None:
        insert = sa.text("insert into notes values (2, 'booked')")
        once(target, str(uuid.uuid4()), lambda: target.execute(insert).rowcount, fingerprint=None)

    def test_a_failed_transaction_raises_and_leaves_its_connection_usable(self) -> None:
        for begin in (self.engine.begin, sessionmaker(self.engine).begin):
            with self.assertRaisesRegex(sa.exc.DBAPIError, "aborted") as raised, begin() as target:
                self.book(target)
                self.assertRaises(sa.exc.DBAPIError, target.execute, sa.text("select 1 / 0"))
            self.assertRegex(raised.exception.__notes__[0], "^transaction not committed")
            with begin() as target:
                self.assertEqual(target.scalar(sa.text("select count(*) from notes")), 1)

    def test_only_that_transaction_is_checked_and_an_error_in_a_savepoint_does_not_fail_it(self) -> None:
        with self.engine.connect() as connection:
            with connection.begin():
                once(connection, str(uuid.uuid4()), lambda: None, fingerprint=None)
                self.book(connection)
                with self.assertRaises(sa.exc.DBAPIError), connection.begin_nested():
                    connection.execute(sa.text("select 1 / 0"))
            with connection.begin():
                connection.execute(sa.text("select 2"))
        self.assertEqual((self.notes(), self.statements.count("select 1")), (["a", "booked"], 1))


class MockSession(unittest.TestCase):
    def test_fence_accepts_a_mock_with_the_specification_of_a_session(self) -> None:
        session = mock.MagicMock(spec=Session, identity_map={})
        fence(session, {"notes": 1}, within=PATIENCE)
        self.assertIn("holdfast_guard.pass", "".join(str(call.args[0]) for call in session.execute.call_args_list))


class AsynchronousSession(Fixture):
    async def test_a_lost_lease_fails_the_session_that_is_scoped_to_the_calling_task(self) -> None:
        with holdfast.Client(SERVER) as client, client.lock("notes") as lease:
            pass
        engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"), poolclass=sa.pool.NullPool)
        session = async_scoped_session(partial(AsyncSession, engine), scopefunc=asyncio.current_task)
        for refuse in (fence_async, lambda *given: fenced_async(*given).__aenter__()):
            await session.execute(sa.update(Note).values(text="stale"))
            with self.assertRaises(LeaseLostError):
                await refuse(session, lease)
            await session.commit()
            await session.remove()
            self.assertEqual(self.notes(), ["a"])
            self.assertEqual(session.registry.registry, {})

    async def test_pending_changes_are_guarded_after_an_error_or_a_cancellation(self) -> None:
        async def work(session: AsyncSession, error: type[BaseException]) -> None:
            async with fenced_async(session, {"notes": 1}, within=PATIENCE):
                note = await session.get(Note, 1)
                await session.commit()
                note.text = "changed"
                self.statements.clear()
                if error is asyncio.CancelledError:
                    asyncio.current_task().cancel()
                    await asyncio.Event().wait()
                raise error

        engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"), poolclass=sa.pool.NullPool)
        self.recorded(engine.sync_engine)
        for error in (KeyError, asyncio.CancelledError):
            for is_stale in (False, True):
                with self.subTest(error=error, is_stale=is_stale):
                    self.reset()
                    async with AsyncSession(engine) as session:
                        with self.assertRaises(error):
                            await asyncio.create_task(work(session, error))
                        self.assertEqual(self.statements, [])
                        if is_stale:
                            self.take_over()
                        with self.assertRaises(LeaseLostError) if is_stale else contextlib.nullcontext():
                            await session.commit()
                    self.assertEqual(self.notes(), ["a" if is_stale else "changed"])
