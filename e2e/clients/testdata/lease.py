"""Takes a job or a lock: lease.py job|lock SECONDS. It then prints "held" or "lost" for each line of input."""

import sys
import threading

import mosaik


def work(name: str, lost: threading.Event) -> None:
    print("started", name)
    for _ in sys.stdin:
        print("lost" if lost.wait(0) else "held")


net, lease = mosaik.connect(), float(sys.argv[2])
try:
    if sys.argv[1] == "job":
        with next(net.queue("jobs").jobs(lease)) as job:
            work(job.key, job.lost)
    else:
        with net.lock("nightly", wait=0, lease=lease) as held:
            work("nightly", held.lost)
except mosaik.Error as e:
    print(e.code)
