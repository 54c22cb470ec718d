"""The Celery application. Its processes record the tasks that they send, receive and run in a journal file."""

import json
import os
import signal
import threading
import time

from celery import Celery, signals
from celery.exceptions import Reject, SoftTimeLimitExceeded
from celery.worker.control import control_command
from kombu.exceptions import OperationalError

LEASE = int(os.environ.get("LEASE", 12))  # seconds; the default is long enough for an election on a busy host
WORKER = os.environ.get("WORKER", "")

app = Celery("shop", backend="mosaik://")
app.conf.update(
    broker_transport="mosaik.celery:Transport",
    broker_transport_options={"lease": LEASE},
    broker_connection_timeout=60,
    worker_proc_alive_timeout=60,
    task_acks_late=True,
    task_routes={"shop.mail": {"queue": "mail"}},
    beat_schedule={"tick": {"task": "shop.echo", "args": ["tick"], "schedule": 0.2}},
)
if WORKER and "LEASE" in os.environ:  # A short outage must exhaust Celery's own retries.
    app.conf.broker_transport_options["timeout"] = LEASE
    app.conf.update(task_publish_retry_policy={"max_retries": 0}, broker_connection_timeout=LEASE)
journal = os.open("journal", os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o600)


def record(kind, **fields):
    os.write(journal, json.dumps({"kind": kind, "worker": WORKER, "time": time.time(), **fields}).encode() + b"\n")


@signals.worker_ready.connect
def on_ready(**_):
    record("ready")


@signals.before_task_publish.connect
def on_send(headers, **_):
    record("sent", id=headers["id"])


@signals.task_received.connect
def on_received(request, **_):
    record("received", id=request.id, task=request.name)


@signals.task_prerun.connect
def on_run(task_id, task, args, **_):
    record("run", id=task_id, task=task.name, args=repr(list(args))[:40])


@control_command()
def reconnect(state):
    """Make the worker replace its connection, as it does after a connection error."""

    def disconnect():
        record("disconnected")
        raise ConnectionError("the test has requested a new connection")

    state.consumer.call_soon(disconnect)


@app.task
def echo(value):
    return value


@app.task
def multiply(value, factor):
    return value * factor


@app.task(bind=True)
def mail(self):
    return self.request.delivery_info["routing_key"]


@app.task(throws=(ValueError,))
def fail():
    raise ValueError("out of stock")


@app.task(bind=True)
def retry_twice(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries


@app.task
def requeue_until(file):
    if not os.path.exists(file):
        raise Reject(requeue=True)


@app.task
def run_until(file):
    while not os.path.exists(file):
        time.sleep(0.1)


@app.task(acks_late=False)
def early(value):
    return value


@app.task(acks_late=False)
def start_after(file):
    record("blocked", file=file)
    run_until(file)


@app.task(acks_late=False, ignore_result=True)
def send_after(file):
    start_after(file)
    for options in ({"retry": False}, {"timeout": 0.2}):
        try:
            echo.apply_async([1], queue="unserved", **options)
        except OperationalError:
            record("refused", file=file)


@app.task
def clean_up_at_soft_limit(seconds):
    try:
        start_after("never")
    except SoftTimeLimitExceeded:
        time.sleep(seconds)
        return "clean"


@app.task(acks_late=False)
def kill_worker(pid):
    os.kill(pid, signal.SIGKILL)


@app.task
def block_victim(value):
    """Keep a task in progress on each worker that will be killed."""
    if WORKER.startswith("victim"):
        threading.Event().wait()
    return value
