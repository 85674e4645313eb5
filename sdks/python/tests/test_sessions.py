import os
import unittest

import holdfast
import psycopg
import sqlalchemy as sa
from holdfast.postgres import GUARD_SCHEMA, fence, fence_async, fenced, fenced_async
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import PATIENCE

DATABASE = os.environ["TEST_DATABASE"]
URL = sa.engine.make_url(DATABASE)
Base = orm.declarative_base()


class Order(Base):
    __tablename__ = "orders"
    id = sa.Column(sa.Integer, primary_key=True)
    count = sa.Column(sa.Integer)
    note = orm.deferred(sa.Column(sa.Text))
    items = orm.relationship("Item", lazy="raise")


class Item(Base):
    __tablename__ = "items"
    order_id = sa.Column(sa.ForeignKey("orders.id"), primary_key=True)
    line = sa.Column(sa.Integer, primary_key=True)
    amount = sa.Column(sa.Integer)
    version = sa.Column(sa.Integer, nullable=False)
    __mapper_args__ = {"version_id_col": version}  # noqa: RUF012


EVERYTHING = sa.select(Order).options(orm.selectinload(Order.items), orm.undefer(Order.note)).order_by(Order.id)


class Shop(unittest.TestCase):
    def setUp(self):
        self.engine = sa.create_engine(URL.set(drivername="postgresql+psycopg2"))
        self.addCleanup(self.engine.dispose)
        Base.metadata.create_all(self.engine)
        self.database = self.enterContext(psycopg.connect(DATABASE, autocommit=True))
        self.database.execute(f"{GUARD_SCHEMA}; truncate holdfast_guard.tokens, orders, items")
        self.database.execute("insert into orders values (1, 0, 'a'), (2, 0, 'a'), (3, 0, 'a')")
        self.database.execute("insert into items values (1, 1, 0, 1)")

    def overtake(self):
        self.database.execute("set lock_timeout = '10s'; update holdfast_guard.tokens set token = token + 1")

    def counts(self):
        return [count for (count,) in self.database.execute("select count from orders order by id")]

    def change_everything(self):
        self.database.execute("update orders set count = 5, note = 'b'; delete from orders where id = 3")
        self.database.execute("update items set amount = 5; insert into items values (1, 2, 6, 1)")

    def assert_reloaded(self, first, pending, deleted):
        self.assertEqual((first.count, first.note, sorted(item.amount for item in first.items)), (5, "b", [5, 6]))
        self.assertEqual((pending.count, pending.note), (9, "b"))
        self.assertEqual(deleted.count, 0)


class Sessions(Shop):
    def setUp(self):
        super().setUp()
        self.session = self.enterContext(orm.Session(self.engine, expire_on_commit=False))

    def test_the_guard_reloads_objects_and_keeps_pending_changes(self):
        orders = self.session.scalars(EVERYTHING).all()
        orders[1].count = 9
        self.session.add(Order(id=4, count=4))
        self.change_everything()
        fence(self.session, {"a": 1}, within=PATIENCE)
        self.assertIsNone(self.session.get(Order, 3))
        self.session.commit()
        self.session.close()
        self.assert_reloaded(*orders)
        self.assertEqual(self.counts(), [5, 9, 4])

    def test_many_objects_take_few_queries(self):
        self.database.execute("insert into orders select generate_series(4, 1200), 0")
        orders, statements = self.session.scalars(sa.select(Order)).all(), []
        self.database.execute("update orders set count = 1")
        sa.event.listen(self.engine, "before_cursor_execute", lambda *call: statements.append(call[2]))
        fence(self.session, {"a": 1}, within=PATIENCE)
        self.assertEqual((sum(order.count for order in orders), len(statements)), (1200, 10))

    def test_a_write_to_a_newer_version_or_a_deleted_row_still_fails(self):
        item, order = self.session.get(Item, (1, 1)), self.session.get(Order, 3)
        item.amount = 1
        self.database.execute("update items set version = 2; delete from orders where id = 3")
        fence(self.session, {"a": 1}, within=PATIENCE)
        self.assertRaises(orm.exc.StaleDataError, self.session.commit)
        self.session.rollback()
        self.session.expunge(order)
        order = self.session.get(Order, 2)
        self.database.execute("delete from orders where id = 2")
        fence(self.session, {"a": 1}, within=PATIENCE)
        order.count = 1
        self.assertRaises((orm.exc.StaleDataError, orm.exc.ObjectDeletedError), self.session.commit)

    def test_every_transaction_of_a_block_is_guarded(self):
        scoped = orm.scoped_session(orm.sessionmaker(self.engine))
        self.addCleanup(scoped.remove)
        for token, (session, end) in enumerate([(self.session, "commit"), (scoped, "rollback")]):
            with fenced(session, {"a": 10 * token}, within=PATIENCE):
                with session.begin():
                    session.get(Order, 1).count += 1
                session.get(Order, 2)
                getattr(session, end)()
                self.overtake()
                for _ in range(2):
                    self.assertRaises(holdfast.LeaseLostError, session.execute, sa.update(Order).values(count=-1))
                    self.assertRaises(sa.exc.DBAPIError, session.execute, sa.update(Order).values(count=-1))
                    session.rollback()
            session.get(Order, 3).count += 1
            session.commit()
        self.assertEqual(self.counts(), [2, 0, 2])

    def test_a_change_that_is_pending_at_the_end_of_the_block_is_guarded(self):
        with self.assertRaises(holdfast.LeaseLostError), fenced(self.session, {"a": 1}, within=PATIENCE):
            self.overtake()
            self.session.add(Order(id=4))

    def test_a_savepoint_does_not_end_the_guard(self):
        with self.session.begin_nested(), self.assertRaisesRegex(RuntimeError, "savepoint open"):
            self.enterContext(fenced(self.session, {"a": 1}, within=PATIENCE))
        self.session.commit()
        with fenced(self.session, {"a": 1}, within=PATIENCE):
            savepoint = self.session.begin_nested()
            self.session.get(Order, 1)
            savepoint.rollback()
            with self.assertRaises(psycopg.errors.LockNotAvailable):
                self.database.execute("select from holdfast_guard.tokens for update nowait")

    def test_a_block_needs_a_session(self):
        with self.engine.connect() as connection:
            for other in (connection, self.database, orm.sessionmaker(self.engine)):
                self.assertRaisesRegex(
                    TypeError, "invalid session", self.enterContext, fenced(other, {"a": 1}, within=PATIENCE)
                )


class AsyncSessions(Shop, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        engine = create_async_engine(URL.set(drivername="postgresql+asyncpg"))
        self.addAsyncCleanup(engine.dispose)
        self.session = await self.enterAsyncContext(AsyncSession(engine, expire_on_commit=False))

    async def test_reloaded_objects_stay_readable(self):
        orders = (await self.session.scalars(EVERYTHING)).all()
        orders[1].count = 9
        self.change_everything()
        await fence_async(self.session, {"a": 1}, within=PATIENCE)
        self.assert_reloaded(*orders)

    async def test_every_transaction_of_a_block_is_guarded(self):
        self.assertRaisesRegex(
            TypeError, "fenced_async", self.enterContext, fenced(self.session, {"a": 1}, within=PATIENCE)
        )
        order = await self.session.get(Order, 1)
        await self.session.commit()
        self.change_everything()
        with self.assertRaises(holdfast.LeaseLostError):
            async with fenced_async(self.session, {"a": 1}, within=PATIENCE):
                order.count += 1
                await self.session.commit()
                self.overtake()
                order.count = -1
                await self.session.commit()
        await self.session.rollback()
        async with fenced_async(self.session, {"a": 2}, within=PATIENCE):
            (await self.session.get(Order, 2)).count += 1
        await self.session.commit()
        self.assertEqual(self.counts(), [6, 6])
