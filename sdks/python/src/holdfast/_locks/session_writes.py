"""Follows the transactions of SQLAlchemy's sessions through its events. SQLAlchemy is never imported here."""

import contextlib
import functools
import itertools
import re
import sys
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from .._runtime.cancellation import current_task
lazy from .kept import KeptLease

# A statement counts as a write unless it is known to be none. It must begin like "SELECT id FROM orders", …
READ_VERB = re.compile(r"[\s(]*(select|with|show|set|savepoint|release|rollback)\b", re.IGNORECASE)
# … lack words as in "WITH paid AS (UPDATE …" and "… FOR UPDATE", …
WRITE_WORD = re.compile(r"\b(insert|update|delete|merge|into)\b", re.IGNORECASE)
# … and call no function that might write, as "SELECT transfer(7, 9)" does.
UNKNOWN_CALL = re.compile(
    r"\b(?!(?:select|distinct|from|join|lateral|on|using|where|having|by|as|and|or|not|in|like|any|all|exists|union|when"
    r"|then|else|over|filter|values|cast|varchar|numeric|coalesce|count|sum|min|max|avg|lower|upper|now)\b)\w+\"?\s*\(",
    re.IGNORECASE,
)
# A query with a long list after IN has another text for each length of that list.
MAX_CACHED_LENGTH = 10_000

# Orders the writes and the grants of this process.
next_moment = itertools.count(1).__next__


class Transaction:
    """The outermost transaction of a session. It does not keep the session alive."""

    def __init__(self, session: Any) -> None:
        self.session = weakref.ref(session)
        self.last_write = 0
        self.is_committing = False
        self.has_ended = False
        self.kept: dict[KeptLease, None] = {}
        self.kept_by_name: dict[object, KeptLease] = {}
        # A session that is collected sends no event.
        self.end = weakref.finalize(session, self._end)
        self.end.atexit = False

    def has_writes_since(self, moment: int) -> bool:
        """Also counts all changes that are not flushed yet, because no event tells when they were made."""
        if self.has_ended or (session := self.session()) is None:
            return False
        # The public `new` and `dirty` copy all pending objects, which would make a loop of locks quadratic.
        return self.last_write > moment or not session._is_clean()

    def _end(self) -> None:
        self.has_ended = True
        for kept in self.kept.copy():
            kept.leave(self)


class Observer:
    """Collects the sessions that code uses until `is_over`, also in the tasks and threads that inherit its context."""

    def __init__(self, frame: FrameType) -> None:
        # SQLAlchemy has no event for changing an object, and FastAPI passes one session to several threads.
        self._given = WeakSet(_sessions_in(frame))
        self.used: WeakSet[Any] = WeakSet()
        self.is_over = False
        _observers.set([each for each in _observers.get(()) if not each.is_over] + [self])

    def transactions(self) -> list[Transaction]:
        sessions = {*self._given, *self.used.copy()}
        return [_transaction_of(session) for session in sessions if session.in_transaction()]


_transactions: WeakKeyDictionary[Any, Transaction] = WeakKeyDictionary()
_by_connection: WeakKeyDictionary[Any, Transaction] = WeakKeyDictionary()
_observers: ContextVar[list[Observer]] = ContextVar("holdfast_observers")
_used: ContextVar[tuple[Callable[[], object], WeakSet[Transaction]]] = ContextVar("holdfast_transactions")


def follow_sessions() -> bool:
    """Adds the listeners once the application has imported SQLAlchemy's ORM, 1.4 or later. Returns whether it has."""
    if is_imported := hasattr(getattr(sys.modules.get("sqlalchemy.orm"), "Session", None), "in_transaction"):
        _listen()
    return is_imported


def all_transactions() -> list[Transaction]:
    return list(_transactions.copy().values())


def own_transactions() -> WeakSet[Transaction]:
    """Returns the transactions that this thread or task has used.

    The context alone would include those of a parent task, and the thread alone those of a pool's earlier request.
    """
    runner, used = current_task() or threading.current_thread(), _used.get(None)
    if used is None or used[0]() is not runner:
        _used.set(used := (weakref.ref(runner), WeakSet()))
    return used[1]


def _sessions_in(frame: FrameType) -> list[Any]:
    """Lists the sessions among a function's variables. `isinstance` would evaluate lazy proxies."""
    variables, asyncio = frame.f_locals.copy(), sys.modules.get("sqlalchemy.ext.asyncio")
    values = list(variables.values())
    # A decorator, such as a lock, has the arguments of the function that it wraps in this form.
    if type(args := variables.get("args")) is tuple and type(kwargs := variables.get("kwargs")) is dict:
        values += [*args, *kwargs.values()]
    values += [each.sync_session for each in values if issubclass(type(each), getattr(asyncio, "AsyncSession", ()))]
    return [each for each in values if issubclass(type(each), sys.modules["sqlalchemy.orm"].Session)]


@functools.cache
def _listen() -> None:
    """Avoids `do_orm_execute`: in some releases, any listener for it fails `yield_per` together with `selectinload`."""
    listen, session = sys.modules["sqlalchemy.event"].listen, sys.modules["sqlalchemy.orm"].Session
    listen(session, "after_transaction_end", _on_end)
    listen(session, "before_commit", _on_commit)
    listen(session, "after_flush", _on_flush)
    listen(session, "after_attach", lambda session, _object: _note_use(session))
    listen(sys.modules["sqlalchemy.engine"].Engine, "before_cursor_execute", _on_statement)
    listen(session, "after_begin", _on_connection)
    listen(session, "after_transaction_create", _on_create)
    _follow_open_transactions()


def _follow_open_transactions() -> None:
    """Finds the connections that sessions took before the listeners existed. No public interface lists them."""
    sessions = getattr(sys.modules["sqlalchemy.orm.session"], "_sessions", {})
    for session in sessions.copy().values():
        # Another thread may still be initializing the session.
        with contextlib.suppress(AttributeError):
            transaction = session.get_transaction()
            for connection, *_ in transaction._connections.copy().values() if transaction else ():
                _on_connection(session, transaction, connection)


def _transaction_of(session: Any) -> Transaction:
    return _transactions.get(session) or _transactions.setdefault(session, Transaction(session))


def _note_use(session: Any, *, writes: bool = False) -> None:
    for observer in reversed(_observers.get([])):
        # The older observers have then seen it too, so a statement costs the same under any number of leases.
        if session in observer.used:
            break
        observer.used.add(session)
    if session.in_transaction():
        own_transactions().add(transaction := _transaction_of(session))
        if writes:
            transaction.last_write = next_moment()


def _on_create(session: Any, transaction: Any) -> None:
    if transaction.parent is None:
        _transactions[session] = Transaction(session)
        _note_use(session)


def _on_connection(session: Any, _transaction: Any, connection: Any) -> None:
    _by_connection[connection] = _transaction_of(session)


def _on_statement(connection: Any, _cursor: Any, statement: str, *_: object) -> None:
    transaction = _by_connection.get(connection)
    if transaction and not transaction.has_ended and (session := transaction.session()) is not None:
        _note_use(session, writes=_may_write(statement) and not _autocommits(connection))


def _may_write(statement: str) -> bool:
    search = _has_write_clause if len(statement) <= MAX_CACHED_LENGTH else _has_write_clause.__wrapped__
    return not READ_VERB.match(statement) or search(statement)


@functools.lru_cache(500)
def _has_write_clause(query: str) -> bool:
    return bool(WRITE_WORD.search(query) or UNKNOWN_CALL.search(query))


def _autocommits(connection: Any) -> bool:
    """Such a session may never commit. The driver's flag also shows an isolation level that `create_engine` has set."""
    is_asked_for = connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT"
    return is_asked_for or getattr(connection.connection, "autocommit", False) is True


def _on_flush(session: Any, _flush: Any) -> None:
    _note_use(session)
    # The commit's own flush follows `before_commit`, and can wait for a row until a lease has ended.
    if _transaction_of(session).is_committing:
        _on_commit(session)


def _on_commit(session: Any) -> None:
    transaction = _transaction_of(session)
    transaction.is_committing = True
    for kept in transaction.kept.copy():
        kept.lease.check()


def _on_end(session: Any, ended: Any) -> None:
    if ended.parent is None and (transaction := _transactions.pop(session, None)):
        transaction.end()
        for kept in transaction.kept.copy():
            kept.await_release(session)
    elif ended.nested:
        _transaction_of(session).is_committing = False
