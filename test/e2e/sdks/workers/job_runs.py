"""The steps `run`, `schedule`, `act` and `end` for Python. test/e2e/sdks/README.md describes them."""

import asyncio
import contextlib
import threading
import time

import holdfast


class JobRuns:
    """One job with a client of its own. Only its first run can follow `acts`."""

    def __init__(self, step, client, emit, reporting, error):
        self.acts, self.tasks, self.runs = [], [], 0
        self.step, self.name, self.grace = step, step["name"], step.get("grace", 60)
        self.emit, self.reporting, self.error = emit, reporting, error
        self.client, self.is_async = client, isinstance(client, holdfast.AsyncClient)

    def run(self, options):
        def blocking():
            with self.reporting("done", name=self.name) as fields:
                fields["outcome"] = self.client.run_scheduled(self.name, self.work, **options).reason or "ran"

        async def suspending():
            with self.reporting("done", name=self.name) as fields:
                tick = await self.client.run_scheduled(self.name, self.work_async, **options)
                fields["outcome"] = tick.reason or "ran"

        self.start(suspending if self.is_async else blocking)

    def schedule(self, options):
        def on_error(error, _):
            with self.reporting("error", name=self.name):
                raise error

        def blocking():
            with self.reporting("done", name=self.name):
                self.client.schedule(self.name, self.work, **options)

        async def suspending():
            with self.reporting("done", name=self.name) as fields:
                try:
                    await self.client.schedule(self.name, self.work_async, **options)
                except asyncio.CancelledError:
                    fields["outcome"] = "cancelled"

        options.update(cron=self.step.get("cron"), time_zone=self.step.get("timeZone"), on_error=on_error)
        if options["cron"] and not self.step.get("omitsCatchUp"):
            options.setdefault("catch_up", False)
        self.start(suspending if self.is_async else blocking)

    def end(self):
        def blocking():
            self.client.close(self.grace)
            self.emit("closed", name=self.name)

        async def suspending():
            await self.client.close(self.grace)
            self.emit("closed", name=self.name)

        self.start(suspending if self.is_async else blocking)

    def start(self, function, *arguments):
        if self.is_async:
            self.tasks.append(asyncio.create_task(function(*arguments)))
        else:
            threading.Thread(target=function, args=arguments, daemon=True).start()

    def work(self, lease, at):
        for pause in self.follow(lease, at):
            time.sleep(pause)

    async def work_async(self, lease, at):
        for pause in self.follow(lease, at):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(pause)

    def follow(self, lease, at):
        """Yields whenever the run must pause."""
        tick = {"name": self.name, "at": round(at.timestamp() * 1000)}
        self.emit("held", **tick, token=str(lease.token))
        self.runs += 1
        if self.step.get("work") == "fail":
            raise self.error
        if self.runs == 1 and (self.step["step"] == "run" or self.step.get("work") == "acts"):
            try:
                yield from self.take_acts(lease)
            except KeyboardInterrupt:
                self.emit("acted", name=self.name)
                yield from self.take_acts(lease)
        else:
            yield self.step.get("lasts", 0)
            self.emit("freed", **tick)

    def take_acts(self, lease):
        while True:
            yield from until(lambda: self.acts)
            match self.acts.pop(0):
                case "return":
                    return
                case "throw":
                    raise self.error
                case "close":
                    self.start(self.client.close, self.grace)
                    yield from until(self.client._background().closing.done)
                case "leave":
                    self.start(self.client.__aexit__ if self.is_async else self.client.__exit__)
                case "cancel" if self.is_async:
                    self.tasks[0].cancel()
                    yield 0
                case "cancel":
                    raise KeyboardInterrupt
                case "await-revocation":
                    yield from until(lambda: lease.revoke_requested)
                case "await-loss":
                    yield from until(lambda: lease.remaining == 0)
                case "await-stop":
                    yield from until(lambda: lease.should_stop)
            self.emit("acted", name=self.name)


def until(condition):
    while not condition():
        yield 0.05
