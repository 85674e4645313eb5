"""A Django site around the manual's recipe. It reports how many hold an order's lock when the order is committed."""

import asyncio
import contextlib
import json
import os
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import django.conf
import django.core.asgi
import django.http
import django.urls
import holdfast
from django.db import DatabaseError, connection, migrations, models, transaction
from holdfast.postgres import RECORDS_SCHEMA

database = {"ENGINE": "django.db.backends.postgresql", **json.loads(os.environ["DATABASE"])}
django.conf.settings.configure(ROOT_URLCONF=__name__, DEBUG=True, SECRET_KEY="test", DATABASES={"default": database})
site = django.core.asgi.get_asgi_application()
client = holdfast.Client(os.environ["HOLDFAST_URL"])
is_saving, may_save = threading.Event(), threading.Event()
may_save.set()


class Order(models.Model):
    count = models.IntegerField()

    class Meta:
        app_label, db_table = "shop", "orders"

    def save(self):
        is_saving.set()
        may_save.wait()
        time.sleep(0.02)
        super().save()
        transaction.on_commit(lambda: print(f"saved {self.count}, holders: {len(client.holders(f'orders/{self.id}'))}"))


class Payment(models.Model):
    order_id = models.IntegerField()

    class Meta:
        app_label, db_table = "shop", "payments"


def migrate():
    with connection.schema_editor() as editor:
        migrations.RunSQL(RECORDS_SCHEMA).database_forwards("shop", editor, None, None)
    connection.close()


# Django refuses queries on the thread of the server's event loop.
with ThreadPoolExecutor() as thread:
    thread.submit(migrate).result()
recipe = {"__name__": "views", "client": client, "Order": Order, "Payment": Payment}
exec(os.environ["RECIPE"], recipe)


@transaction.non_atomic_requests
async def cancel(request, order_id):
    """Cancels the view in the middle of its work, as Django does from version 5 on when the caller disconnects."""
    is_saving.clear()
    may_save.clear()
    view = asyncio.create_task(recipe["add_one_async"](request, order_id))
    await asyncio.to_thread(is_saving.wait)
    view.cancel()
    await asyncio.wait([view], timeout=0.5)
    may_save.set()
    return django.http.HttpResponse()


@transaction.non_atomic_requests
def pay(request, order_id):
    """Runs the recipe's view with the fault that the request names."""
    request.user, fault = types.SimpleNamespace(pk=1), request.GET.get("fault")
    insert = Payment.objects.create

    def insert_with_fault(**row):
        result = insert(**row)
        transaction.on_commit(lambda: print("receipt sent"))
        if fault == "crash-after-commit":
            transaction.on_commit(lambda: 1 / 0)
        elif fault == "caught-error":
            with contextlib.suppress(DatabaseError):
                connection.cursor().execute("select 1 / 0")
        elif fault == "caught-disconnect":
            with contextlib.suppress(DatabaseError), transaction.atomic():
                connection.cursor().execute("select pg_terminate_backend(pg_backend_pid())")
        return result

    with mock.patch.object(Payment.objects, "create", insert_with_fault):
        response = recipe["pay"](request, order_id)
    if fault == "crash-after-once":
        raise ConnectionError
    return response


def lock_around_atomic(request, order_id):
    """Is right with Django's defaults, and would release the lock before the commit under ATOMIC_REQUESTS."""
    with client.lock(f"orders/{order_id}"), transaction.atomic():
        order = Order.objects.get(id=order_id)
        order.count += 1
        order.save()
    return django.http.HttpResponse()


def once_around_atomic(request, order_id):
    client.once(f"payments/{order_id}", transaction.atomic(lambda _: Payment.objects.create(order_id=order_id).id))
    return django.http.HttpResponse()


def lock_inside_atomic(request, order_id):
    return transaction.atomic(lock_around_atomic)(request, order_id)


@transaction.non_atomic_requests
def nested_lock(request, order_id):
    with recipe["locked_transaction"]("customers/1"):
        return lock_around_atomic(request, order_id)


views = (recipe["add_one"], recipe["add_one_async"], cancel, pay)
views += (lock_around_atomic, once_around_atomic, lock_inside_atomic, nested_lock)
urlpatterns = [django.urls.path(f"{view.__name__}/<int:order_id>", view) for view in views]
