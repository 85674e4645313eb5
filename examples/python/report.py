"""A scheduled job that runs on one of several replicas, and finishes its run at shutdown. Start several copies."""

import os
import signal
import threading
from datetime import datetime

import holdfast

EVERY = int(os.environ.get("EVERY_MS", "5000")) / 1000

client = holdfast.Client.from_env()


def send_report(lease: holdfast.Lease, at: datetime) -> None:
    print(f"report for {at.isoformat()} by process {os.getpid()}, fencing token {lease.token}", flush=True)
    if not lease.wait_lost(EVERY / 2):
        print(f"process {os.getpid()} has sent the report", flush=True)


def shut_down(*_: object) -> None:
    # `close` waits for the run, which this handler may have interrupted.
    threading.Thread(target=client.close, kwargs={"grace": 20}).start()


signal.signal(signal.SIGTERM, shut_down)
signal.signal(signal.SIGINT, shut_down)
# A report that falls into a restart is skipped.
client.schedule("report", send_report, every=EVERY, catch_up=False)
