"""The worker of the conformance suite for the Python SDK. test/e2e/sdks/README.md describes its protocol."""

import asyncio
import contextlib
import json
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import holdfast
from holdfast import postgres
from job_runs import JobRuns

job = json.loads(sys.argv[1])
name = (job["names"] or [None])[0]
terms = {"ttl": job["ttl"], "value": job.get("value", ""), "max_hold": job.get("maxHold")}
# The steps from the input, and then None.
steps = queue.SimpleQueue()
job_runs = {}
printing = threading.Lock()
INSERT = "insert into writes (writer) values (%s)"


class WorkError(Exception):
    pass


OUTCOMES = {
    holdfast.HeldError: "held",
    holdfast.LeaseLostError: "lost",
    holdfast.UnavailableError: "unavailable",
    holdfast.InProgressError: "in-progress",
    holdfast.KeyReusedError: "reused",
    holdfast.OutcomeUnknownError: "unknown",
    holdfast.ResultMissingError: "missing",
    holdfast.NothingDoneError: "nothing-done",
    holdfast.FinalError: "final",
    holdfast.HoldfastError: "refused",
    ValueError: "refused",
    WorkError: "failed",
    KeyboardInterrupt: "cancelled",
}


def emit(event, **fields):
    with printing:
        print(json.dumps({"event": event, **fields}), flush=True)


@contextlib.contextmanager
def reporting(event, **fields):
    """Emits an event with the outcome of the block, and with the fields that the block adds."""
    fields["outcome"] = "ok"
    try:
        yield fields
    except tuple(OUTCOMES) as error:
        outcome = next(outcome for kind, outcome in OUTCOMES.items() if isinstance(error, kind))
        fields["outcome"] = "closed" if str(error).startswith("client closed") else outcome
        fields.update(message=str(error), how=getattr(error, "how", None))
        if outcome == "final":
            fields.update(result=error.data, replayed=error.replayed)
    emit(event, **fields)


@contextlib.contextmanager
def taking(step):
    """Reports the outcome of a step, or lets its error escape inside another one."""
    if not step.get("escapes"):
        with reporting("done") as fields:
            yield fields
        return
    try:
        yield {}
    except Exception as error:
        raise WorkError from error


def connect(client_type, server=None):
    if job.get("fromEnv"):
        return client_type.from_env(name=job["name"])
    tls = holdfast.Tls(ca=job["ca"], cert=job.get("cert"), key=job.get("key")) if "ca" in job else None
    options = {"namespace": job.get("namespace", "default"), "tls": tls, "token": job.get("token")}
    if job.get("preferFirst"):
        options["prefer_first"] = True
    return client_type(server or job["servers"], name=job["name"], **options)


def lock(client):
    options = {**terms, "wait": job["wait"], "hold_least": job.get("holdLeast")}
    if "permits" in job:
        options.update(permits=job.get("weight", 1), resizable=job.get("resizable", False))
        return client.semaphore(name, job["permits"], **options)
    return client.lock(job["names"], shared=job.get("shared", False), **options)


def steps_under(lease):
    """Yields each step, or None if there is none yet. Reports the last moment at which the lease was valid."""
    emit("held", token=str(lease.token), leaseId=lease.id, slots=list(lease.slots))
    trusted_at, was_revoked = 0, False
    try:
        while True:
            now = time.time() * 1000
            trusted_at = now if lease.remaining > 0 else trusted_at
            if lease.revoke_requested and not was_revoked:
                was_revoked = True
                emit("revoked")
            if steps.empty():
                yield None
            elif step := steps.get():
                yield step
            else:
                return
    finally:
        emit("stopped", trustedAt=trusted_at)


def await_loss(lease):
    emit("held")
    valid_until = 0
    while lease.remaining > 0:
        valid_until = max(valid_until, time.time() + lease.remaining)
        time.sleep(0.02)
    emit("lost", validUntil=valid_until * 1000)


def emit_holders(holders):
    rows = [[h.client_name, h.value, str(h.token), h.lease_id, h.shared, h.slot, h.remaining > 0] for h in holders]
    emit("holders", holders=rows)


def record(step, lease):
    with open(job["file"], "a") as file:
        file.write(f"{step} {lease.token} {job['name']}\n")


def tick_options(step):
    def date(ms):
        return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)

    options = {"at": date(step["at"])} if "at" in step else {"every": step.get("every")}
    if "within" in step:
        since, if_unknown = date(step.get("since", 0)), step.get("ifUnknown", "fail")
        options["catch_up"] = holdfast.CatchUp(within=step["within"], since=since, if_unknown=if_unknown)
    return {**options, "tolerance": step.get("tolerance", 20), "ttl": step.get("ttl"), "max_hold": step.get("maxHold")}


def take_in_background(step):
    """Returns whether the step is one that the worker does not wait for."""
    if step["step"] == "schedule" or (step["step"] == "run" and step["name"] not in job_runs):
        client = connect(holdfast.AsyncClient if job["sdk"] == "asyncio" else holdfast.Client, step.get("server"))
        job_runs[step["name"]] = JobRuns(step, client, emit, reporting, WorkError)
    match step["step"]:
        case "run":
            job_runs[step["name"]].run(tick_options(step))
        case "schedule":
            job_runs[step["name"]].schedule(tick_options(step))
        case "act":
            job_runs[step["name"]].acts.append(step["act"])
        case "end":
            job_runs[step["name"]].end()
        case _:
            return False
    return True


def tick_work(step):
    """Returns a function whose result the asyncio worker awaits."""

    def work(lease, _):
        if step.get("work") == "fail":
            raise WorkError("the work failed")
        hangs = step.get("work") == "hang"
        if hangs:
            emit("held")
        return lease.wait_lost(3600 if hangs else 0)

    return work


def once_options(step, wrap):
    def work(_):
        if step.get("work") == "final":
            raise holdfast.FinalError("declined", step.get("result"))
        if step.get("work") == "nothing-done":
            raise holdfast.NothingDoneError("nothing done")
        if step.get("work") == "fail":
            raise WorkError
        return [int(step["id"]), step["result"]] if "id" in step else step.get("result")

    if_unknown = step.get("ifUnknown", "fail")
    return {
        "work": wrap(work),
        "fingerprint": step.get("fingerprint"),
        "if_unknown": wrap(lambda _: holdfast.Done(step["result"])) if if_unknown == "done" else if_unknown,
        "wait": step.get("wait", job["wait"]),
    }


def once_fields(step, answer):
    if "id" not in step:
        return vars(answer)
    return {"id": repr(answer.result[0]), "result": answer.result[1], "replayed": answer.replayed}


@contextlib.contextmanager
def owning(partition):
    emit("owned", partition=partition)
    try:
        yield
    finally:
        emit("freed", partition=partition)


def protected(step):
    return {"semaphore" if step.get("isSemaphore") else "lock": step.get("name"), "namespace": step.get("namespace")}


def run_blocking(client, outside):
    def take(step, lease):
        with taking(step) as fields:
            if step["step"] == "write":
                import psycopg

                with psycopg.connect(step["database"]) as database:
                    postgres.fence(database.cursor(), step.get("sequencer", lease), **protected(step))
                    database.execute(INSERT, [job["name"]])
            elif step["step"] == "lock":
                client.lock(step["name"]).acquire().release()
            elif step["step"] == "release":
                lease.release()
            elif step["step"] == "close":
                outside.submit(client.close, step["grace"])
                outside.submit(lambda: client.lock(name).acquire()).result()
            elif step["step"] == "tick":
                tick = client.run_scheduled(step["name"], tick_work(step), **tick_options(step))
                fields["outcome"] = tick.reason or "ran"
            else:
                answer = client.once(step["key"], **once_options(step, lambda function: function))
                fields.update(once_fields(step, answer))

    def hold(lease):
        with contextlib.closing(steps_under(lease)) as given:
            for step in given:
                if step:
                    take(step, lease)
                elif lease.wait_lost(0.02):
                    break
        if job.get("lingers"):
            steps.get()

    def take_turns():
        for _ in range(job["rounds"]):
            with lock(client) as lease:
                record("enter", lease)
                time.sleep(0.001)
                record("leave", lease)

    def own(partition, lease):
        with owning(partition):
            lease.wait_stop()

    if job["command"] == "hold":
        with lock(client) as lease:
            hold(lease)
    elif job["command"] == "outstay":
        await_loss(lease := lock(client).acquire())
        while step := steps.get():
            take(step, lease)
    elif job["command"] == "campaign":
        client.campaign(name, hold, **terms)
    elif job["command"] == "steps":
        emit("started")
        while step := steps.get():
            if not take_in_background(step):
                take(step, None)
    elif job["command"] == "holders":
        emit_holders(client.holders(name))
    elif job["command"] == "partitions":
        stop = threading.Event()
        outside.submit(steps.get).add_done_callback(lambda _: stop.set())
        client.run_partitions(name, job["partitions"], own, ttl=job["ttl"], stop=stop)
    else:
        with client.lock(f"{name}/{job['name']}", ttl=job.get("keptTtl")), ThreadPoolExecutor(job["tasks"]) as pool:
            tasks = [pool.submit(take_turns) for _ in range(job["tasks"])]
            emit("started")
            for task in tasks:
                task.result()


def as_coroutine(function):
    async def call(*arguments):
        return function(*arguments)

    return call


async def run_async(client, closing):
    async def take(step, lease):
        with taking(step) as fields:
            if step["step"] == "write":
                import psycopg

                async with await psycopg.AsyncConnection.connect(step["database"]) as database:
                    await postgres.fence_async(database, step.get("sequencer", lease), **protected(step))
                    await database.execute(INSERT, [job["name"]])
            elif step["step"] == "lock":
                await (await client.lock(step["name"]).acquire()).release()
            elif step["step"] == "release":
                await lease.release()
            elif step["step"] == "close":
                closing.append(asyncio.create_task(client.close(step["grace"])))
                await asyncio.create_task(wait_outside())
            elif step["step"] == "tick":
                tick = await client.run_scheduled(step["name"], tick_work(step), **tick_options(step))
                fields["outcome"] = tick.reason or "ran"
            else:
                try:
                    fields.update(once_fields(step, await client.once(step["key"], **once_options(step, as_coroutine))))
                except asyncio.CancelledError:
                    asyncio.current_task().uncancel()
                    fields["outcome"] = "cancelled"

    async def wait_outside():
        await client.lock(name).acquire()

    async def hold(lease):
        try:
            with contextlib.closing(steps_under(lease)) as given:
                for step in given:
                    await (take(step, lease) if step else asyncio.sleep(0.02))
        finally:
            if job.get("lingers"):
                await asyncio.to_thread(steps.get)

    async def take_turns():
        for _ in range(job["rounds"]):
            async with lock(client) as lease:
                record("enter", lease)
                await asyncio.sleep(0.001)
                record("leave", lease)

    async def own(partition, _):
        with owning(partition):
            await asyncio.Event().wait()

    if job["command"] == "hold":
        async with lock(client) as lease:
            await hold(lease)
    elif job["command"] == "outstay":
        lease = await lock(client).acquire()
        await asyncio.to_thread(await_loss, lease)
        while step := await asyncio.to_thread(steps.get):
            await take(step, lease)
    elif job["command"] == "campaign":
        await client.campaign(name, hold, **terms)
    elif job["command"] == "steps":
        emit("started")
        while step := await asyncio.to_thread(steps.get):
            if not take_in_background(step):
                await take(step, None)
    elif job["command"] == "holders":
        emit_holders(await client.holders(name))
    elif job["command"] == "partitions":
        stop = asyncio.Event()
        end_of_input = asyncio.create_task(asyncio.to_thread(steps.get))
        end_of_input.add_done_callback(lambda _: stop.set())
        await client.run_partitions(name, job["partitions"], own, ttl=job["ttl"], stop=stop)
    else:
        async with client.lock(f"{name}/{job['name']}", ttl=job.get("keptTtl")):
            tasks = asyncio.gather(*(take_turns() for _ in range(job["tasks"])))
            emit("started")
            await tasks


async def main_async():
    closing = []
    async with connect(holdfast.AsyncClient) as client:
        try:
            await run_async(client, closing)
        finally:
            await asyncio.gather(*closing)


def read_steps():
    # Unbuffered, because the lock of a buffer would block the end of the interpreter.
    with open(0, "rb", buffering=0) as stdin:
        for line in stdin:
            steps.put(json.loads(line))
    steps.put(None)


threading.Thread(target=read_steps, daemon=True).start()
with reporting("ended"):
    if job["sdk"] == "asyncio":
        asyncio.run(main_async())
    else:
        with connect(holdfast.Client) as blocking_client, ThreadPoolExecutor() as other_threads:
            run_blocking(blocking_client, other_threads)
