"""Uses each kind of request until its input ends, and exits at the first failure; see TestRotateAllCredentials."""

import itertools
import os
import sys
import threading
import traceback
from collections.abc import Callable

import mosaik
from support import equal, wait_until

name, net = sys.argv[1], mosaik.connect(timeout=60)
counts = {"write": 0, "tail": 0, "work": 0, "stream": 0}
restarting, finishing = threading.Event(), threading.Event()


def write() -> None:
    for n in itertools.takewhile(lambda _: not finishing.is_set(), itertools.count()):
        equal(net.call("slow", n), n)
        net.map("counts").add(name)
        net.log(name).append(n)
        net.queue(name).push(n)
        counts["write"] += 1


def tail() -> None:
    for item in net.log(name).tail("oldest"):
        equal(item.value, counts["tail"])
        counts["tail"] += 1


def work(job: mosaik.Job) -> None:
    counts["work"] += 1


def stream() -> None:
    previous = None
    for event in net.follow("streams/ticks"):
        if event.kind == "item":
            if previous is not None and not restarting.is_set():
                equal(event.value, previous + 1)
            previous = event.value
            counts["stream"] += 1


def start(part: Callable[[], None]) -> threading.Thread:
    def run() -> None:
        try:
            part()
        except Exception:
            traceback.print_exc()
            os._exit(1)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def await_progress() -> None:
    before = dict(counts)
    wait_until(lambda: all(counts[part] > n + 1 for part, n in before.items()))


with net.lock(name, lease=15) as held:
    writer = start(write)
    start(tail)
    start(stream)
    stop = threading.Event()
    pool = start(lambda: net.queue(name).run_pool(work, workers=1, stop=stop))
    for line in sys.stdin:
        await_progress()
        if line.strip() == "restarts":
            restarting.set()
        print("ok")
    finishing.set()
    writer.join()
    wait_until(lambda: counts["tail"] == counts["write"] and not list(net.queue(name).items()))
    stop.set()
    pool.join()
    equal((net.map("counts").get(name), counts["work"], held.lost.is_set()), (counts["write"], counts["write"], False))
print(counts)
