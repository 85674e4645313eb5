"""Distributed locks, semaphores, leader election and idempotency for the Holdfast lease server."""

__version__ = "0.13.0"

from ._catch_up import CatchUp
from ._client import AsyncClient, Client, Holder
from ._endpoint import Tls
from ._errors import (
    FinalError,
    HeldError,
    HoldfastError,
    InProgressError,
    KeyReusedError,
    LeaseLostError,
    NothingDoneError,
    OutcomeUnknownError,
    ResultMissingError,
    UnavailableError,
)
from ._lease import AsyncLease, Lease
from ._lock import AsyncLock, Lock
from ._once import Answer, Attempt, Done, NotDone
from ._schedule import Tick
from ._sequencer import check_sequencer
from ._watch import AsyncWatch, Watch
from ._watch_state import NameHolder, NameState

__all__ = [
    "Answer",
    "AsyncClient",
    "AsyncLease",
    "AsyncLock",
    "AsyncWatch",
    "Attempt",
    "CatchUp",
    "Client",
    "Done",
    "FinalError",
    "HeldError",
    "Holder",
    "HoldfastError",
    "InProgressError",
    "KeyReusedError",
    "Lease",
    "LeaseLostError",
    "Lock",
    "NameHolder",
    "NameState",
    "NotDone",
    "NothingDoneError",
    "OutcomeUnknownError",
    "ResultMissingError",
    "Tick",
    "Tls",
    "UnavailableError",
    "Watch",
    "check_sequencer",
]
