"""Encodes idempotency keys, fingerprints and results exactly as the TypeScript client does."""

import base64
import hashlib
import json
import math
import re
from collections.abc import Callable
from datetime import date, time
from decimal import Decimal
from typing import Any
from uuid import UUID

MAX_NAME_BYTES = 256
MAX_FINGERPRINT_BYTES = 2048
HASH_LENGTH = 22
UNSTORABLE = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
SURROGATE = re.compile("[\ud800-\udfff]")
DECIMALS = [str(byte) for byte in range(256)]


def stored_key(key: str) -> str:
    """Replaces a key that a store could not hold by a prefix and a hash."""
    if not isinstance(key, str) or not key:
        raise ValueError("invalid key: it must be a non-empty string")
    key = _join_surrogates(key)
    if not UNSTORABLE.search(key) and len(key.encode()) <= MAX_NAME_BYTES:
        return key
    digest = hashlib.sha256(key.encode("utf-16-le", "surrogatepass")).hexdigest()
    # The prefix has up to 44 characters, and ends before the first that cannot be stored.
    return f"{UNSTORABLE.split(key[:44])[0]}#sha256:{digest}"


def lease_name(key: str) -> str:
    name = f"intent:{key}"
    return name if len(name.encode()) <= MAX_NAME_BYTES else f"intent:{hashlib.sha256(key.encode()).hexdigest()}"


def fingerprint_of(value: object) -> str:
    """Hashes the canonical JSON (RFC 8785) of a value: per property for a small object, otherwise as a whole."""
    if value is None:
        return ""
    members = _members(value)
    if members is not None and len(members) * HASH_LENGTH < MAX_FINGERPRINT_BYTES:
        text = _object([(name, f'"{_hash(member)}"') for name, member in members])
        if len(text.encode()) <= MAX_FINGERPRINT_BYTES:
            return text
    return _hash(_canonical(value) if members is None else _object(members))


def fingerprints_match(one: str, other: str, ignored: list[str]) -> bool:
    """Compares two fingerprints without the `ignored` properties. A single hash has no properties."""
    blanks = dict.fromkeys(ignored)
    try:
        return one == other or {**json.loads(one), **blanks} == {**json.loads(other), **blanks}
    except TypeError, ValueError:
        return False


def to_json(value: Any, max_bytes: int, on_converted: Callable[[object], None] = lambda _: None) -> str:
    """Converts decimals, UUIDs, dates and times to strings. Raises if anything else is not JSON, or if too large."""

    def convert(member: object) -> str:
        if not isinstance(member, Decimal | UUID | date | time):
            raise TypeError(f"Object of type {type(member).__name__} is not JSON serializable")
        on_converted(member)
        return member.isoformat() if isinstance(member, date | time) else str(member)

    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=convert)
    text = SURROGATE.sub(lambda match: f"\\u{ord(match[0]):04x}", _join_surrogates(text))
    if (size := len(text.encode())) > max_bytes:
        raise ValueError(f"it has {size} bytes of JSON; at most {max_bytes} are kept")
    return text


def from_json(text: str) -> Any:
    """Returns `None` for no text. A number is a `Decimal` if a `float` would print other digits."""

    def parse_float(digits: str) -> float | Decimal:
        exact, rounded = Decimal(digits), float(digits)
        return rounded if Decimal(repr(rounded)) == exact else exact

    return json.loads(text or "null", parse_float=parse_float)


def storable_message(message: str, max_bytes: int) -> str:
    text = SURROGATE.sub("\ufffd", _join_surrogates(message)).replace("\0", "\ufffd")
    return text.encode()[:max_bytes].decode(errors="ignore")


def _canonical(value: object) -> str:
    if (members := _members(value)) is not None:
        return _object(members)
    if isinstance(value, list | tuple):
        return f"[{','.join(map(_canonical, value))}]"
    if isinstance(value, float) and math.isfinite(value):
        return _number(value)
    if value is None or isinstance(value, str | int | Decimal | UUID | date | time):
        return to_json(value, 2**63)
    raise TypeError(
        f"invalid fingerprint: cannot compare a {type(value).__name__}; "
        "use only plain dicts with string keys, lists, strings, bytes, finite numbers, booleans, UUIDs, dates and None"
    )


def _members(value: object) -> list[tuple[str, str]] | None:
    """Returns the sorted properties of an object with their canonical JSON. Bytes count as a Node.js `Buffer`."""
    if isinstance(value, bytes | bytearray):
        return [("data", f"[{','.join([DECIMALS[byte] for byte in value])}]"), ("type", '"Buffer"')]
    # A subclass may hide state, as the multi-value dictionaries of web frameworks do.
    if type(value) is not dict or not all(isinstance(name, str) for name in value):
        return None
    names = sorted(value, key=lambda name: str.encode(name, "utf-16-be", "surrogatepass"))
    return [(name, _canonical(value[name])) for name in names]


def _object(members: list[tuple[str, str]]) -> str:
    return "{" + ",".join(f"{_canonical(name)}:{member}" for name, member in members) + "}"


def _number(value: float) -> str:
    """Formats a number as JavaScript does."""
    text = float.__repr__(value)
    if value == 0:
        return "0"
    if 1e-6 <= abs(value) < 1e21:
        return format(Decimal(text), "f").removesuffix(".0")
    return text.replace("e-0", "e-")


def _hash(text: str) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).decode()[:HASH_LENGTH]


def _join_surrogates(text: str) -> str:
    """JavaScript cannot tell a surrogate pair from the character that it encodes."""
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass")
