"""The load generator for Python's locks, with one process for each client. Its argument names a driver.

It reads the jobs and writes the reports of ../generator/job.ts, as lines of JSON. Its clients stay connected.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import cache, partial
from multiprocessing import get_context
from typing import Any

TTL = 30

# Takes a name, and returns a context manager.
type NewLock = Callable[[str], Any]


def holdfast_locks(target: str) -> NewLock:
    import holdfast

    return holdfast.Client(target).lock


def holdfast_async_locks(target: str) -> NewLock:
    import holdfast

    return holdfast.AsyncClient(target).lock


def redis_locks(target: str) -> NewLock:
    import redis

    return partial(redis.Redis.from_url(f"redis://{target}").lock, timeout=TTL)


def etcd_locks(target: str) -> NewLock:
    import etcd3_stubs

    etcd3_stubs.install()
    import etcd3

    host, port = target.split(":")
    return partial(etcd3.client(host, int(port), grpc_options=[("grpc.enable_http_proxy", 0)]).lock, ttl=TTL)


DRIVERS = {
    "python-sdk": holdfast_locks,
    "python-asyncio": holdfast_async_locks,
    "python-redis": redis_locks,
    "python-etcd3": etcd_locks,
}


@cache
def locks_of_process(target: str) -> NewLock:
    return DRIVERS[sys.argv[1]](target)


def repeat(target: str, in_flight: int, duration_ms: float, count: float) -> list[list[float]]:
    """Takes at least `count` locks, for at least that long. Returns their milliseconds, for each thread or task."""
    new_lock, names = locks_of_process(target), [f"bench/own/{os.getpid()}/{index}" for index in range(in_flight)]
    end = time.perf_counter() + duration_ms / 1000

    def work(name: str) -> list[float]:
        latencies: list[float] = []
        while (begun := time.perf_counter()) < end or len(latencies) < count / in_flight:
            with new_lock(name):
                pass
            latencies.append((time.perf_counter() - begun) * 1000)
        return latencies

    async def work_async(name: str) -> list[float]:
        latencies: list[float] = []
        while (begun := time.perf_counter()) < end or len(latencies) < count / in_flight:
            async with new_lock(name):
                pass
            latencies.append((time.perf_counter() - begun) * 1000)
        return latencies

    async def run_tasks() -> list[list[float]]:
        return await asyncio.gather(*map(work_async, names))

    if sys.argv[1] == "python-asyncio":
        return asyncio.run(run_tasks())
    with ThreadPoolExecutor(in_flight) as threads:
        return list(threads.map(work, names))


def measure(workers: list[ProcessPoolExecutor], job: dict[str, Any]) -> dict[str, float]:
    target, in_flight, window = job["target"], job["load"]["inFlight"], job["window"]

    def run_all(duration_ms: float, count: int) -> list[list[float]]:
        runs = [worker.submit(repeat, target, in_flight, duration_ms, count / len(workers)) for worker in workers]
        return [latencies for run in runs for latencies in run.result()]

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
        # The benchmark reads the CPU time of direct children, which those of a fork server are not.
        workers = workers or [ProcessPoolExecutor(1, get_context("spawn")) for _ in range(job["load"]["clients"])]
        report("measured", measure(workers, job))


if __name__ == "__main__":
    main()
