"""Distributed locks, semaphores, leader election and idempotency for the Holdfast lease server."""

__version__ = "0.18.0"

from . import _pickles
from ._client import AsyncClient, Client, Holder
from ._errors import (
    FinalError,
    HeldError,
    HoldfastError,
    InProgressError,
    KeyReusedError,
    LeaseLostError,
    LossCause,
    NothingDoneError,
    OutcomeUnknownError,
    ResultMissingError,
    UnavailableError,
)
from ._jobs.catch_up import CatchUp
from ._jobs.schedule import Tick
from ._locks.lease import AsyncLease, Lease
from ._locks.lock import AsyncLock, Lock
from ._locks.sequencer import check_sequencer
from ._records.once import Answer, Attempt, Done, NotDone
from ._transport.endpoint import Tls
from ._watching.watch import AsyncWatch, Watch
from ._watching.watch_state import NameHolder, NameState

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
    "LossCause",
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

_pickles.use_public_names(Answer, CatchUp, Done, Holder, NameHolder, NameState, NotDone, Tick, Tls)
