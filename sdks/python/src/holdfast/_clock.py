"""Measures time by whichever clock advanced more: only the wall clock counts a suspend, but it can step back."""

import math
import time
from datetime import timedelta
from typing import TypeAlias

Duration: TypeAlias = float | timedelta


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
    def __init__(self) -> None:
        self._monotonic, self._wall = time.monotonic(), time.time()

    @property
    def elapsed(self) -> float:
        return self.until(Stopwatch())

    def until(self, later: "Stopwatch") -> float:
        """Returns the seconds between the starts of two stopwatches."""
        return max(later._monotonic - self._monotonic, later._wall - self._wall)
