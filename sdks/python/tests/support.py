import os
import subprocess
import sys
import time
from unittest import mock

from holdfast._runtime import clock as _clock

# The gRPC or the HTTP address of a real server.
SERVER = os.environ["TEST_SERVER"]
HTTP_SERVER = os.environ["TEST_HTTP_SERVER"]
GRPC_SERVER = os.environ["TEST_GRPC_SERVER"]
PATIENCE = 60


def clocks(monotonic=0, wall=0):
    """Shifts the clocks that the SDK reads."""
    shifted = {"monotonic": lambda: time.monotonic() + monotonic, "wall": lambda: time.time() + wall}
    return mock.patch.multiple(_clock, **shifted)


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.01)


def run(program, server=SERVER):
    """Runs a program that gets `server`, and returns what it printed to both streams."""
    command = [sys.executable, "-uc", f"import os, sys\nserver = sys.argv[1]\n{program}", server]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE)
    assert result.returncode == 0, result.stdout
    return result.stdout
