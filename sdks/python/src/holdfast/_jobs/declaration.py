"""Tells the servers a job's schedule, so that they notice if the job stops. client/src/jobs/README.md has the rules."""

import contextlib
import random

from .._runtime.future import Future
from .._runtime.loop import sleep, wait
from .._transport.endpoint import Call
from .._transport.transport import Transport
from ..v1.schedule_service_pb2 import DeclareJobRequest

DAY = 86_400.0
# A failed declaration is repeated after one to two times this.
RETRY_PAUSE = 120.0
# A server stores one declaration at a time, so a fleet that starts has to queue.
TIMEOUT = 30.0


async def keep_declared(request: DeclareJobRequest, started: Future[None], transport: Transport) -> None:
    """Declares a job once it has started, and then daily. Runs on the client's loop until it is cancelled."""
    await wait(started)
    while True:
        with transport.declarations.ticket() as turn:
            await wait(turn)
            is_stored = await _declare(request, transport)
        await sleep(DAY if is_stored else RETRY_PAUSE * random.uniform(1, 2))


async def _declare(request: DeclareJobRequest, transport: Transport) -> bool:
    """Bypasses `Transport.call`, which would log a failure and leave the server."""
    with contextlib.suppress(Exception):
        response, end = transport.start(transport.route, Call(request, TIMEOUT, {}, None))
        try:
            return await wait(response, TIMEOUT) and not response.exception()
        finally:
            end()
    return False
