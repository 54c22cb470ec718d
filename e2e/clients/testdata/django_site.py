"""The cases of TestDjango: django_site.py CASE."""

import contextlib
import datetime
import decimal
import logging
import multiprocessing
import socket
import sys
import threading
import uuid
from importlib import import_module

import mosaik
from support import equal

name = sys.argv[1]
databases = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite"}}
if name == "connections":
    databases["unused"] = {"ENGINE": "django.db.backends.oracle"}  # Its driver is not installed.
import_module("django.conf").settings.configure(DATABASES=databases)
import_module("django").setup()
db, atomic = import_module("django.db"), import_module("django.db.transaction").atomic

net = mosaik.connect(encoder=import_module("django.core.serializers.json").DjangoJSONEncoder)
net.create_collection("log", name)
log = net.log(name)

closed_port = socket.socket()  # It never listens, and no other process can bind its port.
closed_port.bind(("127.0.0.1", 0))
unreachable = mosaik.connect(f"127.0.0.1:{closed_port.getsockname()[1]}", timeout=3).log(name)


def connections() -> None:
    """A cursor replaces a broken connection, but leaves its caller's transaction open."""
    log.append_batch(range(3))

    def consume(cursor: str, breaks: bool) -> None:
        stop = threading.Event()

        def handle(batch: mosaik.Batch) -> None:
            db.connection.cursor().execute("select 1")
            if breaks:
                db.connection.connection.close()
            if batch[0].value == 2:
                stop.set()

        log.cursor(cursor).run(handle, batch_size=1, stop=stop)

    consume("broken", breaks=True)
    with atomic():
        consume("atomic", breaks=False)


def logging_handler() -> None:
    """During an outage, a handler that appends gets at most one warning about its own append."""
    records: list[logging.LogRecord] = []

    class Audit(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            records.append(record)
            assert len(records) <= 2, "the handler recurses"
            with contextlib.suppress(mosaik.Error):
                unreachable.append(record.getMessage())

    logging.getLogger().addHandler(Audit())
    logging.getLogger("shop").warning("a payment was declined")
    equal([record.funcName for record in records[1:]], ["delay"] * (len(records) - 1))


def stopped_tail() -> None:
    """A tail ends in a quiet log, in a backlog and during an outage."""
    log.append_batch(range(100))
    for source, start in (log, "next"), (unreachable, "oldest"):
        stop = threading.Event()
        threading.Timer(0.5, stop.set).start()
        equal(list(source.tail(start, stop=stop)), [])
    stop = threading.Event()
    items = log.tail(stop=stop)
    equal(next(items).value, 0)
    stop.set()
    equal(list(items), [])


def encoder() -> None:
    """The encoder converts values, keys and results. A key is the same in a query and in a body."""
    key, price = uuid.uuid4(), decimal.Decimal("1.50")
    log.append([key, price, datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)])
    equal(next(log.read()).value, [str(key), "1.50", "2030-01-02T00:00:00Z"])

    for kind in "map", "keyedlock":
        net.create_collection(kind, kind)
    prices = net.map("map")
    prices.put(key, price)
    equal(list(prices.items()), [(str(key), "1.50")])
    assert prices.txn(expect={key: price}, put={key: 2 * price}).ok
    equal(prices.get(key), "3.00")
    with prices.put_ephemeral("offer", price) as entry:
        entry.update(3 * price)
        equal(prices.get("offer"), "4.50")
    with net.keyed_lock("keyedlock", key), contextlib.suppress(mosaik.Error), net.keyed_lock("keyedlock", str(key), 0):
        raise AssertionError("a UUID and its string are different locks")

    net.create_collection("queue", "queue", policy=mosaik.JobPolicy(result_ttl=60))
    queue, stop = net.queue("queue"), multiprocessing.Event()

    def handle(job: mosaik.Job) -> decimal.Decimal:
        stop.set()
        return price

    for processes in 1, None:
        queue.push(price, job_key := uuid.uuid4())
        stop.clear()
        queue.run_pool(handle, processes=processes, stop=stop)
        equal(queue.result(job_key), "1.50")


globals()[name]()
