"""Forks while a pool is busy and while it is idle, and prints the item and the attempt of each run in all processes.

The arguments are "threads" or "gevent", and the number of items.
"""

import importlib
import os
import signal
import sys
from typing import Any

LIFETIME = 120  # seconds after which a process ends, because the test kills only the model's own process
FINISHED = 7  # the exit status of a child that has reached its end

signal.alarm(LIFETIME)
if sys.argv[1] == "gevent":  # Unlike threads, greenlets survive a fork.
    importlib.import_module("gevent.monkey").patch_all()
mosaik, threading, time = map(importlib.import_module, ["mosaik", "threading", "time"])

log = mosaik.connect(timeout=LIFETIME).log("forks")
group, started = log.workers("pool"), threading.Event()


def handle(job: Any) -> None:
    os.write(1, f"{job.value} {job.attempt}\n".encode())
    started.set()
    time.sleep(0.02)


def start_pool() -> tuple[Any, Any]:
    stop = threading.Event()
    pool = threading.Thread(target=lambda: group.run_pool(handle, workers=4, lease=3600, stop=stop), daemon=True)
    pool.start()
    return stop, pool


def finish(stop: Any, pool: Any) -> None:
    while log.info()["next"] < first + count or group.info()["lag"]:
        time.sleep(0.05)
    stop.set()
    pool.join()


def fork_worker() -> int:
    if not (child := os.fork()):
        signal.alarm(LIFETIME)
        finish(*start_pool())
        os._exit(FINISHED)
    time.sleep(0.2)  # The pools become idle, so that copies of one pool would start their batches together.
    return child


group.seek("next")
own_pool = start_pool()
first, count = log.append(0).first, int(sys.argv[2])
started.wait()
children = [fork_worker(), fork_worker()]
log.append_batch(list(range(1, count)))
finish(*own_pool)
statuses = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children]
assert statuses == [FINISHED, FINISHED], statuses
