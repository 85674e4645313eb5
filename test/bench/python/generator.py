"""The load generator for Python's locks, with one process and one thread for each client. Its argument names a driver.

It reads the jobs and writes the reports of ../generator/job.ts, as lines of JSON. Its clients stay connected.
"""

import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager
from functools import cache
from typing import Any

TTL = 30

NewLock = Callable[[], AbstractContextManager[Any]]


def holdfast_locks(target: str, name: str) -> NewLock:
    import holdfast

    client = holdfast.Client(target)
    return lambda: client.lock(name)


def redis_locks(target: str, name: str) -> NewLock:
    import redis

    client = redis.Redis.from_url(f"redis://{target}")
    return lambda: client.lock(name, timeout=TTL)


DRIVERS = {"python-sdk": holdfast_locks, "python-redis": redis_locks}


@cache
def locks_of_process(target: str) -> NewLock:
    return DRIVERS[sys.argv[1]](target, f"bench/own/{os.getpid()}")


def repeat(target: str, duration_ms: float, count: float) -> list[float]:
    """Takes at least `count` locks, for at least that long. Returns the milliseconds that each took."""
    new_lock = locks_of_process(target)
    latencies: list[float] = []
    end = time.perf_counter() + duration_ms / 1000
    while (begun := time.perf_counter()) < end or len(latencies) < count:
        with new_lock():
            pass
        latencies.append((time.perf_counter() - begun) * 1000)
    return latencies


def measure(workers: list[ProcessPoolExecutor], target: str, window: dict[str, Any]) -> dict[str, float]:
    def run_all(duration_ms: float, count: int) -> list[list[float]]:
        runs = [worker.submit(repeat, target, duration_ms, count / len(workers)) for worker in workers]
        return [run.result() for run in runs]

    run_all(window["warmUpMs"], window.get("warmUpOperations", 0))
    report("window-opened")
    runs = run_all(window["measureMs"], window.get("measureOperations") or 1)
    report("window-closed")
    latencies = sorted(latency for run in runs for latency in run)
    count = len(latencies)
    return {
        "perSecond": count * 1000 / max(map(sum, runs)),
        "p50Ms": latencies[count // 2],
        "p99Ms": latencies[count * 99 // 100],
    }


def report(kind: str, measurement: dict[str, float] | None = None) -> None:
    print(json.dumps({"kind": kind, "measurement": measurement}), flush=True)


def main() -> None:
    report("started")
    workers: list[ProcessPoolExecutor] = []
    for job in map(json.loads, sys.stdin):
        workers = workers or [ProcessPoolExecutor(1) for _ in range(job["load"]["clients"])]
        report("measured", measure(workers, job["target"], job["window"]))


if __name__ == "__main__":
    main()
