"""Checks Celery's features over TLS. The argument is the pool of the worker."""

import contextlib
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import mosaik
from celery import Celery, chord, group, uuid
from celery.exceptions import TaskRevokedError
from kombu.exceptions import EncodeError, OperationalError
from shop import LEASE, app, echo, fail, kill_worker, mail, multiply, requeue_until, retry_twice, run_until
from support import (
    LONG,
    TIMEOUT,
    ask,
    collections,
    equal,
    log,
    messages,
    net,
    raises,
    records,
    start,
    start_worker,
    stop,
    wait_for,
)

POOL, NAME = sys.argv[1], "main@test"
MAX_BYTES = 4_000_000
REPLY = {"destination": [NAME], "reply": True, "timeout": TIMEOUT}


def get(result):
    return result.get(timeout=TIMEOUT)


def other_app(**settings):
    other = Celery(backend="mosaik://", set_as_current=False)
    other.conf.update(broker_transport=app.conf.broker_transport, broker_connection_timeout=TIMEOUT, **settings)
    return other


@contextlib.contextmanager
def long_task_and_countdown():
    """Hold two messages for longer than a lease, while the other checks run."""
    due = time.time() + LEASE * (3 if LONG else 1.1)
    running, delayed = run_until.delay("end"), echo.apply_async(["late"], countdown=due - time.time())
    wait_for(lambda: records("run", id=running.id))
    yield running
    equal(get(delayed), "late")
    assert records("run", id=delayed.id)[0]["time"] > due - 0.1
    equal([(job["state"], job["attempts"]) for job in messages() if running.id in job["value"]], [("taken", 1)])
    Path("end").touch()
    get(running)
    equal([len(records("received", id=result.id)) for result in (running, delayed)], [1, 1])


def canvas():
    equal(get((echo.s(3) | multiply.s(2)).delay()), 6)
    numbers = list(range(300 if LONG else 5))
    equal(get(group([echo.s(n) for n in numbers]).delay()), numbers)
    equal(get(chord([echo.s(n) for n in numbers])(echo.s())), numbers)
    raises(Exception, "out of stock", get, chord([echo.s(1), fail.s()])(echo.s()))


def retries():
    equal(get(retry_twice.delay()), 2)
    result = requeue_until.delay("accept")
    wait_for(lambda: len(records("run", id=result.id)) > (30 if LONG else 2))  # No attempt limit applies.
    Path("accept").touch()
    get(result)


def routing_and_priorities():
    sent = [(priority, mail.apply_async(priority=priority)) for priority in (3, 0, 9, 3, 6, 3)]
    get(echo.delay(1))
    equal(records("received", task=mail.name), [])
    app.control.add_consumer("mail", **REPLY)
    equal({get(result) for _, result in sent}, {"mail"})
    sent.sort(key=lambda pair: -pair[0])
    equal([record["id"] for record in records("received", task=mail.name)], [result.id for _, result in sent])


def inspect_and_revoke():
    inspect = app.control.inspect([NAME], timeout=TIMEOUT)
    equal(inspect.ping(), {NAME: {"ok": "pong"}})
    assert long_task.id in [task["id"] for task in inspect.active()[NAME]]
    task_id = uuid()
    app.control.revoke(task_id, **REPLY)
    raises(TaskRevokedError, "revoked", get, echo.apply_async([1], task_id=task_id))
    wait_for(lambda: not any(task_id in job["value"] for job in messages()))
    equal(records("run", id=task_id), [])
    if POOL == "prefork":  # Celery cannot terminate a thread.
        result = run_until.delay("never")
        wait_for(lambda: records("run", id=result.id))
        result.revoke(terminate=True, signal="KILL")
        raises(TaskRevokedError, "", get, result)


def events():
    task_id, seen = uuid(), []

    def on_event(event):
        if event.get("uuid") == task_id:
            seen.append(event["type"])
        receiver.should_stop = len(seen) == 3

    with app.connection() as connection:
        receiver = app.events.Receiver(connection, handlers={"*": on_event})
        receiver.on_consume_ready = lambda *_, **__: echo.apply_async([1], task_id=task_id)
        receiver.capture(timeout=TIMEOUT)
    equal(sorted(seen), ["task-received", "task-started", "task-succeeded"])


def beat():
    process = start("beat", "beat")
    wait_for(lambda: len(records("run", args="['tick']")) >= 2)
    process.kill()
    process.wait()


def expiry():
    raises(TaskRevokedError, "expired", get, echo.apply_async([1], countdown=0.2, expires=0.1))
    app.backend.mark_as_done("kept", 1)
    other_app(result_expires=1).backend.mark_as_done("expiring", 1)
    wait_for(lambda: app.AsyncResult("expiring").state == "PENDING")
    equal(app.AsyncResult("kept").state, "SUCCESS")
    app.AsyncResult("kept").forget()
    equal([key for key, _ in net.map("celery.results").items() if key.endswith(("kept", "expiring"))], [])


def credentials():
    other = other_app(broker_transport_options={"token": "not-the-right-one"})
    raises(mosaik.Error, "MOSAIK_WEB_TOKEN_FILE", other.send_task, echo.name, [1])
    raises(mosaik.Error, "token", get, other.AsyncResult(uuid()))
    other = other_app(broker_transport_options={"tls": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)})
    raises(OperationalError, "certificate", other.connection().ensure_connection, max_retries=0)
    raises(mosaik.Error, "certificate", other.AsyncResult(uuid()).ready)
    raises(mosaik.Error, "certificate", get, other.AsyncResult(uuid()))


def oversized_payloads():
    fits = MAX_BYTES * 3 // 4 - 5000  # Kombu encodes the body in Base64.
    equal(len(get(echo.delay("x" * fits))), fits)
    raises(mosaik.Error, "limit", echo.delay, "x" * MAX_BYTES)
    equal(len(get(multiply.delay("x", MAX_BYTES - 1000))), MAX_BYTES - 1000)
    raises(EncodeError, "limit", get, multiply.delay("x", MAX_BYTES))


def no_leftovers():
    """Further callers, event receivers and workers add nothing, even if they are killed."""

    def stored():
        return collections(), dict(net.map("celery.bindings").items())

    before = stored()
    assert other_app().control.ping([NAME], timeout=TIMEOUT)
    events()
    if LONG:
        process = start_worker("other", POOL, "--queues", "mail")
        wait_for(lambda: records("ready", worker="other"))
        process.kill()
        process.wait()
    equal(stored(), before)
    equal([name for kind, name in collections() if kind == "queue"], ["celery.celery", "celery.mail"])
    # A finished chord keeps one empty marker, which expires.
    wait_for(lambda: all(value == "" for _, value in net.map("celery.chords").items()))


def await_empty_queues():
    try:
        wait_for(lambda: not messages())
    except AssertionError:
        for job in messages():
            log(f"remaining message: {job!r:.2000}")
            log([record for record in records("received") + records("run") if record["id"] in job["value"]])
        raise


def idle():
    """A worker, and callers that wait for a chain and a group, send nothing between the ends of their long polls."""

    def is_silent():
        ask("requests")
        time.sleep(6 if LONG else 2.5)
        if requests := ask("requests"):
            log(f"requests: {requests:.500}")
        return not requests

    signatures = [echo.s(1) | echo.s(), group(echo.s(1), echo.s(2))]
    with ThreadPoolExecutor() as executor:
        waiters = [executor.submit(get, signature.freeze()) for signature in signatures]
        await_empty_queues()
        time.sleep(0.3)  # usually saves a second measurement
        wait_for(is_silent)
        for signature in signatures:
            signature.delay()
        equal([waiter.result() for waiter in waiters], [1, [1, 2]])


def shutdown():
    """A worker that stops returns the messages that it has not run."""
    await_empty_queues()
    result = echo.apply_async([1], countdown=3600)
    wait_for(lambda: records("received", id=result.id))
    stop(worker)
    equal(app.control.purge(), 1)
    equal(messages(), [])


def crash_without_acks_late(process):
    """A task that has started does not return to its queue, however soon its worker dies."""
    kill_worker.delay(process.pid)
    process.wait(TIMEOUT)
    equal(messages(), [])


# Celery itself sends heartbeat events on a timer, with every broker.
worker = start_worker("main", POOL, "--task-events", "--without-heartbeat", "--without-mingle")
wait_for(lambda: records("ready"))
with long_task_and_countdown() as long_task:
    for check in (
        canvas,
        retries,
        routing_and_priorities,
        inspect_and_revoke,
        events,
        beat,
        expiry,
        credentials,
        oversized_payloads,
        no_leftovers,
    ):
        log(check.__name__)
        check()
idle()
shutdown()
for pool in ["solo", POOL] if LONG else [POOL]:
    crash_without_acks_late(start_worker("crashing", pool, "--without-mingle"))
