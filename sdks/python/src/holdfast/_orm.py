"""SQLAlchemy support for `postgres.fence` and `postgres.once`, which run inside the application's transaction.

Objects that a session loaded before the guard may be stale, so they are reloaded. SQLAlchemy is never imported here.
"""

import contextlib
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

# Keeps a query within PostgreSQL's limit on parameters.
BATCH_SIZE = 500
# Such relationships never load their rows into the attribute.
NOT_LOADED = ("noload", None, "dynamic", "write_only")

# The hooks of `on_next_begin`, each with its engine, by the session's transaction.
_hooks: WeakKeyDictionary[Any, list[tuple[Any, Callable[[Any], None]]]] = WeakKeyDictionary()
# The transactions of `check_commit`.
_checked: WeakSet[Any] = WeakSet()


def session_of(value: Any) -> Any:
    """Returns the `Session` or `AsyncSession` that a value is or that a scoped session stands for, or else `None`."""
    if (orm := sys.modules.get("sqlalchemy.orm")) is None:
        return None
    # Calling a scoped session returns its current session.
    if hasattr(type(value), "get_bind") and hasattr(value, "session_factory"):
        value = value()
    return value if isinstance(getattr(value, "sync_session", value), orm.Session) else None


def is_async(session: Any) -> bool:
    return hasattr(session, "sync_session")


@contextlib.contextmanager
def listening(session: Any, name: str, listener: Callable[..., None]) -> Iterator[None]:
    event = sys.modules["sqlalchemy.event"]
    event.listen(session, name, listener)
    try:
        yield
    finally:
        event.remove(session, name, listener)


def has_transaction(value: Any) -> bool:
    return bool((session := session_of(value)) and session.in_transaction())


@contextlib.contextmanager
def routing_to_writer(session: Any) -> Iterator[None]:
    """Makes a custom `get_bind` choose as it does for a flush. SQLAlchemy's recipe for replicas reads this flag."""
    # A mock of a session lacks the flag.
    was_flushing, session._flushing = getattr(session, "_flushing", False), True
    try:
        yield
    finally:
        session._flushing = was_flushing


def writer_of(session: Any) -> Any:
    """Returns the engine or the connection that gets the guard's statements."""
    with routing_to_writer(session):
        return session.get_bind(clause=sys.modules["sqlalchemy"].text(""))


def needs_connection(session: Any, bind: Any) -> bool:
    """Returns whether the session has yet to take a connection from `bind`, and is outside any savepoint."""
    connections = getattr(session.get_transaction(), "_connections", ())
    return bind is bind.engine and bind not in connections and not session.in_nested_transaction()


def on_next_begin(session: Any, engine: Any, hook: Callable[[Any], None]) -> None:
    """Passes `hook` the connection that the session's current transaction takes from `engine`, if it takes one."""
    _hooks.setdefault(session.get_transaction() or session.begin(), []).append((engine, hook))
    # SQLAlchemy cannot remove a listener during its event, and adds this one only once to a session.
    sys.modules["sqlalchemy.event"].listen(session, "after_begin", _run_hooks)


def _run_hooks(_session: Any, transaction: Any, connection: Any) -> None:
    for engine, hook in _hooks.get(transaction, ()):
        if connection.engine is engine:
            hook(connection)


def check_commit(connection: Any) -> None:
    """Makes the commit of a connection's current transaction raise if that transaction has failed."""
    _checked.add(transaction := connection.get_transaction())
    sys.modules["sqlalchemy.event"].listen(transaction.connection, "commit", _before_commit)


def _before_commit(connection: Any) -> None:
    if connection.get_transaction() in _checked:
        try:
            connection.exec_driver_sql("select 1")
        except Exception as error:
            # SQLAlchemy takes a failed commit for the end of the transaction, and would pool the connection as it is.
            if not connection.invalidated:
                connection.connection.rollback()
            error.add_note(
                "transaction not committed: it has failed after once, so the work and its record are rolled back. "
                "Let an SQL error leave the transaction, or put its statement in a savepoint"
            )
            raise


def reload_objects(session: Any) -> None:
    """Reads the loaded attributes of a session's objects again, except those with pending changes.

    Expiring them is not enough: an expired attribute cannot be read under asyncio, or after the session has closed.
    """
    sqlalchemy, orm = sys.modules["sqlalchemy"], sys.modules["sqlalchemy.orm"]
    # This list also keeps the objects alive, to which the session refers only weakly.
    objects, deleted = session.identity_map.values(), session.deleted
    groups: dict[tuple[Any, tuple[str, ...]], list[Any]] = defaultdict(list)
    before: dict[Any, dict[str, Any]] = {}
    for state in (sqlalchemy.inspect(each) for each in objects if each not in deleted):
        if keys := _reloadable_keys(state):
            before[state] = state.dict.copy()
            groups[state.mapper, keys].append(state)
            session.expire(state.object, keys)

    for (mapper, keys), states in groups.items():
        options = [
            (orm.selectinload if key in mapper.relationships else orm.undefer)(mapper.attrs[key].class_attribute)
            for key in keys
        ]
        for start in range(0, len(states), BATCH_SIZE):
            batch = states[start : start + BATCH_SIZE]
            in_batch = sqlalchemy.tuple_(*mapper.primary_key).in_([state.identity for state in batch])
            rows = session.execute(sqlalchemy.select(mapper).where(in_batch).options(*options)).unique().scalars()
            for state in set(batch) - set(map(sqlalchemy.inspect, rows)):
                # The row is gone. The object stays readable, but `get` looks for the row, and a write fails.
                if not state.modified:
                    session.expire(state.object)
                state.dict.update(before[state])


def _reloadable_keys(state: Any) -> tuple[str, ...]:
    mapper, clean = state.mapper, state.unmodified - state.unloaded
    # A pending change must still fail against a newer version of its row.
    version = mapper.version_id_col if state.modified else None
    # The version column is left out for that reason, and so is a `query_expression`, which only its own query fills.
    columns = [
        attribute.key
        for attribute in mapper.column_attrs
        if ("query_expression", True) not in attribute.strategy_key
        and not any(column is version for column in attribute.columns)
    ]
    relationships = [attribute.key for attribute in mapper.relationships if attribute.lazy not in NOT_LOADED]
    return tuple(key for key in columns + relationships if key in clean)
