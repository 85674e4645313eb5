"""Locks and `client.once` inside Django's atomic blocks. python-recipes.test.ts has the web requests."""

import unittest

from support import run

# Django's settings are global, so each test has a process of its own.
SITE = """
import django, holdfast, unittest, uuid
from django.conf import settings
from django.db import transaction
client, name = holdfast.Client(server), str(uuid.uuid4())
with client.lock(name): pass  # Django has no settings yet.
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(DATABASES={"default": database, "other": {**database}})
django.setup()
check = unittest.TestCase()
def use(lock):
    with lock: pass
CALLS = [
    lambda **options: use(client.lock(name, **options)),
    lambda **options: client.lock([name, "other"], **options)(lambda: None)(),
    lambda **options: client.lock(name, **options).acquire().release(),
    lambda **options: client.lock(name, **options).try_acquire().release(),
    lambda **options: client.once(name, lambda _: None, **options),
]
"""


class Django(unittest.TestCase):
    def test_an_exclusive_lock_and_once_need_the_keyword_in_a_transaction_of_any_database(self):
        program = """
for alias in ("default", "other"):
    with transaction.atomic(alias):
        for call in CALLS:
            check.assertRaisesRegex(RuntimeError, "inside atomic.*non_atomic_requests.*inside_atomic=True", call)
            call(inside_atomic=True)
        check.assertRaisesRegex(RuntimeError, "inside atomic", client.run_scheduled, name, check.fail, every=0.01)
        use(client.lock(name, shared=True))
        use(client.semaphore(f"{name}/pool", 2))
        check.assertFalse(transaction.get_rollback(alias))
        transaction.on_commit(lambda: print(len([call() for call in CALLS])), alias)
"""
        self.assertEqual(run(SITE + program), "5\n5\n")

    def test_the_transaction_of_a_test_case_does_not_count(self):
        program = """
from django.test import TestCase
class Test(TestCase):
    def test(self):
        with self.assertNumQueries(0):
            for call in CALLS: call()
        with transaction.atomic():
            self.assertRaisesRegex(RuntimeError, "inside atomic", CALLS[0])
        transaction.set_rollback(True)
        CALLS[0]()
        self.assertTrue(transaction.get_rollback())
unittest.main(argv=["", "Test"])
"""
        self.assertRegex(run(SITE + program), r"Ran 1 test.*\n\nOK")
