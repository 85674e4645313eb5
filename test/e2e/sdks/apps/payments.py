"""A FastAPI application around the manual's recipe for payments, and routes whose session commits after them."""

import contextlib
import os

import fastapi
import holdfast
import sqlalchemy as sa
from holdfast.postgres import RECORDS_SCHEMA, once
from sqlalchemy.orm import Session, declarative_base

app, client = fastapi.FastAPI(), holdfast.Client(os.environ["HOLDFAST_URL"])
engine = sa.create_engine(sa.engine.make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg2"))
with engine.begin() as setup:
    setup.execute(sa.text(RECORDS_SCHEMA))


class Payment(declarative_base()):
    __tablename__, id, order_id = "payments", sa.Column(sa.Integer, primary_key=True), sa.Column(sa.Integer)


class Order(declarative_base()):
    __tablename__, id, count = "orders", sa.Column(sa.Integer, primary_key=True), sa.Column(sa.Integer)


recipe = {"app": app, "engine": engine, "Payment": Payment}
exec(os.environ["RECIPE"], recipe)
SESSION_OF_ROUTE = fastapi.Depends(recipe["get_session"], scope="function")
SESSION_OF_REQUEST = fastapi.Depends(recipe["get_session"])


@app.post("/pay-and-ignore-an-error/{order_id}")
def pay_and_ignore_an_error(order_id: int, idempotency_key: str = fastapi.Header(), session=SESSION_OF_ROUTE):
    response = recipe["pay"](order_id, idempotency_key, session)
    with contextlib.suppress(sa.exc.DBAPIError):
        session.execute(sa.text("select 1 / 0"))
    return response


@app.post("/pay-before-a-task")
def pay_before_a_task(tasks: fastapi.BackgroundTasks, session: Session = SESSION_OF_REQUEST):
    """The task runs after the response and before the commit, and prints how long it may take."""
    tasks.add_task(lambda: print("limit", session.scalar(sa.text("show idle_in_transaction_session_timeout"))))
    return once(session, "before-a-task", lambda: "paid", fingerprint=None).result


@app.post("/charge/{order_id}")
def charge(order_id: int, session: Session = SESSION_OF_ROUTE):
    """Answers whether this request has charged the order."""
    with client.lock(f"orders/{order_id}"):
        if is_unpaid := session.query(Payment).filter_by(order_id=order_id).count() == 0:
            session.add(Payment(order_id=order_id))
    return is_unpaid


@app.post("/add-one/{order_id}")
def add_one(order_id: int, session: Session = SESSION_OF_REQUEST):
    with client.lock(f"orders/{order_id}"):
        session.get(Order, order_id).count += 1
