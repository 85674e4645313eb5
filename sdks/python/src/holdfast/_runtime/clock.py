"""Measures time by whichever clock advanced more: only the wall clock counts a suspend, but it can step back."""

import math
import time
from datetime import timedelta
from functools import partial
from types import BuiltinFunctionType

type Duration = float | timedelta

# freezegun replaces `time.time` and `time.monotonic`, also under other names in any module. Servers keep real time.
# It does not look inside a `partial`, so these wrappers keep the real functions.
if hasattr(time, "clock_gettime"):
    monotonic = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
    wall = partial(time.clock_gettime, time.CLOCK_REALTIME)
else:
    monotonic, wall = partial(time.monotonic), partial(time.time)


def fake_time_offset() -> float:
    """Returns how far a test's replacement of `time.time` is ahead of the wall clock; otherwise 0."""
    return 0 if isinstance(time.time, BuiltinFunctionType) else time.time() - wall()


def seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def milliseconds(option: str, duration: Duration | None) -> int:
    """Converts an optional, positive duration for the protocol, where 0 means none."""
    if duration is None:
        return 0
    if not 0 < seconds(duration) < 2**31:
        raise ValueError(f"invalid {option}: give a positive number of seconds, a timedelta, or None")
    return max(1, math.ceil(round(seconds(duration) * 1000, 3)))


def time_limit(option: str, duration: Duration) -> float:
    if not seconds(duration) >= 0:
        raise ValueError(f"invalid {option}: give 0 or more seconds, a timedelta, or math.inf")
    return seconds(duration)


class Stopwatch:
    __slots__ = ("_wall", "monotonic")

    def __init__(self) -> None:
        self.monotonic, self._wall = monotonic(), wall()

    @property
    def elapsed(self) -> float:
        by_monotonic, by_wall = monotonic() - self.monotonic, wall() - self._wall
        return by_wall if by_wall > by_monotonic else by_monotonic

    def until(self, later: Stopwatch) -> float:
        """Returns the seconds between the starts of two stopwatches."""
        return max(later.monotonic - self.monotonic, later._wall - self._wall)
