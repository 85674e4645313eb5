"""Implements `run_partitions`: runs the application's work, in a thread or a task, for each partition that is owned.

A partition is a named part of a job, owned through a lease. `PartitionWorker` decides which ones this process owns.
"""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

from .._errors import HoldfastError
from .._locks.lease import AsyncLease, BaseLease, Lease, LeaseState
from .._locks.lock import refuse_deferred
from .._runtime.clock import Stopwatch
from .._runtime.future import awaitable
from .partitions import PartitionWorker

MAX_RETRY_DELAY = 30.0
PULSE_INTERVAL = 0.1


class Runs:
    """The successive runs of one partition's work."""

    def __init__(self, worker: PartitionWorker, partition: str, lease: BaseLease, retry_delay: float) -> None:
        self._worker = worker
        self._partition = partition
        self._lease = lease
        self._retry_delay = retry_delay
        self._failures = 0
        self.delay = retry_delay

    def __enter__(self) -> None:
        self._started = Stopwatch()

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        """Reports the error of a run, and sets the delay before the next one."""
        # The delay doubles with each failure in a row. The count starts over after a success or a long run.
        self._failures = 0 if error is None else self._failures + 1 if self._started.elapsed < MAX_RETRY_DELAY else 1
        self.delay = min(self._retry_delay * 2 ** min(max(0, self._failures - 1), 30), MAX_RETRY_DELAY)
        if isinstance(error, asyncio.CancelledError):
            if not self._lease.should_stop:
                failure = HoldfastError("work cancelled: the function raised CancelledError while it should have run")
                failure.__cause__ = error
                self._worker.report(failure, self._partition)
        elif error is not None and not isinstance(error, Exception):
            # `SystemExit` and its like end the worker, whose call raises them.
            self._worker.fail(error)
            self._lease._state.ask_to_stop()
        # A loss is reported when the lease is released.
        elif error is not None and error is not self._lease._state.error():
            self._worker.report(error, self._partition)
        # Every other error has been handled above, and is suppressed so that the loop of runs goes on.
        return not isinstance(error, GeneratorExit)


def run_in_threads(
    worker: PartitionWorker, work: Callable[[str, Lease], object], stop: threading.Event | None, retry_delay: float
) -> None:
    def run(partition: str, lease: Lease) -> None:
        runs, lease._state.owner = Runs(worker, partition, lease, retry_delay), threading.current_thread()
        try:
            while not lease.should_stop:
                with runs:
                    refuse_deferred(work(partition, lease))
                lease.wait_stop(runs.delay)
        except BaseException as error:
            worker.fail(error)
        finally:
            if loss := lease._release():
                worker.report(loss, partition)

    threads: list[threading.Thread] = []
    try:
        while worker.is_active and not (stop and stop.is_set()):
            threads = [thread for thread in threads if thread.is_alive()]
            granted = worker.make_pass()
            try:
                while granted:
                    partition, state = granted[-1]
                    state.thread = threading.Thread(target=run, args=[partition, Lease(state)], name=state.label)
                    state.thread.start()
                    # A partition leaves `granted` only once its thread runs, so that `finally` releases the others.
                    threads.append(granted.pop()[1].thread)
            finally:
                _stop_unstarted(granted)
            time.sleep(worker.pause())
    finally:
        worker.leave()
        for thread in threads:
            thread.join()
    worker.raise_failure()


def _stop_unstarted(granted: list[tuple[str, LeaseState]]) -> None:
    """Releases the partitions for which no thread could be started."""
    for _, state in granted:
        # Until a thread is created for the partition, `state.thread` is the thread that requested the lock.
        if state.thread is threading.current_thread() or state.thread.ident is None:
            state.give_up()


async def run_in_tasks(
    worker: PartitionWorker,
    work: Callable[[str, AsyncLease], Awaitable[object]],
    stop: asyncio.Event | None,
    retry_delay: float,
) -> None:
    async def run(partition: str, lease: AsyncLease) -> None:
        task = asyncio.current_task()
        assert task is not None
        runs, lease._state.owner = Runs(worker, partition, lease, retry_delay), task
        while not lease.should_stop:
            with runs:
                try:
                    refuse_deferred(await work(partition, lease))
                except asyncio.CancelledError:
                    # If all tasks are being cancelled, as at the end of `asyncio.run`, the worker stops meanwhile.
                    await asyncio.sleep(0)
                    raise
            # A cancellation from elsewhere must not make timeouts in the next run fail as cancelled.
            while task.uncancel():
                pass
            await lease.wait_stop(runs.delay)

    async def own(partition: str, lease: AsyncLease) -> None:
        """Cancels the work when it should stop, and releases the lease only after the work has ended."""
        task = asyncio.create_task(run(partition, lease))
        awaitable(lease._state.should_stop).add_done_callback(lambda _: task.cancel())
        try:
            await outlast({task}, on_cancel=lease._state.ask_to_stop)
        finally:
            if loss := await lease._release():
                worker.report(loss, partition)

    def start(partition: str, state: LeaseState) -> None:
        tasks.add(task := asyncio.create_task(own(partition, AsyncLease(state))))
        # A task that is cancelled before its start runs no `finally`.
        task.add_done_callback(lambda _: state.give_up())
        task.add_done_callback(tasks.discard)

    tasks: set[asyncio.Task[None]] = set()
    pulse = Pulse()
    worker.blocked_for = pulse.silence
    try:
        while worker.is_active and not (stop and stop.is_set()):
            for partition, state in worker.make_pass():
                start(partition, state)
            await asyncio.sleep(worker.pause())
    finally:
        worker.leave()
        try:
            await outlast(tasks)
        finally:
            pulse.stop()
    worker.raise_failure()


async def outlast(tasks: set[asyncio.Task[Any]], on_cancel: Callable[[], object] = lambda: None) -> None:
    """Waits for the tasks to end, and only then passes on a cancellation."""
    cancellation = None
    while not all(task.done() for task in tasks):
        try:
            await asyncio.wait(tasks)
        except asyncio.CancelledError as error:
            cancellation = error
            on_cancel()
    if cancellation:
        raise cancellation


class Pulse:
    """The event loop's heartbeat. Without it, the client's thread would extend the leases of blocked work forever."""

    def __init__(self) -> None:
        self._beat()

    def silence(self) -> float:
        return self._last.elapsed

    def stop(self) -> None:
        self._timer.cancel()

    def _beat(self) -> None:
        self._last = Stopwatch()
        self._timer = asyncio.get_running_loop().call_later(PULSE_INTERVAL, self._beat)
