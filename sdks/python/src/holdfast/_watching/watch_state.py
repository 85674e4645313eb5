"""Merges the responses of successive `Watch` calls into one sequence of changes."""

from collections import OrderedDict
from dataclasses import dataclass

from ..v1 import lock_service_pb2 as pb

# For how many free names, and how many free permits, the last token is remembered.
MAX_FREE_NAMES = 10_000


@dataclass(frozen=True)
class NameHolder:
    """A holder as a watch reports it. `slot` is `None` unless it holds a semaphore permit."""

    client_name: str
    value: str
    lease_id: str
    token: int
    slot: int | None = None


@dataclass(frozen=True)
class NameState:
    """The holders of a name. `holder` is the exclusive holder or the oldest reader, and `None` if the lock is free."""

    name: str
    holder: NameHolder | None
    readers: tuple[NameHolder, ...]
    permits: tuple[NameHolder, ...]


# A part is one permit or one reader of a name. Its id is `(True, slot)` for a permit, `(False, token)` for a reader.
PartId = tuple[bool, int]


class WatchState:
    """Keeps only the latest change of each name. An older holder never follows a newer one."""

    def __init__(self) -> None:
        self._changed: OrderedDict[str, None] = OrderedDict()
        self._held: dict[str, NameHolder] = {}
        self._last_tokens: OrderedDict[str, int] = OrderedDict()
        self._parts: dict[str, dict[PartId, NameHolder]] = {}
        # A PostgreSQL failover that loses commits can bring back an older holder of a free permit.
        self._last_permit_tokens: OrderedDict[tuple[str, PartId], int] = OrderedDict()
        # What the current call has reported, until its initial state is complete.
        self._received: set[tuple[str, PartId | None]] | None = set()

    @property
    def is_complete(self) -> bool:
        return self._received is None

    def begin(self) -> None:
        """A new call begins, and sends the whole state first."""
        self._received = set()

    def apply(self, response: pb.WatchResponse) -> None:
        reported: list[tuple[str, PartId | None]] = []
        for part in response.parts:
            slot = part.slot if part.HasField("slot") else None
            part_id = (slot is not None, part.token if slot is None else slot)
            before, holder = self._parts.get(part.name, {}).get(part_id), _holder_of(part, slot)
            last_token = before.token if before else self._last_permit_tokens.get((part.name, part_id), 0)
            # Token 0 means that the server has never seen a holder.
            if part.token >= last_token or (holder is None and part.token == 0):
                self._set_part(part.name, part_id, holder)
            reported.append((part.name, part_id))
        for lock in response.names:
            holder = _holder_of(lock, None)
            # A server may not know the last token of a free name. One that reports progress has just read the store.
            is_free = holder is None and (lock.token == 0 or response.progress_interval_ms > 0)
            if is_free or lock.token >= self._last_token(lock.name):
                self._set_holder(lock.name, lock.token, holder)
            reported.append((lock.name, None))
        if self._received is not None:
            self._received.update(reported)
            if response.complete:
                self._complete(self._received)

    def next(self) -> NameState | None:
        """Removes and returns the next change. Holds back changes while the state is incomplete."""
        if not self._changed or not self.is_complete:
            return None
        name = self._changed.popitem(last=False)[0]
        parts = [holder for _, holder in sorted(self._parts.get(name, {}).items())]
        readers, permits = (tuple(part for part in parts if (part.slot is None) == is_reader) for is_reader in (1, 0))
        return NameState(name, self._held.get(name), readers, permits)

    def _complete(self, received: set[tuple[str, PartId | None]]) -> None:
        """Ends the initial state of a call, and frees whatever the call has not reported."""
        self._received = None
        for name, part_id in [(name, part_id) for name, parts in self._parts.items() for part_id in parts]:
            if (name, part_id) not in received:
                self._set_part(name, part_id, None)
        for name in [name for name in self._held if (name, None) not in received]:
            self._set_holder(name, 0, None)

    def _last_token(self, name: str) -> int:
        return self._held[name].token if name in self._held else self._last_tokens.get(name, 0)

    def _set_holder(self, name: str, token: int, holder: NameHolder | None) -> None:
        # A free name that is seen for the first time counts as a change too.
        if holder != self._held.get(name) or (holder is None and name not in self._last_tokens):
            self._changed[name] = None
        token = max(token, self._last_token(name))
        self._held.pop(name, None)
        self._last_tokens.pop(name, None)
        if holder is not None:
            self._held[name] = holder
        else:
            self._last_tokens[name] = token
            if len(self._last_tokens) > MAX_FREE_NAMES:
                self._last_tokens.popitem(last=False)

    def _set_part(self, name: str, part_id: PartId, holder: NameHolder | None) -> None:
        parts = self._parts.pop(name, {})
        if (before := parts.pop(part_id, None)) != holder:
            self._changed[name] = None
        if holder is not None:
            parts[part_id] = holder
            self._last_permit_tokens.pop((name, part_id), None)
        elif before and before.slot is not None:
            self._last_permit_tokens[name, part_id] = before.token
            if len(self._last_permit_tokens) > MAX_FREE_NAMES:
                self._last_permit_tokens.popitem(last=False)
        if parts:
            self._parts[name] = parts


def _holder_of(message: pb.WatchedName | pb.WatchedPart, slot: int | None) -> NameHolder | None:
    if not message.HasField("holder"):
        return None
    return NameHolder(message.holder.client_name, message.holder.value, message.holder.lease_id, message.token, slot)
