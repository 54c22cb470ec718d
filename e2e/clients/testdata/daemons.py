"""A successful job starts a process in its own session, and then its child ends: daemons.py SCENARIO."""

import os
import socket
import subprocess
import sys
import threading
import time
from types import SimpleNamespace
from typing import Any

import mosaik
from support import equal

scenario = sys.argv[1]
ours, theirs = socket.socketpair()
ours.settimeout(40)


def handle(job: mosaik.Job) -> None:
    if job.key == "start":
        daemon = subprocess.Popen("cat", stdin=theirs.fileno(), stdout=theirs.fileno(), start_new_session=True)
        if scenario == "slow-exit":
            threading.Thread(target=daemon.wait, daemon=False).start()
    elif scenario == "crash":
        os._exit(3)
    else:
        open("hanging", "w").close()
        time.sleep(600)


def is_done() -> bool:
    return os.path.exists("hanging") or all(job["state"] == "failed" for job in queue.items())


net = mosaik.connect()
net.create_collection("queue", f"python-{scenario}", policy=mosaik.JobPolicy(max_attempts=1))
queue = net.queue(f"python-{scenario}")
queue.push("", key="start")
if scenario in ("replace", "crash", "kill"):
    queue.push("", key="next")
stop: Any = SimpleNamespace(is_set=is_done)
queue.run_pool(handle, processes=1, max_jobs_per_child=1 if scenario == "replace" else 10, grace_period=0, stop=stop)
theirs.close()
ours.sendall(b"x")
equal(ours.recv(1), b"x")  # The daemon exits with this script, at the end of its input.
