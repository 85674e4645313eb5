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
    names = " or ".join(resource.name for resource in request.terms.resources)
    who = f'"{denied.holder.client_name}"' if denied.holder.client_name else "another client"
    error = HeldError(f"lock held: {names} is held by {who}")
    error.reason, error.position = "HELD", denied.position or request.position or None
    return error
