"""One table of asyncio work that raises an error, for leaders, ticks and schedules."""

import asyncio
import contextlib
import unittest
import uuid
from datetime import UTC, datetime
from unittest import mock

import holdfast
from support import PATIENCE, SERVER

CATCH_UP = holdfast.CatchUp(within=3600, since=datetime.fromtimestamp(1, UTC))


async def fail():
    await asyncio.sleep(0)
    raise OSError


async def fail_in_cleanup():
    try:
        await asyncio.Event().wait()
    finally:
        raise OSError


def group(*tasks, block=None):
    async def run():
        async with asyncio.TaskGroup() as running:
            for task in tasks:
                running.create_task(task())
            if block:
                await block()

    return run


def wrapped(inner, depth=1):
    async def run():
        try:
            await inner()
        except Exception as error:
            cause = error
        for _ in range(depth):
            wrapper = RuntimeError()
            wrapper.__cause__, cause = cause, wrapper
        raise cause

    return run


def replaced(inner):
    async def run():
        try:
            await inner()
        except* OSError:
            raise RuntimeError from None

    return run


def with_cleanup(inner, cleanup):
    async def run():
        try:
            await inner()
        finally:
            await cleanup()

    return run


def after_ignoring(first, second):
    async def run():
        with contextlib.suppress(Exception, asyncio.CancelledError):
            await first()
        await second()

    return run


async def time_out():
    async with asyncio.timeout(0):
        await asyncio.Event().wait()


# Each builds work around a step that either fails or is cancelled.
SHAPES = {
    "no group": lambda step: step,
    "wrapped, no group": wrapped,
    "task of a group": group,
    "block of a group": lambda step: group(fail_in_cleanup, block=step),
    "task beside a busy block": lambda step: group(step, block=fail_in_cleanup),
    "group in a task": lambda step: group(group(step)),
    "group in a block": lambda step: group(group(fail_in_cleanup), block=group(step)),
    "beside a group in a task": lambda step: group(step, group(fail_in_cleanup)),
    "beside a group in the block": lambda step: group(step, block=group(fail_in_cleanup)),
    "wrapped group": lambda step: wrapped(group(step)),
    "deeply wrapped group": lambda step: wrapped(group(step), depth=2000),
    "wrapped nested groups": lambda step: wrapped(group(step, wrapped(group(fail_in_cleanup)))),
    "group replaced in except*": lambda step: replaced(group(step)),
    "group in the cleanup": lambda step: with_cleanup(step, group(fail)),
    "cleanup of a failed group": lambda step: with_cleanup(group(fail), step),
    "timeout in the cleanup": lambda step: with_cleanup(group(step), time_out),
    "second group": lambda step: after_ignoring(group(fail), group(step)),
    "second group, wrapped": lambda step: after_ignoring(group(fail), wrapped(group(step))),
    "second group with a busy block": lambda step: after_ignoring(group(fail), group(step, block=fail_in_cleanup)),
}
# The name, the shape, whether the task is cancelled, and whether the client takes it to be.
TABLE = [
    *((name, shape, cancels, cancels) for name, shape in SHAPES.items() for cancels in (False, True)),
    ("ignored cancellation", lambda step: after_ignoring(step, fail), True, True),
    ("timeout in a second group", lambda step: after_ignoring(group(step), group(block=time_out)), False, False),
    ("ignored group", lambda step: after_ignoring(group(step), fail), False, False),
    ("group that is failing", lambda step: group(fail, with_cleanup(fail_in_cleanup, step)), True, True),
]


class FailedOrCancelled(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(holdfast.AsyncClient(SERVER))

    async def play(self, call, shape, cancels):
        """Runs `call` with the work in a task, and returns when that has ended."""

        async def step():
            # Lets the other tasks of the work start.
            for _ in range(5):
                await asyncio.sleep(0)
            if cancels:
                task.cancel()
            try:
                for _ in range(20):
                    await asyncio.sleep(0)
            finally:
                raise OSError

        async def caller():
            # A cancellation from before the work must not count.
            try:
                raise asyncio.CancelledError
            except asyncio.CancelledError:
                await call(lambda *_: shape(step)())

        task = asyncio.create_task(caller())
        await asyncio.wait_for(asyncio.gather(task, return_exceptions=True), PATIENCE)

    async def check_table(self, counts_as_cancelled):
        plays = (counts_as_cancelled(str(uuid.uuid4()), shape, cancels) for _, shape, cancels, _ in TABLE)
        for (name, _, cancels, expected), answer in zip(TABLE, await asyncio.gather(*plays), strict=True):
            with self.subTest(name, cancels=cancels):
                self.assertEqual(answer, expected)

    async def has_no_outcome(self, name, at):
        try:
            tick = await self.client.run_scheduled(name, mock.AsyncMock(), at=at, catch_up=CATCH_UP)
        except holdfast.OutcomeUnknownError:
            return True
        self.assertEqual(tick.reason, "claimed")
        return False

    async def test_a_leader_reports_only_a_failure(self):
        async def ends_unreported(name, shape, cancels):
            on_error = mock.Mock(side_effect=KeyError)
            await self.play(lambda lead: self.client.campaign(name, lead, on_error=on_error), shape, cancels)
            return not on_error.called

        await self.check_table(ends_unreported)

    async def test_a_tick_records_only_a_failure(self):
        async def stays_unknown(name, shape, cancels):
            options = {"at": datetime.now(UTC), "catch_up": CATCH_UP}
            await self.play(lambda work: self.client.run_scheduled(name, work, **options), shape, cancels)
            return await self.has_no_outcome(name, options["at"])

        await self.check_table(stays_unknown)

    async def test_a_schedule_records_only_a_failure(self):
        async def stays_unknown(name, shape, cancels):
            at = datetime.now(UTC).replace(second=0, microsecond=0)
            options = {"cron": f"{at.minute} {at.hour} * * *", "time_zone": "UTC", "catch_up": CATCH_UP}
            options["on_error"] = lambda *_: asyncio.current_task().cancel()
            await self.play(lambda work: self.client.schedule(name, work, **options), shape, cancels)
            return await self.has_no_outcome(name, at)

        await self.check_table(stays_unknown)

    async def test_a_leader_that_ignored_a_failed_group_rejoins_after_a_loss(self):
        async def lead(term):
            terms.append(term)
            if len(terms) == 1:
                with contextlib.suppress(ExceptionGroup):
                    await group(fail)()
                term._state.lose("expired", "has expired")
                try:
                    if is_waiting:
                        await asyncio.Event().wait()
                finally:
                    term.check()

        for is_waiting in (False, True):
            terms = []
            await self.client.campaign(str(uuid.uuid4()), lead)
            self.assertEqual((len(terms), asyncio.current_task().cancelling()), (2, 0), is_waiting)

    async def test_a_leader_ends_when_on_error_cancels_its_task(self):
        lead = mock.AsyncMock(side_effect=[OSError, None])
        task = asyncio.create_task(self.client.campaign(str(uuid.uuid4()), lead, on_error=lambda _: task.cancel()))
        await asyncio.wait([task], timeout=PATIENCE)
        self.assertEqual((task.cancelled(), lead.await_count), (True, 1))
