"""A Django site and a Celery application that share one client, which is made before any worker is forked."""

import os
import time
from pathlib import Path

import celery
import django.conf
import django.core.wsgi
import django.db
import django.http
import django.urls
import holdfast

client = holdfast.Client(os.environ["HOLDFAST_URL"])
# Only over HTTP may the parent use the client too.
if os.environ["HOLDFAST_URL"].startswith("http"):
    with client.lock("migrations"):
        pass
cart = client.lock("cart", ttl=5, wait=60)


def record(step):
    with open("turns", "a") as file:
        file.write(f"{step} {cart.lease.token} {os.getpid()}\n")


@cart
def take_turn():
    record("enter")
    time.sleep(0.01)
    record("leave")


def query():
    with django.db.connection.cursor() as cursor:
        cursor.execute("select 'done'")
        return django.http.HttpResponse(cursor.fetchone()[0])


def turn(_request):
    take_turn()
    return query()


def hold(_request):
    """Holds a lock for longer than its TTL."""
    with client.lock("held", ttl=5):
        time.sleep(6)
    return query()


def keep_lease():
    """Holds a lock of this process until the file `finish` exists."""
    with client.lock(f"kept/{os.getpid()}", ttl=15) as lease:
        Path(f"held-{os.getpid()}-{lease.token}").touch()
        while not os.path.exists("finish") and not lease.wait_lost(0.05):
            pass
    Path(f"released-{os.getpid()}").touch()


def keep(_request):
    keep_lease()
    return query()


urlpatterns = [django.urls.path(view.__name__, view) for view in (turn, hold, keep)]
django.conf.settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    SECRET_KEY="test",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
site = django.core.wsgi.get_wsgi_application()

queue = celery.Celery(broker=os.environ["BROKER_URL"])
job = queue.task(take_turn)
long_job = queue.task(keep_lease)
