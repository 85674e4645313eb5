"""Turns the answers of servers into errors. An `UnavailableError` is transient, and any other is permanent."""

import re

from .._errors import HeldError, HoldfastError, UnavailableError
from .._transport.endpoint import translate
from ..rpc.status_pb2 import Status
from ..v1.server_frame_pb2 import Denied
from .request import Request

# The names of the codes that matter. A `Failed` frame has only the number.
CODE_NAMES = {4: "DEADLINE_EXCEEDED", 8: "RESOURCE_EXHAUSTED", 13: "INTERNAL", 14: "UNAVAILABLE"}
# The field that a refusal begins with, such as `acquire.resources[0].name`, which single calls name `names[0]`.
RESOURCE_FIELD = re.compile(r"^resources(\[\d+\])?(?:\.name)?")


def is_transient(failure: HoldfastError | None) -> bool:
    return isinstance(failure, UnavailableError)


def retry_after(failure: HoldfastError) -> float:
    return failure.retry_after if isinstance(failure, UnavailableError) else 0


def to_failure(server: str, status: Status) -> HoldfastError:
    details = ((detail.type_url, detail.value) for detail in status.details)
    message = RESOURCE_FIELD.sub(r"names\1", status.message.removeprefix("acquire."))
    return translate(server, CODE_NAMES.get(status.code, ""), message, details)


def held_by(request: Request, denied: Denied) -> HeldError:
    """Words a denial as a server does for a single call."""
    terms, holder = request.terms, denied.holder
    names = ", ".join(f'"{resource.name}"' for resource in terms.resources)
    if terms.permit.weight:
        error = HeldError(f"{terms.permit.weight} of {terms.permit.capacity} permits for {names} are not free")
    elif terms.HasField("permit"):
        error = HeldError(f"all {terms.permit.of} permits for {names} are taken")
    else:
        who = f'"{holder.client_name}"' if holder.client_name else "another client"
        since = f", for {round(holder.held_ms / 1000)} s now" if holder.held_ms else ""
        error = HeldError(f"{'one of ' if len(terms.resources) > 1 else ''}{names} is held by {who}{since}")
    error.reason, error.position = "HELD", denied.position or request.position or None
    return error
