"""The load generator for Python's locks, with one thread. Its argument names a driver.

It reads the jobs and writes the reports of ../generator/job.ts, as lines of JSON. Its client stays connected.
"""

import json
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

NAME = "bench/own/0"
TTL = 30

NewLock = Callable[[], AbstractContextManager[Any]]


def holdfast_locks(target: str) -> NewLock:
    import holdfast

    client = holdfast.Client(target)
    return lambda: client.lock(NAME)


def redis_locks(target: str) -> NewLock:
    import redis

    client = redis.Redis.from_url(f"redis://{target}")
    return lambda: client.lock(NAME, timeout=TTL)


DRIVERS = {"python-sdk": holdfast_locks, "python-redis": redis_locks}


def repeat(new_lock: NewLock, duration_ms: float, count: int) -> list[float]:
    """Takes at least `count` locks, for at least that long. Returns the milliseconds that each took."""
    latencies: list[float] = []
    end = time.perf_counter() + duration_ms / 1000
    while (begun := time.perf_counter()) < end or len(latencies) < count:
        with new_lock():
            pass
        latencies.append((time.perf_counter() - begun) * 1000)
    return latencies


def measure(new_lock: NewLock, window: dict[str, Any]) -> dict[str, float]:
    repeat(new_lock, window["warmUpMs"], window.get("warmUpOperations", 0))
    report("window-opened")
    latencies = sorted(repeat(new_lock, window["measureMs"], window.get("measureOperations") or 1))
    report("window-closed")
    count = len(latencies)
    return {
        "perSecond": count * 1000 / sum(latencies),
        "p50Ms": latencies[count // 2],
        "p99Ms": latencies[count * 99 // 100],
    }


def report(kind: str, measurement: dict[str, float] | None = None) -> None:
    print(json.dumps({"kind": kind, "measurement": measurement}), flush=True)


def main() -> None:
    report("started")
    new_lock = None
    for job in map(json.loads, sys.stdin):
        new_lock = new_lock or DRIVERS[sys.argv[1]](job["target"])
        report("measured", measure(new_lock, job["window"]))


main()
