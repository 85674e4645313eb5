import json
import unittest
from pathlib import Path

import holdfast
from holdfast._locks.sequencer import Grant, Protected, format_sequencer, read_sequencer
from holdfast.postgres import fence
from support import SERVER

VECTORS = json.loads((Path(__file__).parents[2] / "go/testdata/sequencers.json").read_bytes())


def grant_of(vector):
    is_shared = vector["mode"] == "shared"
    token = int(vector["token"])
    return Grant(vector["namespace"], vector["names"], is_shared, token, vector["slots"], vector["ttlMs"])


def protected_by(vector):
    return {"semaphore": vector["names"][0]} if vector.get("slots") else {"lock": vector["names"]}


class Sequencer(unittest.TestCase):
    def test_it_is_written_and_read_as_in_the_other_languages(self):
        for vector in VECTORS["written"]:
            self.assertEqual(format_sequencer(grant_of(vector)), vector["text"])
        for vector in VECTORS["accepted"]:
            protected = Protected(**protected_by(vector))
            self.assertEqual(read_sequencer(vector["text"], protected, vector["namespace"]), grant_of(vector))

    def test_a_bad_value_is_refused_before_any_sql(self):
        for vector in VECTORS["refused"]:
            with self.assertRaisesRegex(ValueError, vector["why"]):
                fence(None, vector["text"], lock=vector["names"], namespace=vector["namespace"])
        for vector in VECTORS["accepted"]:
            text = vector["text"]
            self.assertRaisesRegex(TypeError, "invalid name", fence, None, text)
            for bad in (None, text.replace(".end", f"~{'A' * 24_576}.end"), *(text[:n] for n in range(len(text)))):
                with self.assertRaisesRegex(ValueError, "invalid sequencer"):
                    fence(None, bad, **protected_by(vector), namespace=vector["namespace"])

    def test_a_receiver_refuses_the_other_kind(self):
        lock, permits = "hfs1.ZGVmYXVsdA.x.7.30000..YQ.end", "hfs1.ZGVmYXVsdA.x.7.30000.0~3.YQ.end"
        self.assertEqual(holdfast.check_sequencer(lock, lock="a"), 7)
        self.assertEqual(holdfast.check_sequencer(permits, semaphore="a"), (7, [0, 3]))
        self.assertRaisesRegex(ValueError, "not for a lock", fence, None, permits, lock="a")
        self.assertRaisesRegex(ValueError, "not for permits", fence, None, lock, semaphore="a")
        self.assertRaisesRegex(ValueError, "malformed", fence, None, {"a": 7}, lock="a")
        self.assertRaisesRegex(TypeError, "either", fence, None, lock, lock="a", semaphore="a")

    def test_only_a_held_lease_has_one(self):
        with holdfast.Client(SERVER, namespace="shop") as client:
            with client.semaphore("sent", 1, ttl=20) as lease:
                self.assertEqual(lease.sequencer, f"hfs1.c2hvcA.x.{lease.token}.20000.0.c2VudA.end")
                checked = holdfast.check_sequencer(lease.sequencer, semaphore="sent", namespace="shop")
                self.assertEqual(checked, (lease.token, [0]))
            self.assertRaises(holdfast.LeaseLostError, lambda: lease.sequencer)
            with client.lock("read", shared=True) as reader, self.assertRaisesRegex(ValueError, "shared"):
                holdfast.check_sequencer(reader.sequencer, lock="read", namespace="shop")
