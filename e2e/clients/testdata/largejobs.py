"""The client of TestLargeJobs."""

import threading

import mosaik
from support import equal

attempts: list[int] = []
stop = threading.Event()


def handle(job: mosaik.Job) -> None:
    attempts.append(job.attempt)
    if len(attempts) == 8:
        stop.set()


mosaik.connect().queue("large").run_pool(handle, workers=8, lease=12, stop=stop)
equal(attempts, [1] * 8)
