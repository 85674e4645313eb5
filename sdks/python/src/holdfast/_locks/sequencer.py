"""Writes and checks sequencers. docs/internals/sequencers.md defines the format."""

import base64
import re
from collections.abc import Sequence
from typing import NamedTuple, overload

FORMAT = re.compile(
    r"hfs1\.([\w-]+)\.([xs])\.([1-9]\d{0,18})\.([1-9]\d{0,9})\.(\d{1,3}(?:~\d{1,3}){0,14})?\.([\w-]+(?:~[\w-]+)*)\.end",
    re.ASCII,
)
# Enough for 16 names of 1,024 bytes, the most that a server allows.
MAX_LENGTH = 24_576
MAX_TOKEN = 2**63 - 1
# The sender must not decide for how long a frozen receiver blocks its database.
MAX_TTL_MS = 60_000

type Names = str | Sequence[str]


class Grant(NamedTuple):
    """The part of a lease that the guard reads, and that a sequencer carries."""

    namespace: str
    names: Sequence[str]
    is_shared: bool
    token: int
    slots: Sequence[int]
    ttl_ms: int


class Protected(NamedTuple):
    """What the receiver of a sequencer protects. It gives exactly one of these."""

    lock: Names | None = None
    semaphore: str | None = None


def is_sequencer(value: object) -> bool:
    return isinstance(value, str) and len(value) <= MAX_LENGTH and FORMAT.fullmatch(value) is not None


def format_sequencer(grant: Grant) -> str:
    slots, names = "~".join(map(str, grant.slots)), "~".join(map(_base64url, grant.names))
    mode = "s" if grant.is_shared else "x"
    return f"hfs1.{_base64url(grant.namespace)}.{mode}.{grant.token}.{grant.ttl_ms}.{slots}.{names}.end"


def read_sequencer(text: object, protected: Protected, namespace: str | None) -> Grant:
    """Checks a sequencer, and returns its grant with only the receiver's names and with a capped TTL."""
    given = [each for each in protected if each is not None]
    name = given[0] if len(given) == 1 else None
    names, namespace = [name] if isinstance(name, str) else list(name or ()), namespace or "default"
    if not names or not all(isinstance(each, str) for each in names):
        raise TypeError("invalid name: give either the `lock` or the `semaphore` that the sender must hold")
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
    if protected.lock is not None and slots:
        raise ValueError("invalid sequencer: it is for permits of a semaphore, not for a lock")
    if protected.semaphore is not None and not slots:
        raise ValueError("invalid sequencer: it is for a lock, not for permits of a semaphore")
    indexes = [int(slot) for slot in slots.split("~")] if slots else []
    return Grant(namespace, names, False, int(token), indexes, min(int(ttl_ms), MAX_TTL_MS))


@overload
def check_sequencer(sequencer: str, *, lock: Names, namespace: str | None = None) -> int: ...
@overload
def check_sequencer(sequencer: str, *, semaphore: str, namespace: str | None = None) -> tuple[int, Sequence[int]]: ...
def check_sequencer(
    sequencer: str, *, lock: Names | None = None, semaphore: str | None = None, namespace: str | None = None
) -> int | tuple[int, Sequence[int]]:
    """Checks that a sequencer comes from an exclusive lease on one `lock` or several, and returns its fencing token.

    For a `semaphore`, it returns the token and the slots, because tokens rise only within a slot.

    Only your store can tell whether that token is stale. For PostgreSQL, pass the sequencer to `fence` instead.
    Raises `ValueError` if the sequencer is malformed, is a reader's, or is not for what the arguments name.
    """
    grant = read_sequencer(sequencer, Protected(lock, semaphore), namespace)
    return grant.token if semaphore is None else (grant.token, grant.slots)


def _base64url(text: str) -> str:
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")
