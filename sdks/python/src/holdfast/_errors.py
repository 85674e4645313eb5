"""The exceptions of this package."""

from typing import Any, Literal

# A `type` statement would hide the values from `typing.get_args`.
LossCause = Literal["deadline", "expired", "revoked", "displaced", "released", "closed"]


class HoldfastError(Exception):
    """The base class. Raised directly when the server refuses a call, for example for an invalid name."""

    reason = ""
    """The server's error reason, such as `FIELD_INVALID`; empty if the error arose in the client."""

    retryable = False
    """Whether the same call may succeed later. After `once`, whether to retry with the same key."""

    # The name of the gRPC status code, if a server or a proxy sent one.
    _code = ""


class HeldError(HoldfastError):
    """Another client still held the lock when the wait ended."""

    retryable = True

    position: int | None = None
    """The last position in the queue that a server reported, starting at 1."""


class LeaseLostError(HoldfastError):
    """The lease has ended, so another client may hold the lock."""

    how: LossCause
    """Why the lease ended. docs/guides/lost-leases.md explains each value."""

    # The token that a guard has refused.
    _stale_token: int | None = None

    def __init__(self, *args: object, how: LossCause = "expired") -> None:
        super().__init__(*args)
        self.how = how


class UnavailableError(HoldfastError):
    """No server could serve the call in time. A later call may succeed."""

    retryable = True

    retry_after = 0.0
    """The delay that the server asked for, in seconds."""


class InProgressError(HoldfastError):
    """Another attempt with this idempotency key is running. Retry with the same key."""

    retryable = True


class KeyReusedError(HoldfastError):
    """The idempotency key was used with another fingerprint."""


class OutcomeUnknownError(HoldfastError):
    """An attempt recorded no outcome, so its work may be done, partly done or not done."""


class ResultMissingError(HoldfastError):
    """The work is done, but its result could not be kept."""


class NothingDoneError(HoldfastError):
    """Raise this from the work of `once` if it had no effect. The key is then as it was before this attempt."""

    retryable = True

    # When this error last left a call of `once`. An enclosing `once` then knows that its own work did not raise it.
    _left_once_at = float("-inf")


class FinalError(HoldfastError):
    """Raise this from the work of `once` to give every retry the same failure. `data` must be JSON."""

    def __init__(self, message: str, data: Any = None, *, replayed: bool = False) -> None:
        super().__init__(message)
        self.data = data
        self.replayed = replayed
