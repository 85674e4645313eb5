import unittest

from support import GRPC_SERVER, HTTP_SERVER, run

GEVENT = "from gevent import monkey; monkey.patch_all()\n"
# At a fork beside an open call, grpcio logs that it skips its fork handlers.
QUIET_GRPC = 'os.environ["GRPC_VERBOSITY"] = "ERROR"\n'
PRELUDE = """
import time, warnings, holdfast
warnings.simplefilter("ignore", DeprecationWarning)
def in_child(action):
    if (pid := os.fork()) == 0:
        try: action()
        except holdfast.HoldfastError as error: print(error)
        sys.exit()
    os.waitpid(pid, 0)
client = holdfast.Client(server)
"""


class Forks(unittest.TestCase):
    maxDiff = None

    def test_grpc_works_until_the_parent_has_made_a_call(self):
        program = """
sys.exit = lambda: os._exit(0)
in_child(lambda: print(client.holders("fork")))
with (lock := client.lock("fork")) as lease:
    in_child(lambda: lease.token)
    in_child(lambda: (client.close(), lock.__exit__(None, None, None)))
    in_child(lambda: client.holders("fork"))
    print(len(client.holders("fork")))
"""
        self.assertRegex(
            run(QUIET_GRPC + PRELUDE + program, GRPC_SERVER),
            r"^\[\]\n(lease lost: .* parent .*\n){2}client used after fork.*http://.*\n1\n$",
        )

    def test_a_child_that_ends_normally_leaves_the_stream_of_its_parent_alone(self):
        program = """
with client.lock("fork/stream", ttl=6) as lease:
    stream = client._background()._keeper._session.link.current
    for action in (lambda: None, client.close, lambda: client.lock("fork/other").acquire()):
        in_child(action)
    print(lease.wait_lost(6), stream.ended.done())
"""
        self.assertRegex(run(QUIET_GRPC + PRELUDE + program, GRPC_SERVER), r"^client used after fork.*\nFalse False\n$")

    def test_a_child_takes_its_own_locks_and_leaves_those_of_its_parent(self):
        program = """
own, kept = client.lock("fork/own"), client.lock("fork/kept")
with kept as lease:
    in_child(lambda: print(own.acquire().names, client.holders("fork/own")[0].client_name.endswith(f":{os.getpid()}")))
    in_child(lambda: kept.acquire(wait=0))
    in_child(lease.release)
    in_child(client.close)
    print(len(client.holders("fork/own")), client.holders("fork/kept")[0].token == lease.token)
"""
        for patch in ("", GEVENT):
            self.assertRegex(
                run(patch + PRELUDE + program, HTTP_SERVER),
                r"^\('fork/own',\) True\n.* is held by .*\nlease lost: .* parent .*\n0 True\n$",
            )

    def test_a_child_does_not_extend_the_lease_of_a_dead_parent(self):
        program = """
client.lock("fork/orphan", ttl=2).acquire()
watch = client.observe("fork/orphan")
next(watch)
if os.fork(): os._exit(0)
print(client.lock("fork/orphan", wait=30).acquire().names)
"""
        for patch in ("", GEVENT):
            self.assertEqual(run(patch + PRELUDE + program, HTTP_SERVER), "('fork/orphan',)\n")
        program = program.replace("print(client", f"print(holdfast.Client({HTTP_SERVER!r})")
        self.assertEqual(run(QUIET_GRPC + PRELUDE + program, GRPC_SERVER), "('fork/orphan',)\n")

    def test_grpc_under_gevent_takes_a_free_lock_without_a_stream(self):
        program = 'with client.lock("green/grpc") as lease: print(lease.wait_lost(0.01))'
        self.assertRegex(run(GEVENT + PRELUDE + program, GRPC_SERVER), "False\n$")

    def test_grpc_warns_wherever_threads_are_replaced_and_its_remedy_works(self):
        eventlet = "import warnings; warnings.simplefilter('ignore')\nimport eventlet; eventlet.monkey_patch()\n"
        for library, patch in (("gevent", GEVENT), ("eventlet", eventlet + "warnings.resetwarnings()\n")):
            output = run(f"{patch}{PRELUDE}client._background()", GRPC_SERVER)
            self.assertRegex(output, f"RuntimeWarning: gRPC under {library}.*http://")
            program = 'with client.lock("green") as lease: print(lease.wait_lost(0.01))'
            self.assertRegex(run(patch + PRELUDE + program, HTTP_SERVER), "False\n$")
