"""Writes and checks sequencers. docs/internals/sequencers.md defines the format."""

import base64
import re
from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

FORMAT = re.compile(
    r"hfs1\.([\w-]+)\.([xs])\.([1-9]\d{0,18})\.([1-9]\d{0,9})\.(\d{1,3}(?:~\d{1,3}){0,14})?\.([\w-]+(?:~[\w-]+)*)\.end",
    re.ASCII,
)
# Enough for 16 names of 1,024 bytes, the most that a server allows.
MAX_LENGTH = 24_576
MAX_TOKEN = 2**63 - 1
# The sender must not decide for how long a frozen receiver blocks its database.
MAX_TTL_MS = 60_000

Names: TypeAlias = str | Sequence[str]


class Grant(NamedTuple):
    """The part of a lease that the guard reads, and that a sequencer carries."""

    namespace: str
    names: Sequence[str]
    is_shared: bool
    token: int
    slots: Sequence[int]
    ttl_ms: int


def format_sequencer(grant: Grant) -> str:
    slots, names = "~".join(map(str, grant.slots)), "~".join(map(_base64url, grant.names))
    mode = "s" if grant.is_shared else "x"
    return f"hfs1.{_base64url(grant.namespace)}.{mode}.{grant.token}.{grant.ttl_ms}.{slots}.{names}.end"


def read_sequencer(text: object, name: Names | None, namespace: str | None) -> Grant:
    """Checks a sequencer, and returns its grant with only the receiver's names and with a capped TTL."""
    names, namespace = [name] if isinstance(name, str) else list(name or ()), namespace or "default"
    if not names or not all(isinstance(each, str) for each in names):
        raise TypeError("invalid name: give the lock or semaphore that the sender of the sequencer must hold")
    # No message quotes the value, which may be a secret that was sent by mistake.
    if not text:
        raise ValueError("invalid sequencer: it is empty; the holder must send lease.sequencer")
    match = FORMAT.fullmatch(text) if isinstance(text, str) and len(text) <= MAX_LENGTH else None
    if match is None or int(match[3]) > MAX_TOKEN:
        raise ValueError("invalid sequencer: it is malformed; pass the whole text of lease.sequencer")
    space, mode, token, ttl_ms, slots, held = match.groups()
    if mode == "s":
        raise ValueError("invalid sequencer: a shared lease guards no writes; use an exclusive lease")
    if space != _base64url(namespace):
        raise ValueError(f"invalid sequencer: its namespace is not {namespace!r}")
    for each in names:
        if _base64url(each) not in held.split("~"):
            raise ValueError(f"invalid sequencer: its lease does not hold {each!r}")
    indexes = [int(slot) for slot in slots.split("~")] if slots else []
    return Grant(namespace, names, False, int(token), indexes, min(int(ttl_ms), MAX_TTL_MS))


def check_sequencer(sequencer: str, *, name: Names, namespace: str | None = None) -> int:
    """Checks that a sequencer comes from an exclusive lease on one or several names, and returns its fencing token.

    Only your store can tell whether that token is stale. For PostgreSQL, pass the sequencer to `fence` instead.
    Raises `ValueError` if the sequencer is malformed, is a reader's, or has other names or another namespace.
    """
    return read_sequencer(sequencer, name, namespace).token


def _base64url(text: str) -> str:
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")
