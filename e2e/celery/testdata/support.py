"""Starts Celery's processes, and observes them through the journal and the mosaik client."""

import atexit
import faulthandler
import json
import os
import subprocess
import sys
import time

import mosaik

LONG = os.environ.get("MOSAIK_TIER") == "long"
TIMEOUT = 120  # seconds for each wait

faulthandler.dump_traceback_later(1800 if LONG else 420, exit=True)
net = mosaik.connect()


def ask(command):
    """Let the Go test run a command, and return its response."""
    print(command, flush=True)
    return input()


def log(message):
    print(time.strftime("%X"), message, file=sys.stderr)


def equal(got, want):
    assert got == want, f"got {got!r:.1000}, want {want!r:.1000}"


def raises(kind, text, function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except kind as e:
        assert text in str(e), f"got {e!r:.1000}, want an error with {text!r}"
    else:
        raise AssertionError(f"got no error, want {kind.__name__}")


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)
    return value


def records(kind, **fields):
    """Return the matching records of the journal, in order."""
    with open("journal") as file:
        parsed = [json.loads(line) for line in file if line.endswith("\n")]
    return [record for record in parsed if record["kind"] == kind and fields.items() <= record.items()]


def start(name, *args):
    env = {**os.environ, "WORKER": name, "PYTHONWARNINGS": "ignore:You're running the worker with superuser"}
    command = [sys.executable, "-m", "celery", "--quiet", "--app", "shop", *args]
    process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=sys.stderr)
    atexit.register(process.kill)
    return process


def start_worker(name, pool, *args):
    return start(name, "worker", "--hostname", name + "@test", "--pool", pool, "--concurrency", "3", *args)


def stop(*processes):
    for process in processes:
        process.terminate()
    for process in processes:
        equal(process.wait(TIMEOUT), 0)


def collections():
    return sorted((collection.kind, collection.name) for collection in net.list_collections())


def messages():
    """Return the jobs of all queues, including the dead letters."""
    return [job for kind, name in collections() if kind == "queue" for job in net.queue(name).items()]
