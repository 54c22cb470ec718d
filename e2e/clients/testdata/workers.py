"""Processes an ordered worker group until it has no lag.

Prints the numbers of failed attempts, of successes, and of the items that warnings report as lost.
"""

import asyncio
import logging
import re

import mosaik

attempts: list[int] = []
finished: list[int] = []
losses: list[int] = []


class Losses(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        losses.extend(map(int, re.findall(r"has removed (\d+) unread items", record.getMessage())))


async def handle(job: mosaik.AsyncJob) -> None:
    attempts.append(job.key)
    if job.key % 100 == 0 and job.attempt == 1:
        raise RuntimeError("the first attempt fails")
    await asyncio.sleep(job.key % 3 / 1000)
    finished.append(job.key)


async def main() -> None:
    logging.getLogger("mosaik").addHandler(Losses())
    group, stop = mosaik.connect_async().log("items").workers("w", order_by="Key", skip_trimmed=True), asyncio.Event()
    await group.set_policy(mosaik.JobPolicy(backoff=0.001))
    pool = asyncio.create_task(group.run_pool(handle, workers=50, lease=3600, stop=stop))
    while (await group.info())["lag"] and not pool.done():
        await asyncio.wait([pool], timeout=0.05)
    stop.set()
    await pool
    for key in range(100):
        offsets = [offset for offset in finished if offset % 100 == key]
        assert offsets == sorted(offsets), offsets
    print(len(attempts) - len(finished), len(finished), sum(losses))


asyncio.run(main())
