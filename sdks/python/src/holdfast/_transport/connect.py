"""Encodes and decodes calls in the JSON form of the Connect protocol."""

import base64
import json
import secrets
import struct
from collections.abc import Callable
from functools import lru_cache
from http.client import HTTPResponse, IncompleteRead
from typing import Any

from google.protobuf.json_format import ParseDict
from google.protobuf.message import Message

from .._errors import HoldfastError
from ..v1 import lock_service_pb2 as pb
from .endpoint import METHODS, USER_AGENT, Call, translate, unavailable

MAX_RESPONSE_BYTES = 16 * 2**20
MAX_REQUEST_BYTES = 64 * 1024
BINARY = "application/proto"
NONCE_BITS = 128
# The flags and the length that precede each message of a stream.
ENVELOPE = struct.Struct(">BI")
END_OF_STREAM = 2
SCALARS = (str, int)

# Given options, `json.dumps` builds an encoder for each call.
_compact_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


def encode(call: Call) -> tuple[dict[str, str], bytes]:
    """Returns the headers and the body of one try. Both carry a new nonce, so that no cache has an answer."""
    nonce = secrets.randbits(NONCE_BITS)
    # In the body, the nonce's bits become spaces and tabs after the opening brace, which JSON ignores.
    white_space = f"{nonce:0{NONCE_BITS}b}".replace("0", " ").replace("1", "\t")
    fields = fields_of(call.request)
    body = ("{" + white_space + _compact_json(fields)[1:]).encode()
    headers = {
        **call.headers,
        "Connect-Protocol-Version": "1",
        "User-Agent": USER_AGENT,
        "Cache-Control": "no-store",
        "Holdfast-Nonce": f"{nonce:032x}",
    }
    # Only a streaming call has `on_response`.
    if call.on_response:
        return {**headers, "Content-Type": "application/connect+json"}, ENVELOPE.pack(0, len(body)) + body
    headers["Connect-Timeout-Ms"] = str(max(1, int(call.timeout * 1000)))
    # A large result of `once` can exceed the limit, because inside JSON each of its quotes takes two bytes.
    if len(body) > MAX_REQUEST_BYTES:
        return {**headers, "Content-Type": BINARY}, call.request.SerializeToString()
    return {**headers, "Content-Type": "application/json"}, body


def fields_of(value: Any) -> Any:
    """Converts a request to JSON values. Several times faster than `MessageToDict`, which matters for batches."""
    if isinstance(value, Message):
        return {field.name: fields_of(member) for field, member in value.ListFields()}
    return value if isinstance(value, SCALARS) else [fields_of(member) for member in value]


def decode(address: str, call: Call, headers: dict[str, str], response: HTTPResponse) -> Any:
    """Returns the response message, or raises the failure. A stream always ends with a failure."""
    response_type = METHODS[type(call.request)][1]
    if response.status == 200 and call.on_response:
        raise _read_stream(address, response, response_type, call.on_response)
    if response.status == 200 and headers["Content-Type"] == response.getheader("Content-Type") == BINARY:
        message = response.read(MAX_RESPONSE_BYTES)
        # `read` is silent about a body that was cut off, and the start of a protobuf message can be a valid one.
        if response.length:
            raise IncompleteRead(message)
        return response_type.FromString(message)
    try:
        body = json.loads(response.read(MAX_RESPONSE_BYTES))
    except ValueError:
        body = None
    if response.status != 200 or not isinstance(body, dict):
        raise _error_of(address, response.status, body)
    # A proxy may have dropped the header, and the server then returns no nonce.
    if body.pop("nonce", None) not in (None, headers["Holdfast-Nonce"]):
        raise unavailable(address, "replayed response: it answers another request; turn off caching")
    if response_type is pb.BatchLocksResponse:
        body["extensions"] = [_extend_result(json.dumps(result)) for result in body.get("extensions", [])]
        return response_type(extensions=body.pop("extensions"), releases=_parse(body, response_type).releases)
    return _parse(body, response_type)


def _parse(body: dict[str, Any], message_type: Any) -> Any:
    """Spares the two most frequent answers the cost of `ParseDict`."""
    if message_type is pb.AcquireResponse:
        match body:
            case {"token": str(token), "validMs": str(valid_ms), "leaseId": str(lease_id), **others}:
                # An empty message, such as `waiting`, is no default.
                if all(value in (0, None) for value in others.values()):
                    return pb.AcquireResponse(lease_id=lease_id, token=int(token), valid_ms=int(valid_ms))
    elif message_type is pb.ReleaseResponse and len(body) == 1 and body.get("outcome") == "OUTCOME_RELEASED":
        return pb.ReleaseResponse(outcome=pb.ReleaseResponse.OUTCOME_RELEASED)
    return ParseDict(body, message_type(), ignore_unknown_fields=True)


@lru_cache(maxsize=256)
def _extend_result(text: str) -> Any:
    """Most results of a batch are equal, and parsing each would dominate the cost of holding many locks."""
    return _parse(json.loads(text), pb.ExtendResult)


def _read_stream(
    address: str, response: HTTPResponse, message_type: Any, on_response: Callable[[Any], None]
) -> HoldfastError:
    while len(envelope := response.read(ENVELOPE.size)) == ENVELOPE.size:
        flags, length = ENVELOPE.unpack(envelope)
        body = json.loads(response.read(min(length, MAX_RESPONSE_BYTES)))
        if not flags & END_OF_STREAM:
            on_response(_parse(body, message_type))
        elif "error" in body:
            return _error_of(address, response.status, body["error"])
    return unavailable(address, "the stream ended")


def _error_of(address: str, status: int, body: Any) -> HoldfastError:
    if not isinstance(body, dict) or "code" not in body:
        body = {"code": "unknown", "message": f"HTTP status {status}, not from Holdfast"}
    # Connect omits the base64 padding, and Python ignores any excess.
    details = ((detail["type"], base64.b64decode(detail["value"] + "==")) for detail in body.get("details", []))
    code = "UNIMPLEMENTED" if status == 404 else str(body["code"]).upper()
    return translate(address, code, str(body.get("message", "")), details)
