"""Runs 100 jobs that sleep for their value in milliseconds. Prints the numbers of attempts and completed jobs.

The optional argument is the number of workers.
"""

import sys
import threading
import time

import mosaik

queue = mosaik.connect().queue("naps")
started: list[str] = []
stop = threading.Event()


def nap(job: mosaik.Job) -> None:
    started.append(job.key)
    if len(started) >= 100:
        stop.set()
    time.sleep(job.value / 1000)


queue.run_pool(nap, workers=int(sys.argv[1]) if sys.argv[1:] else 8, stop=stop)
print(len(started), queue.stats()["completed"])
