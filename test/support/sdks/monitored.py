"""A service under monitoring agents, which export nothing. usage: monitored.py AGENT,… ADDRESS [CA]

Holds one lock while it waits for another and watches a third. Prints "restart" when the server should restart, and
continues at a line of input. Ends with a line of JSON that lists the traces of its calls and frames.
"""

import contextlib
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc._channel
import holdfast
import sentry_sdk
from holdfast._session.stream import Stream
from opentelemetry import trace
from opentelemetry.instrumentation.grpc import GrpcInstrumentorClient
from opentelemetry.instrumentation.threading import ThreadingInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from sentry_sdk.integrations.grpc import GRPCIntegration
from sentry_sdk.transport import Transport

agents, address, *ca = sys.argv[1:]
# The name of the request that each trace id belongs to.
requests = {}
calls = set()


class Nowhere(Transport):
    def capture_envelope(self, envelope):
        pass


if "Sentry" in agents:
    sentry_sdk.init("http://key@127.0.0.1/1", transport=Nowhere, traces_sample_rate=1, integrations=[GRPCIntegration()])
if "OpenTelemetry" in agents:
    trace.set_tracer_provider(TracerProvider())
    GrpcInstrumentorClient().instrument()
    ThreadingInstrumentor().instrument()


def current_traces():
    return f"{trace.get_current_span().get_span_context().trace_id:032x} {sentry_sdk.get_traceparent()}"


@contextlib.contextmanager
def request(name):
    with sentry_sdk.isolation_scope():
        sentry_sdk.new_trace()
        with sentry_sdk.start_span(name=name), trace.get_tracer("service").start_as_current_span(name):
            requests.update({text[:32]: name for text in current_traces().split() if text[:32].strip("0")})
            yield


def note(what, traces):
    calls.add((what, *sorted({name for id, name in requests.copy().items() if id in traces})))


def record(owner, method):
    """Notes the requests whose traces a call carries or runs in, below any interceptor."""
    send = getattr(owner, method)

    def recording(self, message, *args, **options):
        note(type(message).__name__, f"{options.get('metadata')} {current_traces()}")
        return send(self, message, *args, **options)

    setattr(owner, method, recording)


record(grpc._channel._UnaryUnaryMultiCallable, "future")
record(grpc._channel._UnaryStreamMultiCallable, "__call__")
record(grpc._channel._StreamStreamMultiCallable, "__call__")
queue = Stream.queue


def queue_and_record(stream, frame):
    kind = frame.WhichOneof("kind")
    what = f"acquire {frame.acquire.resources[0].name}" if kind == "acquire" else kind
    note(what, f"{frame.acquire.traceparent} {current_traces()}")
    queue(stream, frame)


Stream.queue = queue_and_record


def await_extension(lease):
    previous = lease.remaining
    while (remaining := lease.remaining) <= previous:
        lease.check()
        previous = remaining
        time.sleep(0.01)


def wait_for_export():
    with request("waiter"), client.lock("export", wait=120):
        pass


client = holdfast.Client(address, tls=holdfast.Tls(ca=ca[0]) if ca else None)
with client, ThreadPoolExecutor() as pool:
    with request("first"):
        client.lock("warm-up").acquire().release()
    with request("watcher"):
        watch = client.watch("signal")
    with request("holder"):
        lease = client.lock("export", ttl=15).acquire()
    waiter = pool.submit(wait_for_export)
    await_extension(lease)
    print("restart")
    input()
    with request("signaller"), client.lock("signal") as signal:
        next(state for state in watch if state.holder and state.holder.token == signal.token)
    watch.close()
    await_extension(lease)
    assert not waiter.done()
    lease.release()
    waiter.result()
print(json.dumps(sorted(calls)))
