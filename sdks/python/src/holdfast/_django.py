"""Refuses a lock or a record that would end before Django commits the work. Django is never imported here.

Keeping the lock until the commit is no alternative: Django has no hook for a rollback, which would leave it taken.
"""

import sys

LOCK_IN_ATOMIC = (
    "lock inside atomic(): it would be released before Django commits, which loses updates. Put atomic() inside the "
    "lock, and take several locks before it, as in client.lock([a, b]). With ATOMIC_REQUESTS, decorate the view with "
    "@transaction.non_atomic_requests. If the lock protects nothing in this transaction, pass inside_atomic=True to "
    "client.lock"
)
ONCE_IN_ATOMIC = (
    "client.once inside atomic(): it would record work that Django can still roll back. For work in the database, use "
    "holdfast.postgres.once. Otherwise put atomic() inside the work, and with ATOMIC_REQUESTS decorate the view with "
    "@transaction.non_atomic_requests. If the work writes nothing in this transaction, pass inside_atomic=True"
)


def refuse_atomic_block(message: str) -> None:
    """Raises `RuntimeError` if this thread is in an atomic block of any database, other than that of a `TestCase`."""
    atomic = getattr(sys.modules.get("django.db.transaction"), "atomic", None)
    if atomic is None or not sys.modules["django.conf"].settings.configured:
        return
    # Without this option, Django loads the backend of every database, also of those that are never used.
    options = {"initialized_only": True} if sys.modules["django"].VERSION >= (4, 1) else {}
    for connection in sys.modules["django.db"].connections.all(**options):
        if connection.in_atomic_block:
            try:
                # Django knows which blocks belong to a test. Without a savepoint, this sends no statement.
                with atomic(connection.alias, savepoint=False, durable=True):
                    pass
            except RuntimeError:
                raise RuntimeError(message) from None
