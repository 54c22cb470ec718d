"""The handler of the Python process pool; see pools_test.go. As a program, it stores the schedule: ticks.py SECONDS."""

import os
import random
import signal
import sys
import time

import mosaik


def handle(job: mosaik.Job) -> None:
    fault = random.randrange(16) if job.attempt == 1 else None
    os.write(1, f"{job.key} {os.getpid()}\n".encode())
    if fault == 0:
        os.kill(os.getpid(), signal.SIGKILL)
    elif fault == 1:
        sys.exit(2)
    elif fault == 2:
        time.sleep(3600)
    elif fault == 3:
        sum(range(10**7))  # It holds the GIL.


if __name__ == "__main__":
    mosaik.connect().queue("ticks").set_schedule("tick", 0, every=float(sys.argv[1]), catch_up=10_000)
