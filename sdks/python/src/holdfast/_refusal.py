"""Fails the transaction in which `postgres.fence` has refused a lease that the client knows to be lost.

A stale token fails the transaction in the database. Without this, the same `LeaseLostError` would leave a caller that
catches it free to commit.
"""

import asyncio
import contextlib
import inspect
import socket
import sys
from collections.abc import Iterator
from functools import partial
from typing import Any

from . import _orm
from ._runtime.future import if_late

# Takes no lock, so it never waits for the next holder.
STATEMENT = (
    "do $$ begin raise exception 'holdfast: lease lost, so this transaction cannot commit' "
    "using errcode = 'HF001'; end $$"
)
# The seconds after which the connection is closed instead.
ANSWER_WAIT = 5.0


def fail_transaction(cursor: Any) -> None:
    """Makes the transaction of a cursor, a connection or a `Session` unable to commit, and ignores its errors."""
    with contextlib.suppress(Exception):
        session = _orm.session_of(cursor)
        # A `ShardedSession` has no single writer, and routes this statement as it routes the guard's.
        if session and not hasattr(session, "execute_chooser"):
            bind = _orm.writer_of(session)
            # Taking a connection could wait for the pool, and the transaction has written nothing yet.
            if _orm.needs_connection(session, bind):
                return _orm.on_next_begin(session, bind.engine, fail_transaction)
            cursor = session.connection(bind_arguments={"bind": bind})
        is_sqlalchemy = session or hasattr(type(cursor), "exec_driver_sql")
        with _disconnecting_unless_answered(cursor):
            result = cursor.execute(sys.modules["sqlalchemy"].text(STATEMENT) if is_sqlalchemy else STATEMENT)
            if inspect.iscoroutine(result):
                result.close()


async def fail_transaction_async(cursor: Any) -> None:
    """Like `fail_transaction`. Delays a cancellation, which could otherwise keep the statement from being sent.

    That takes another task, so whatever depends on the current one, such as a scoped session, is resolved first.
    """
    target = _orm.session_of(cursor) or cursor
    is_sqlalchemy = hasattr(target, "run_sync")

    async def send() -> None:
        with contextlib.suppress(Exception):
            if is_sqlalchemy:
                await target.run_sync(fail_transaction)
            else:
                with _disconnecting_unless_answered(target):
                    await target.execute(STATEMENT)

    # Another library may choose its connection by the task, and has no limit that would end the delay.
    if not is_sqlalchemy and _driver_of(target) is None:
        return await send()
    task, cancellation = asyncio.create_task(send()), None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation


def sqlstate(error: BaseException) -> object:
    """Returns the SQLSTATE of psycopg, psycopg2, asyncpg or pg8000, also from within SQLAlchemy's or Django's error."""
    for each in (error, error.__cause__):
        fields = next((argument for argument in getattr(each, "args", ()) if isinstance(argument, dict)), {})
        if code := getattr(each, "sqlstate", None) or getattr(each, "pgcode", None) or fields.get("C"):
            return code
    return None


def _driver_of(cursor: Any) -> Any:
    """Returns the driver's connection behind a cursor or a connection, or `None` if this module cannot close it."""
    with contextlib.suppress(Exception):
        connection = getattr(cursor, "connection", cursor)
        driver = getattr(connection, "driver_connection", connection)
        if hasattr(driver, "is_in_transaction") or hasattr(driver, "fileno"):
            return driver
    return None


@contextlib.contextmanager
def _disconnecting_unless_answered(cursor: Any) -> Iterator[None]:
    """Closes the connection if the block is late, or fails without an answer from the database.

    That ends the wait and the transaction together. A mere timeout could leave the statement unsent.
    """
    driver = _driver_of(cursor)
    with contextlib.ExitStack() as stack:
        disconnect = None
        # Other drivers get no limit, and neither does a process that cannot start a thread.
        with contextlib.suppress(Exception):
            if hasattr(driver, "is_in_transaction"):
                # asyncpg does not show its socket.
                disconnect = driver.terminate
                stack.callback(asyncio.get_running_loop().call_later(ANSWER_WAIT, disconnect).cancel)
            elif driver is not None:
                # The driver may close its own descriptor at any time, so this uses a copy.
                copy = stack.enter_context(socket.fromfd(driver.fileno(), socket.AF_INET, socket.SOCK_STREAM))
                disconnect = partial(_shut_down, copy)
                stack.enter_context(if_late(ANSWER_WAIT, disconnect))
        try:
            yield
        except BaseException as error:
            if disconnect and not sqlstate(error):
                disconnect()
            raise


def _shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
