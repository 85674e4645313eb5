"""Shares partitions among the workers of a group. client/src/jobs/README.md has the rules, which all SDKs follow.

A partition is a named part of a job, and its owner is the worker that holds its lock. Each worker also holds a
membership lock, whose value is a digest of its list of partitions. Workers watch both kinds of lock, and each computes
its own share. A pass is one round of reading the changes and rebalancing. A group is settled when every partition has
an owner and the workers' counts differ by at most one.

With another count of partitions, a record belongs to another partition. A worker that was given a count therefore says
so in its id, and works only beside workers with that count.
"""

import hashlib
import math
import random
import secrets
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from .._errors import HeldError, HoldfastError, LeaseLostError, UnavailableError
from .._locks.lease import LeaseState
from .._locks.lock import BaseLock
from .._runtime.clock import Stopwatch
from .._runtime.future import Future
from .._runtime.loop import log, warn
from .._watching.watch import Feed
from .._watching.watch_state import NameHolder, NameState

MAX_PARTITIONS = 10_000
MAX_REQUESTS = 64
SETTLE_TIME = 2.0
OUTAGE_PAUSE = 1.0
# Work that runs for this long after its lease has ended counts as stuck.
STUCK_TIME = 2.0
# The longest that a worker without a TTL of its own waits for the group to settle.
DEFAULT_JOIN_WAIT = 30.0
STUCK = "partition stuck: the work on {} continues after its lease has ended; the worker leaves the group meanwhile"
WAITING = "worker waiting: {} has the count {} here, and takes no partition beside worker {}, whose count may differ"


@dataclass(frozen=True)
class Partitions:
    names: list[str]
    is_count: bool


def partitions_of(partitions: int | Sequence[str]) -> Partitions:
    count = partitions if isinstance(partitions, int) else len(partitions)
    if isinstance(partitions, str | bool) or not 0 < count <= MAX_PARTITIONS:
        raise ValueError(f"invalid partitions: give a count, or a list of 1 to {MAX_PARTITIONS} names")
    names = list(map(str, range(count)) if isinstance(partitions, int) else partitions)
    if not all(isinstance(name, str) and name for name in names) or len(set(names)) < count:
        raise ValueError("invalid partitions: the names must be different, non-empty strings")
    return Partitions(names, isinstance(partitions, int))


def digest_of(partitions: Sequence[str]) -> str:
    return hashlib.sha256(b"\n".join(sorted(name.encode() for name in partitions))).hexdigest()[:16]


def count_of(worker_id: str) -> str:
    """Returns the count in a worker's id. It is empty for a list of names, and for releases before 0.18.0."""
    return worker_id.partition("-of-")[2]


@dataclass
class Share:
    """A partition that this worker is requesting, working on or giving up."""

    state: LeaseState
    is_started: bool = False
    # Runs from the pass that saw the lease end under its work.
    ended: Stopwatch | None = None
    is_stuck: bool = False
    # The new watch that must show no other count before the work starts.
    check: Feed | None = None


class PartitionWorker:
    """Takes free partitions up to its share, and gives up the rest. Only the partitions' leases exclude others.

    No method blocks. The caller makes the passes, and runs the work of each partition that a pass returns.
    """

    def __init__(
        self,
        group: str,
        partitions: Partitions,
        lock: Callable[..., BaseLock[Any]],
        watch: Callable[[str], Feed],
        closing: Future[None],
        on_error: Callable[[Exception, str], object] | None,
    ) -> None:
        self._group = group
        self._partitions = partitions.names
        self._digest = digest_of(partitions.names)
        self._id = secrets.token_hex(8) + (f"-of-{len(partitions.names)}" if partitions.is_count else "")
        self._count = count_of(self._id)
        self._has_warned = False
        self._partition_prefix, self._worker_prefix = f"{group}/partition/", f"{group}/partition-worker/"
        self._lock = lock
        self._closing = closing
        self._on_error = on_error
        self._failure: BaseException | None = None
        self._shares: dict[str, Share] = {}
        # The last complete state: the holder of each membership, and the id of each partition's owner.
        self._workers: dict[str, NameHolder] = {}
        self._owners: dict[str, str] = {}
        # The members' ids by fencing token, and the time since that list last changed.
        self._order: list[str] = []
        self._ordered = Stopwatch()
        self._outage: Stopwatch | None = None
        self._membership_lock = lock(self._worker_prefix + self._id, value=self._digest, wait=math.inf)
        self._membership: LeaseState | None = None
        self._join_wait = self._membership_lock._request.ttl_ms / 1000 or DEFAULT_JOIN_WAIT
        self._waiting_to_join: Stopwatch | None = Stopwatch()
        # See `LeaseState.blocked_for`.
        self.blocked_for: Callable[[], float] = lambda: 0
        # This prefix covers both the partition locks and the membership locks.
        self._watch = partial(watch, f"{group}/partition")
        self._feed = self._watch()

    @property
    def is_active(self) -> bool:
        return not self._closing.done() and self._failure is None

    @staticmethod
    def pause() -> float:
        return random.uniform(0.1, 0.3)

    def make_pass(self) -> list[tuple[str, LeaseState]]:
        """Returns the partitions whose work is to start now."""
        granted = []
        try:
            was_complete = self._feed.is_complete
            while isinstance(change := self._feed.next(), NameState):
                self._apply(change)
            self._collect()
            self._update_membership(is_current=was_complete and self._feed.is_complete)
            self._balance()
            granted = [(name, share) for name, share in self._shares.items() if self._may_start(share)]
        except HoldfastError as error:
            if not self._closing.done():
                self.fail(error)
        for _, share in granted:
            share.is_started = share.state.has_work = True
        return [(name, share.state) for name, share in granted]

    def leave(self) -> None:
        """Asks the work of every partition to stop."""
        self._feed.stop()
        if self._membership:
            self._membership.give_up()
        for share in self._shares.values():
            self._give_up(share)

    def raise_failure(self) -> None:
        if self._failure:
            raise self._failure

    def fail(self, error: BaseException) -> None:
        self._failure = self._failure or error

    def report(self, error: Exception, partition: str) -> None:
        # Closing the client ends the leases on purpose.
        if isinstance(error, LeaseLostError) and self._closing.done():
            return
        if self._on_error is None:
            return log.error("partition failed: %s", self._partition_prefix + partition, exc_info=error)
        try:
            self._on_error(error, partition)
        except Exception as failure:
            self.fail(failure)

    @property
    def _is_stuck(self) -> bool:
        return any(share.is_stuck for share in self._shares.values())

    @property
    def _must_check(self) -> bool:
        """Whether workers with another count may have started, since no working partition keeps them out."""
        return bool(self._count) and not any(s.is_started and s.state.remaining() > 0 for s in self._shares.values())

    def _may_start(self, share: Share) -> bool:
        """The main watch can lag, but a new one reads the store. So of two workers that start, one sees the other."""
        if share.is_started or not share.state.is_granted or share.state.given_up.done():
            return False
        if share.check is None:
            if not self._must_check:
                return True
            share.check = self._watch()
            share.state.ended.add_done_callback(share.check.stop)
        was_complete = share.check.is_complete
        while isinstance(change := share.check.next(), NameState):
            if change.holder and change.name.startswith(self._partition_prefix) and self._is_rival(change.holder.value):
                share.state.give_up()
                return False
        if is_clear := was_complete and share.check.is_complete:
            share.check.stop()
        return is_clear

    def _is_rival(self, worker_id: str) -> bool:
        """Whether this worker was given a count, and the other is not known to have the same partitions."""
        membership = self._workers.get(worker_id)
        return self._count not in ("", count_of(worker_id)) and not (membership and membership.value == self._digest)

    def _update_membership(self, *, is_current: bool) -> None:
        if self._membership and self._membership.ended.done():
            if not isinstance(error := self._membership.ended.result().error, LeaseLostError):
                raise error
            self._membership = None
        if self._waiting_to_join:
            # A worker in a crash loop would otherwise leave a dead member with a share behind at every start.
            if self._waiting_to_join.elapsed < self._join_wait and not (is_current and self._is_settled()):
                return
            self._waiting_to_join = None
        if not self._is_stuck:
            self._membership = self._membership or self._membership_lock._start(self.blocked_for)
        elif self._membership:
            # The others' shares grow, so that one of them takes the partition that this worker cannot run again.
            self._membership.give_up()

    def _is_settled(self) -> bool:
        """A dead member neither takes nor gives up partitions, and so keeps the group from settling."""
        held, counts = Counter(self._owners.values()), defaultdict(list)
        for id, membership in self._workers.items():
            counts[membership.value].append(held[id])
        if self._digest in counts and any(name not in self._owners for name in self._partitions):
            return False
        return all(max(peers) - min(peers) <= 1 for peers in counts.values())

    def _apply(self, change: NameState) -> None:
        if change.name.startswith(self._partition_prefix):
            partition = change.name.removeprefix(self._partition_prefix)
            self._owners.pop(partition, None)
            if change.holder:
                self._owners[partition] = change.holder.value
        elif change.name.startswith(self._worker_prefix):
            worker = change.name.removeprefix(self._worker_prefix)
            self._workers.pop(worker, None)
            if change.holder and "/" not in worker:
                self._workers[worker] = change.holder

    def _collect(self) -> None:
        """Forgets the partitions that were refused, or whose work has returned."""
        for partition, share in list(self._shares.items()):
            state = share.state
            if share.is_started:
                if state.given_up.done():
                    del self._shares[partition]
                elif state.ended.done() and not share.is_stuck:
                    share.ended = share.ended or Stopwatch()
                    if share.ended.elapsed >= STUCK_TIME:
                        share.is_stuck = True
                        self.report(HoldfastError(STUCK.format(state.label)), partition)
            elif state.ended.done():
                del self._shares[partition]
                error = state.ended.result().error
                if not isinstance(error, HeldError | LeaseLostError | UnavailableError):
                    raise error
                if isinstance(error, UnavailableError) and not self._is_pausing():
                    self._outage = Stopwatch()
                    self.report(error, partition)

    def _balance(self) -> None:
        if (due := self._due()) is None:
            return
        active = [share for share in self._shares.values() if not share.state.should_stop.done()]
        # Give up the surplus: open requests first, then the oldest partitions. Giving up the newest would starve the
        # same partitions in a crash loop.
        for share in sorted(active, key=lambda share: share.is_started)[: max(0, len(active) - due)]:
            self._give_up(share)
        requests = sum(not share.state.is_granted for share in active)
        wanted = min(due - len(active), 1 - len(active) if self._must_check else MAX_REQUESTS - requests)
        rivals = filter(self._is_rival, self._owners.values())
        if wanted > 0 and not self._is_pausing() and not self._waits_for(next(rivals, None)):
            free = [name for name in self._partitions if name not in self._shares and name not in self._owners]
            # Random choices keep the workers from all asking for the same partitions.
            for name in random.sample(free, min(wanted, len(free))):
                lock = self._lock(self._partition_prefix + name, value=self._id, wait=0)
                self._shares[name] = Share(lock._start(self.blocked_for))

    def _due(self) -> int | None:
        """Returns how many partitions this worker should have, or `None` while it is not seen as a member."""
        members, count = sorted(self._workers, key=lambda id: (self._workers[id].token, id)), len(self._partitions)
        # Members without a count never wait, so they go first. Without them, the oldest member does.
        first = {self._workers[id].value: id for id in [id for id in members if not count_of(id)] or members[:1]}

        def ahead_of(worker_id: str, digest: str) -> str | None:
            return next((id for other, id in first.items() if other != digest), None) if count_of(worker_id) else None

        if self._waits_for(ahead_of(self._id, self._digest)):
            return 0
        order = [id for id in members if not ahead_of(id, self._workers[id].value)]
        if order != self._order:
            self._order, self._ordered = order, Stopwatch()
        # A stuck worker has left the group. It takes partitions only if no member is there to take them.
        if self._is_stuck:
            return None if order else count
        if self._id not in order:
            return None
        others = {id for id in order if self._workers[id].value != self._digest} - {self._id}
        if others and self._ordered.elapsed >= SETTLE_TIME:
            # Workers with other lists may not know what is still free, so those with this list share all of it.
            order = [id for id in order if id not in others]
            count = sum(self._owners.get(name) not in others for name in self._partitions)
        # An even split, in which the first members in the order get the remainder.
        return max(0, math.ceil((count - order.index(self._id)) / len(order)))

    def _waits_for(self, worker_id: str | None) -> bool:
        """Whether there is a worker to wait for. Logs the first one."""
        if worker_id is not None and not self._has_warned:
            self._has_warned = True
            warn(WAITING.format(self._group, self._count, worker_id))
        return worker_id is not None

    def _is_pausing(self) -> bool:
        return self._outage is not None and self._outage.elapsed < OUTAGE_PAUSE

    @staticmethod
    def _give_up(share: Share) -> None:
        if share.is_started:
            share.state.ask_to_stop()
        else:
            share.state.give_up()
