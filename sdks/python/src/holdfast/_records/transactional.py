"""Implements `postgres.once`, which writes a key's record in the caller's transaction.

A call looks the key up and claims it, raises a barrier, runs the work, seals the record and removes the barrier. The
claim only avoids wasted work: the seal decides which attempt commits. The barrier keeps work without a seal from
committing, whatever the caller catches. Java's `Once` takes the same steps.
"""

import asyncio
import contextlib
import hashlib
import inspect
import json
import time
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any

from .. import _orm
from .._errors import (
    FinalError,
    HoldfastError,
    InProgressError,
    KeyReusedError,
    NothingDoneError,
    OutcomeUnknownError,
    ResultMissingError,
)
from .._locks.sequencer import is_sequencer
from .._refusal import sqlstate
from .._runtime.clock import Duration, monotonic, seconds, time_limit
from .._sql import literal
from .encoding import fingerprint_of, fingerprints_match, from_json, stored_key, to_json
from .once import Answer

WAIT, FIRST_PAUSE, MAX_PAUSE = 10, 0.005, 0.2
KEEP, MIN_KEEP = 7 * 86_400, 60
MAX_RESULT_BYTES = 65_536
# TypeScript records this failure for work that broke `requireCompletion`.
COMPLETION_MISSING = "outcome unknown: the work returned without a completion, and may have committed"
NO_TRANSACTION = "no transaction: call once inside a transaction, so that its record commits with the work"

# The limits on a pause, during the work and after it. The odd millisecond tells them from those of `fence` or the user.
PAUSE, WORK_PAUSE, COMMIT_PAUSE = "'idle_in_transaction_session_timeout'", "'30001ms'", "'600001ms'"

# Claims a key that has no record, or that of an unfinished transactional attempt. A claim also sets the limits that end
# a frozen caller, unless the transaction has its own. `claim` sets the one on pauses too, so that is read before it.
# The seal checks the mark, which ends with the transaction. One column of text suits every driver and row factory.
LOOK_UP = f"""select json_build_object(
  'record', record,
  'mark', set_config('holdfast.guard', 'on', true),
  'can_wait', current_setting('transaction_isolation') in ('read committed', 'read uncommitted'),
  'barriers', (select count(*) from pg_cursors where starts_with(name, 'holdfast ')),
  'is_abandoned', (record ->> 'begun_at')::timestamptz < clock_timestamp() - interval '10 minutes',
  'is_claimed', case when record ->> 'state' <> 'begun' or (record is not null and record ->> 'expires_at' is null)
    then false when holdfast_once.claim({{namespace}}, {{key}}) then (
      select count(set_config(name, case name when {PAUSE} then {WORK_PAUSE} else '30s' end, true)) >= 0
      from unnest(array['statement_timeout', {PAUSE}, 'tcp_user_timeout']) name
      where case name when {PAUSE} then pause in ('0', {COMMIT_PAUSE}) else current_setting(name) = '0' end
    ) end
)::text as answer from (
  select current_setting({PAUSE}) as pause,
    holdfast_once.find(json_build_array(json_build_object('namespace', {{namespace}}, 'key', {{key}}))) -> 0 as record
  offset 0
) found"""
# A framework may report the answer before it commits, so a pause must not undo finished work so soon.
ALLOW_PAUSE = f"case current_setting({PAUSE}) when {WORK_PAUSE} then set_config({PAUSE}, {COMMIT_PAUSE}, true) end"
# A commit runs the query of each open cursor WITH HOLD, and this query fails. A rollback removes the cursor.
# Names are numbered, because each random one would take an entry in pg_stat_statements.
BARRIER = (
    'declare "holdfast {}" no scroll cursor with hold for '
    "select current_setting('holdfast - the work of once has not finished, so this transaction cannot commit')"
)


def once(
    cursor: Any,
    key: str,
    work: Callable[[], object],
    *,
    fingerprint: object,
    namespace: str = "default",
    wait: Duration = WAIT,
    keep: Duration = KEEP,
) -> Answer:
    """Calls `work` and records its result in the transaction that `cursor` is in, or replays the key's result.

    `cursor` may also be a connection or a session of SQLAlchemy. The work must write only in that transaction, must not
    end it, and must return JSON. The answer holds only once you have committed. If the work raises, the transaction
    cannot commit until you roll back, at least to a savepoint from before the call.

    `fingerprint` describes the request, and another one for the same key raises `KeyReusedError`. While another
    transaction has the key, this waits for up to `wait` seconds and then raises `InProgressError`. Above read committed
    it does not wait. The record expires after `keep` seconds. The database needs `RECORDS_SCHEMA`.
    """
    call = _Call(_Transaction(cursor), key, work, fingerprint, namespace, wait, keep)
    try:
        call.run().send(None)
    except StopIteration as end:
        answer: Answer = end.value
        return answer
    raise AssertionError("a blocking call was suspended")


async def once_async(
    cursor: Any,
    key: str,
    work: Callable[[], Awaitable[object]],
    *,
    fingerprint: object,
    namespace: str = "default",
    wait: Duration = WAIT,
    keep: Duration = KEEP,
) -> Answer:
    """Like `once`, for a cursor, connection or session whose `execute` is awaited."""
    return await _Call(_AsyncTransaction(cursor), key, work, fingerprint, namespace, wait, keep).run()


class _Transaction:
    """The caller's transaction on a blocking driver. Its coroutines never suspend."""

    def __init__(self, cursor: Any) -> None:
        self.session = _orm.session_of(cursor)
        self._cursor = self.session or cursor
        if not hasattr(self._cursor, "execute"):
            raise TypeError("invalid cursor: give a cursor, or a connection or a session of SQLAlchemy")
        if hasattr(getattr(self.session, "sync_session", self.session), "execute_chooser"):
            raise TypeError("invalid session: it is sharded; give the connection of the shard that the work writes to")

    async def execute(self, statement: str) -> Any:
        if hasattr(self._cursor, "run_sync"):
            return await self.resolve(self._cursor.run_sync(_execute_in_sqlalchemy, statement))
        if self.session or hasattr(self._cursor, "exec_driver_sql"):
            return _execute_in_sqlalchemy(self._cursor, statement)
        result = await self.resolve(self._cursor.execute(statement))
        if not statement.startswith("select"):
            return None
        row = await self.resolve((result if hasattr(result, "fetchone") else self._cursor).fetchone())
        return next(iter(row.values())) if isinstance(row, Mapping) else row if isinstance(row, str) else row[0]

    def check_commit(self) -> None:
        """Makes SQLAlchemy's commit of this transaction raise where PostgreSQL would silently roll back."""
        if self.session:
            _orm.check_commit(_connection_of(getattr(self.session, "sync_session", self.session)))
        elif hasattr(self._cursor, "exec_driver_sql"):
            _orm.check_commit(getattr(self._cursor, "sync_connection", self._cursor))

    async def resolve(self, value: Any) -> Any:
        if inspect.isawaitable(value):
            if inspect.iscoroutine(value):
                value.close()
            raise TypeError("invalid cursor or work: it is asynchronous; await once_async instead")
        return value

    async def sleep(self, pause: float) -> None:
        time.sleep(pause)


class _AsyncTransaction(_Transaction):
    async def execute(self, statement: str) -> Any:
        # asyncpg and the library `databases` have no `fetchone`.
        if fetch := getattr(self._cursor, "fetchval", None) or getattr(self._cursor, "fetch_val", None):
            return await fetch(statement)
        return await super().execute(statement)

    async def resolve(self, value: Any) -> Any:
        return await value if inspect.isawaitable(value) else value

    async def sleep(self, pause: float) -> None:
        await asyncio.sleep(pause)


def _connection_of(session: Any) -> Any:
    return session.connection(bind_arguments={"bind": _orm.writer_of(session)})


def _execute_in_sqlalchemy(target: Any, statement: str) -> Any:
    if _orm.session_of(target):
        target = _connection_of(target)
    result = target.exec_driver_sql(statement)
    # SQLAlchemy 1.4 would commit after each write.
    if not target.in_transaction():
        raise ValueError(NO_TRANSACTION)
    return result.scalar() if result.returns_rows else None


class _Call:
    """One call of `once`, from the first lookup to the answer."""

    def __init__(
        self,
        transaction: _Transaction,
        key: str,
        work: Callable[[], object],
        fingerprint: object,
        namespace: str,
        wait: Duration,
        keep: Duration,
    ) -> None:
        if not callable(work):
            raise TypeError("invalid work: give a function without arguments, not its result")
        if not (isinstance(namespace, str) and namespace and stored_key(namespace) == namespace):
            raise ValueError("invalid namespace: give 1 to 256 bytes of text without control characters")
        if not MIN_KEEP <= seconds(keep) < 2**31:
            raise ValueError(f"invalid keep: give from {MIN_KEEP} seconds to 68 years")
        self._transaction, self._work = transaction, work
        self._namespace, self._key = namespace, stored_key(key)
        self._wait, self._keep = time_limit("wait", wait), float(seconds(keep))
        self._fingerprint = fingerprint_of(fingerprint)
        # Sequencers are not compared, because a retry may come under a new lease.
        members = fingerprint if isinstance(fingerprint, dict) else {}
        self._sequencers = [name for name, member in members.items() if is_sequencer(member)]

    async def run(self) -> Answer:
        deadline, pause = monotonic() + self._wait, FIRST_PAUSE
        while True:
            found = await self._look_up()
            if (record := found["record"]) and (answer := self._replay(record, found["is_abandoned"])):
                return answer
            if found["is_claimed"]:
                # The seal replaces an unfinished record only with the same fingerprint.
                return await self._attempt(record["fingerprint"] if record else self._fingerprint, found["barriers"])
            # Above read committed, this transaction would never see the other one's record.
            if not found["can_wait"] or monotonic() >= deadline:
                raise self._in_progress()
            await self._transaction.sleep(pause)
            pause = min(2 * pause, MAX_PAUSE)

    async def _look_up(self) -> Any:
        statement = LOOK_UP.format(namespace=literal(self._namespace), key=literal(self._key))
        try:
            found = json.loads(await self._transaction.execute(statement))
        except Exception as error:
            # A schema, a function or a table does not exist.
            if sqlstate(error) in ("3F000", "42883", "42P01"):
                remedy = "apply holdfast.postgres.RECORDS_SCHEMA or records-schema.sql in a migration"
                raise HoldfastError(f"records schema missing or outdated: {remedy}") from error
            raise
        return found

    def _replay(self, record: dict[str, Any], is_abandoned: bool) -> Answer | None:
        """Returns `None` while the record's attempt may still finish, or may be replaced."""
        key, state, message = self._key, record["state"], record["message"]
        if not fingerprints_match(record["fingerprint"], self._fingerprint, self._sequencers):
            raise KeyReusedError(f"key reused: {key} was first used with another fingerprint")
        if state == "done" and message is None:
            return Answer(from_json(record["result"]), replayed=True)
        if state == "done":
            raise ResultMissingError(f"result missing: {key} is done, but its result was not kept: {message}")
        if state == "failed" and message != COMPLETION_MISSING:
            raise FinalError(message, from_json(record["result"]), replayed=True)
        # Only an attempt that may have external effects has no expiry.
        if state == "failed" or (is_abandoned and record["expires_at"] is None):
            raise OutcomeUnknownError(f"outcome unknown: TypeScript's client.once began {key} and recorded no outcome")
        return None

    async def _attempt(self, fingerprint: str, number: int) -> Answer:
        transaction = self._transaction
        try:
            await self._raise_barrier(number)
            result = await self._invoke(number)
            await self._seal({"fingerprint": fingerprint, "state": "done", "result": result}, number)
        except GeneratorExit:
            # A discarded coroutine must not await anything.
            raise
        except BaseException:
            # The work may have rolled the barrier back, and written again. If this fails, so has the transaction.
            with contextlib.suppress(Exception):
                if not transaction.session or transaction.session.in_transaction():
                    await transaction.execute(BARRIER.format(f"{number} failed"))
            raise
        transaction.check_commit()
        return Answer(from_json(result), replayed=False)

    async def _raise_barrier(self, number: int) -> None:
        try:
            await self._transaction.execute(BARRIER.format(number))
        except Exception as error:
            # In autocommit, the barrier stops the commit of its own statement.
            if sqlstate(error) == "42704":
                raise ValueError(NO_TRANSACTION) from None
            raise

    async def _invoke(self, number: int) -> str:
        """Runs the work, sends a session's pending changes, and returns the result as JSON."""
        transaction, session = self._transaction, self._transaction.session
        try:
            with _barring_later_transactions(session, number) if session else contextlib.nullcontext():
                result = await transaction.resolve(self._work())
                # A change that is still pending could be discarded after the seal.
                if session:
                    await transaction.resolve(session.flush())
        except NothingDoneError as error:
            error._left_once_at = monotonic()
            raise
        except FinalError as error:
            if error.replayed:
                raise
            raise TypeError("FinalError not recorded: a rollback would erase it; return the refusal instead") from error
        try:
            return to_json(result, MAX_RESULT_BYTES)
        except (TypeError, ValueError) as error:
            kind = TypeError if isinstance(error, TypeError) else ValueError
            raise kind(f"invalid result: the work must return JSON, such as an id: {error}") from error

    async def _seal(self, outcome: dict[str, str], number: int) -> None:
        """Writes the record, and removes the barrier."""
        attempt = {"namespace": self._namespace, "key": self._key, "attempt": str(uuid.uuid4())}
        row = literal(json.dumps(attempt | outcome, ensure_ascii=False))
        statement = f"select holdfast_once.seal({row}, make_interval(secs => {self._keep}), false)::text"
        # The work of an enclosing call keeps the short limit.
        if number == 0:
            statement += f", {ALLOW_PAUSE}"
        # One new key in 256 deletes expired records, which outpaces the inserts.
        if hashlib.sha256(self._key.encode()).digest()[0] == 0:
            statement += " where holdfast_once.purge(1000) >= 0"
        try:
            await self._transaction.execute(statement)
            await self._transaction.execute(f'close "holdfast {number}"')
        except Exception as error:
            if sqlstate(error) == "HF001":
                raise self._in_progress() from error
            # The transaction's mark or the barrier is gone.
            if sqlstate(error) in ("HF002", "34000"):
                raise RuntimeError("transaction ended: the work of once must not commit or roll back") from error
            raise

    def _in_progress(self) -> InProgressError:
        return InProgressError(f"in progress: another attempt has {self._key}; retry in a new transaction")


@contextlib.contextmanager
def _barring_later_transactions(session: Any, number: int) -> Iterator[None]:
    """A session that the work rolls back begins another transaction, which must not commit either."""
    session = getattr(session, "sync_session", session)
    engine = _orm.writer_of(session).engine

    def on_begin(_session: Any, transaction: Any, connection: Any) -> None:
        if connection.engine is engine and not transaction.nested:
            connection.exec_driver_sql(BARRIER.format(f"{number} rolled back"))

    with _orm.listening(session, "after_begin", on_begin):
        yield
