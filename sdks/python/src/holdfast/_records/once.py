"""Implements the clients' `once`, which runs work one time per idempotency key.

The server keeps a record (`pb.Intent`) per key. An attempt holds the key's lease, records that it has begun, runs the
work, and records the outcome, which later calls replay. An attempt that crashes leaves the outcome unknown.
"""

import contextlib
import inspect
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from types import FunctionType
from typing import Any

from .._background import closed_error
from .._errors import (
    FinalError,
    HoldfastError,
    InProgressError,
    KeyReusedError,
    NothingDoneError,
    OutcomeUnknownError,
    ResultMissingError,
)
from .._locks.lease import BaseLease, LeaseState, RecordedRun
from .._locks.sequencer import is_sequencer
from .._runtime.clock import Duration, monotonic, seconds
from .._runtime.future import Future
from .._runtime.loop import warn
from ..v1 import idempotency_service_pb2 as pb
from .encoding import fingerprint_of, fingerprints_match, from_json, storable_message, stored_key, to_json

MAX_RESULT_BYTES = 60 * 1024
MAX_FAILURE_BYTES = 56 * 1024
MAX_MESSAGE_BYTES = 3900
MAX_MISSING_BYTES = 900
# A thousand years, the longest period that a server accepts.
FOREVER_MS = 365_000 * 86_400_000
FINISHED = (pb.Intent.STATE_DONE, pb.Intent.STATE_FAILED)
STOPPED_EARLY = "was told to stop, and may have ended early"


@dataclass(frozen=True)
class Attempt[L: BaseLease]:
    """One attempt at the work of a key. Pass `key` to other services as their idempotency key."""

    key: str
    lease: L


@dataclass(frozen=True)
class Answer:
    """The result after a JSON round trip, so that it equals every replay, and whether an earlier attempt made it.

    A `Decimal`, a `UUID` or a date becomes a string. Only the first caller of a client's `once` gets it unchanged.
    """

    result: Any
    replayed: bool


@dataclass(frozen=True)
class Done:
    """The verdict that an earlier attempt did the work, with this result."""

    result: Any


@dataclass(frozen=True)
class NotDone:
    """The verdict that earlier attempts had no effect, so the work may run."""


@dataclass(frozen=True)
class Host:
    """What `OnceCall` needs from a client. For a `Client`, the awaitables block instead of suspending."""

    namespace: str
    name: str
    # Starts a call, which outlasts a cancellation of its caller. The calls under one lease go in order.
    # Takes the request, the lease or `None`, and optionally `retry_for` in seconds.
    send: Callable[..., Future[Any]]
    withdraw: Callable[[pb.IntentAttempt, LeaseState], None]
    find_withdrawn: Callable[[str], pb.IntentAttempt | None]
    result_of: Callable[[Future[Any]], Awaitable[Any]]
    invoke: Callable[[Callable[[Any], Any], Any], Awaitable[Any]]


class OnceCall:
    """One call of `once`, from the first lookup to the answer."""

    def __init__(
        self,
        host: Host,
        key: str,
        work: Callable[[Any], Any],
        fingerprint: object,
        if_unknown: object,
        keep: Duration | None,
    ) -> None:
        if not callable(work):
            raise TypeError("invalid work: give a function that takes the attempt")
        # Found later, this mistake would leave the outcome unknown.
        if isinstance(work, FunctionType):
            try:
                inspect.signature(work, follow_wrapped=False).bind(None)
            except TypeError:
                raise TypeError("invalid work: the function must take one argument, the attempt") from None
        if not callable(if_unknown) and if_unknown not in ("fail", "retry"):
            raise ValueError("invalid if_unknown: give 'fail', 'retry' or a function")
        if keep is not None and (isinstance(keep, bool) or not seconds(keep) >= 1):
            raise ValueError("invalid keep: give at least 1 second, a timedelta, or math.inf to keep the key for ever")
        self._keep_ms = None if keep is None else math.ceil(min(seconds(keep) * 1000, FOREVER_MS))
        self.key = stored_key(key)
        self.get_request = pb.GetRequest(namespace=host.namespace, key=self.key)
        self._given_key = key
        self._host = host
        self._work = work
        self._fingerprint = fingerprint_of(fingerprint)
        # Sequencers are not compared, because a retry may come under a new lease.
        members = fingerprint if isinstance(fingerprint, dict) else {}
        self._sequencers = [name for name, member in members.items() if is_sequencer(member)]
        self._if_unknown = if_unknown
        self._lease: LeaseState | None = None

    async def replay(self, lookup: Future[Any] | None = None) -> Answer | None:
        """Answers from a finished record. Needs no lease, so replays do not wait for each other."""
        response = await self._host.result_of(lookup or self._send(self.get_request))
        if not response.HasField("intent"):
            return None
        if not fingerprints_match(response.intent.fingerprint, self._fingerprint, self._sequencers):
            await self._report_reuse()
        record = self._check(response.intent)
        return self._answer(record) if record.state in FINISHED else None

    async def attempt(self, lease: BaseLease) -> Answer:
        """Does the work unless the record forbids it. The record decides, even if the lease is lost meanwhile."""
        attempt = Attempt(self._given_key, lease)
        self._id = pb.IntentAttempt(namespace=self._host.namespace, key=self.key, lease_id=lease.id, token=lease.token)
        self._lease = lease._state
        # `STATE_NEW` means that this attempt may do the work.
        record = await self._begin_or_withdraw(lease)
        has_created = record.state == pb.Intent.STATE_NEW
        if record.state == pb.Intent.STATE_UNKNOWN and self._if_unknown != "fail":
            verdict = await self._invoke(self._if_unknown, attempt) if callable(self._if_unknown) else NotDone()
            if not isinstance(verdict, Done | NotDone):
                raise TypeError("invalid verdict: if_unknown must return Done(result) or NotDone()")
            record = await self._begin(take_over=True)
            if record.state == pb.Intent.STATE_NEW and isinstance(verdict, Done):
                return await self._complete(verdict.result, replayed=True)
            if record.state == pb.Intent.STATE_NEW:
                lease.check()
        if record.state in FINISHED:
            return self._answer(record)
        if record.state == pb.Intent.STATE_UNKNOWN:
            raise OutcomeUnknownError(
                f"outcome unknown: an attempt at {self.key}, first begun at {record.begun_at.ToJsonString()}, "
                "recorded no outcome. Check whether its work was done and settle the key, or set if_unknown"
            )
        if record.state != pb.Intent.STATE_NEW:
            raise InProgressError(f"in progress: a later attempt at {self.key} has taken over")
        return await self._run(attempt, has_created=has_created)

    async def _begin_or_withdraw(self, lease: BaseLease) -> pb.Intent:
        """Records that this attempt has begun, and deletes that record again if the work will not be called.

        It never takes over an earlier attempt's record, so it cannot erase the trace of work that may have been done.
        """
        try:
            lease._state.unstarted.append(self._id)
            record = await self._begin(take_over=False)
            # A retry can arrive before the withdrawal of this client's earlier attempt.
            if abandoned := self._host.find_withdrawn(record.lease_id):
                await self._call(pb.FailRequest(attempt=abandoned))
                record = await self._begin(take_over=False)
            if record.state == pb.Intent.STATE_NEW:
                lease.check()
            if not lease._state.claim_attempt() and record.state not in FINISHED:
                raise closed_error()
            return record
        except KeyReusedError:
            raise
        except BaseException:
            self._host.withdraw(self._id, lease._state)
            raise

    async def _report_reuse(self) -> None:
        """Lets `holdfast doctor` name this client, because a lookup carries no fingerprint. Tries only once."""
        request = pb.GetRequest(namespace=self._host.namespace, key=self.key, reused_by=self._host.name)
        with contextlib.suppress(HoldfastError):
            await self._host.result_of(self._host.send(request, None, retry_for=0))

    def _send(self, request: Any) -> Future[Any]:
        return self._host.send(request, self._lease)

    async def _call(self, request: Any) -> Any:
        return await self._host.result_of(self._send(request))

    async def _invoke(self, function: Callable[[Any], Any], attempt: Attempt[BaseLease]) -> Any:
        run = RecordedRun()
        with run.under(attempt.lease._state):
            result = await self._host.invoke(function, attempt)
        if run.stopped_by:
            raise OutcomeUnknownError(
                f"outcome unknown: the work of {self.key} {STOPPED_EARLY}. Check whether it was done and settle the key"
            )
        return result

    async def _run(self, attempt: Attempt[BaseLease], *, has_created: bool) -> Answer:
        started = monotonic()
        try:
            result = await self._invoke(self._work, attempt)
        except FinalError as error:
            failure = pb.IntentFailure(message=storable_message(str(error), MAX_MESSAGE_BYTES))
            problem = None
            try:
                if error.data is not None:
                    failure.json = to_json(error.data, MAX_FAILURE_BYTES)
            except Exception as cause:
                problem = cause
            if (await self._call(pb.FailRequest(attempt=self._id, failure=failure))).recorded:
                if problem:
                    warn(f"error data not recorded: retries of {self.key} will get only the message: {problem}")
                raise
            return await self._replay_winner()
        except NothingDoneError as error:
            # The error came out of a nested `once`, and so proves nothing about the rest of this work.
            if error._left_once_at >= started:
                raise OutcomeUnknownError(f"nested once failed: {self.key} may be partly done ({error})") from error
            # A record that was taken over must stay: it is the only trace of work that may have been done.
            if has_created:
                with contextlib.suppress(HoldfastError):
                    await self._call(pb.FailRequest(attempt=self._id))
            raise
        return await self._complete(result, replayed=False)

    async def _begin(self, *, take_over: bool) -> pb.Intent:
        request = pb.BeginRequest(
            attempt=self._id,
            fingerprint=self._fingerprint,
            client_name=self._host.name,
            take_over=take_over,
            keep_ms=self._keep_ms,
        )
        record = self._check((await self._call(request)).intent)
        if self._keep_ms and record.state == pb.Intent.STATE_NEW and not record.keep_ms:
            raise HoldfastError(f"keep not supported: the server would let {self.key} expire; upgrade the server")
        # The store compares fingerprints as text, so begin again with the one that `_check` has adopted.
        return record if record.fingerprint == request.fingerprint else await self._begin(take_over=take_over)

    async def _complete(self, result: Any, *, replayed: bool) -> Answer:
        try:
            converted: list[object] = []
            encoded = pb.IntentResult(json=to_json(result, MAX_RESULT_BYTES, converted.append))
            result = result if converted else from_json(encoded.json)
        except Exception as error:
            # The work is done even if its result cannot be kept.
            encoded = pb.IntentResult(missing=storable_message(str(error) or repr(error), MAX_MISSING_BYTES))
        try:
            response = await self._call(pb.CompleteRequest(attempt=self._id, result=encoded))
        except HoldfastError as error:
            raise OutcomeUnknownError(
                f"outcome unknown: the work of {self.key} is done but could not be recorded: {error}"
            ) from error
        # The record comes first, because an application can turn warnings into exceptions.
        if response.recorded and encoded.missing:
            warn(f"result not recorded: retries of {self.key} will get ResultMissingError: {encoded.missing}")
        return Answer(result, replayed) if response.recorded else await self._replay_winner()

    async def _replay_winner(self) -> Answer:
        """Answers with the outcome of the attempt that has taken the record over from this one."""
        if answer := await self.replay():
            return answer
        raise OutcomeUnknownError(f"outcome unknown: the record of {self.key} was taken over or deleted meanwhile")

    def _check(self, record: pb.Intent) -> pb.Intent:
        if not fingerprints_match(record.fingerprint, self._fingerprint, self._sequencers):
            raise KeyReusedError(
                f"key reused: {self.key} was begun at {record.begun_at.ToJsonString()} with another fingerprint; "
                "check the first request's outcome, because a new key would run the work again"
            )
        self._fingerprint = record.fingerprint
        return record

    def _answer(self, record: pb.Intent) -> Answer:
        if record.state == pb.Intent.STATE_FAILED:
            raise FinalError(record.failure.message, from_json(record.failure.json), replayed=True)
        if record.result.HasField("missing"):
            raise ResultMissingError(
                f"result missing: {self.key} is done, but its result was not kept: {record.result.missing}"
            )
        return Answer(from_json(record.result.json), replayed=True)
