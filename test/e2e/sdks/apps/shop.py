"""A Django site and a Celery application that share one client, which is used before any worker is forked."""

import os
import time

import celery
import django.conf
import django.core.wsgi
import django.db
import django.http
import django.urls
import holdfast

client = holdfast.Client(os.environ["HOLDFAST_URL"])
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


urlpatterns = [django.urls.path(view.__name__, view) for view in (turn, hold)]
django.conf.settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    SECRET_KEY="test",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
site = django.core.wsgi.get_wsgi_application()

queue = celery.Celery(broker=os.environ["BROKER_URL"])
job = queue.task(take_turn)
