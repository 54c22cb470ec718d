"""The client of TestFailover: failover.py NAME. NAME is its key in the map and the lock, and the name of its queue."""

import sys
import threading
import time
from collections.abc import Callable

import mosaik
from support import equal, wait_until

WRITES = 9
name, net, stop = sys.argv[1], mosaik.connect(), threading.Event()
counts, queue = net.map("counts"), net.queue(name)
seen: list[int] = []
runs: list[str] = []
pauses: list[float] = []


def subscribe() -> None:
    for event in counts.follow_key(name):
        if event.kind == "put":
            seen.append(event.new)


def timed(action: Callable[[], object], start: float = 0) -> object:
    start = start or time.monotonic()
    result = action()
    pauses.append(time.monotonic() - start)
    return result


counts.put(name, 0)
threading.Thread(target=subscribe, daemon=True).start()
pool = threading.Thread(target=lambda: queue.run_pool(lambda job: runs.append(job.key), stop=stop), daemon=True)
pool.start()
queue.push("", key="before")
wait_until(lambda: seen and runs and not list(queue.items()))
with net.keyed_lock("locks", name):
    print("waiting")
    input()
    began = time.monotonic()
    timed(lambda: queue.push("", key="during"))
    equal(timed(lambda: counts.add(name)), 1)
    timed(lambda: wait_until(lambda: len(runs) > 1 and len(seen) > 1), began)
    for n in range(2, WRITES + 1):
        equal(timed(lambda: counts.add(name)), n)
        equal(timed(lambda: counts.get(name)), n)
wait_until(lambda: seen[-1] == WRITES and not list(queue.items()))
print(f"longest pause {max(pauses):.2f}s")

input()
stop.set()
pool.join()
equal((counts.get(name), seen, runs), (WRITES, list(range(WRITES + 1)), ["before", "during"]))
equal(list(queue.items()), [])
