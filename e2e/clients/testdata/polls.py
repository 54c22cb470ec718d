"""Waits for a job with 40 concurrent polls, and then with one."""

import concurrent.futures

import mosaik

queue = mosaik.connect().queue("idle")
queue.take()
with concurrent.futures.ThreadPoolExecutor(40) as threads:
    print(sum(job is None for job in threads.map(lambda _: queue.take(wait=3), range(40))))
print(queue.take(wait=1) is None and "done")
