"""The asyncio client of features_test.go: aio.py SCENARIO."""

import asyncio
import contextlib
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

import mosaik
from support import equal

net = mosaik.connect_async()


async def cancel(task: asyncio.Task[Any]) -> None:
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


async def wait_until(condition: Callable[[], Awaitable[object]]) -> None:
    while not await condition():  # noqa: ASYNC110
        await asyncio.sleep(0.02)


async def requests() -> None:
    """Concurrent requests and a subscription share one thread."""
    await net.create_collection("map", "aio")
    counts = net.map("aio")
    events = counts.follow()
    equal([(await anext(events)).kind for _ in range(2)], ["reset", "ready"])
    equal(sorted(await asyncio.gather(*(counts.add("n") for _ in range(20)))), list(range(1, 21)))
    equal([(await anext(events)).new for _ in range(20)], list(range(1, 21)))
    await cancel(asyncio.ensure_future(anext(events)))
    increment = mock.Mock(side_effect=lambda n: n + 1)
    with mock.patch("mosaik._MAX_TURN_WAIT", 600):
        await asyncio.gather(*(counts.update("n", increment) for _ in range(30)))
    # An update has a first attempt and a last one. Only the success of a first attempt can cause a further conflict.
    assert increment.call_count <= 3 * 30, increment.call_count
    equal([item async for item in counts.items()], [("n", 50)])
    equal(threading.active_count(), 1)


async def cancellation() -> None:
    """Wherever a waiter or a holder is canceled, it leaves neither the lock nor the job claimed."""
    await asyncio.gather(net.create_collection("lock", "aio"), net.create_collection("queue", "aio"))
    queue = net.queue("aio")
    await queue.push("job")

    async def hold() -> None:
        async with net.lock("aio", lease=3600), await anext(queue.jobs(lease=3600)):
            await asyncio.Event().wait()

    for step in range(12):
        task = asyncio.create_task(hold())
        await asyncio.sleep(0.0002 * 1.8**step)
        await cancel(task)
    async with net.lock("aio", wait=20):
        job = await queue.take(wait=20)
    equal(job and (job.value, job.attempt), ("job", 1))
    equal(asyncio.all_tasks(), {asyncio.current_task()})


async def pool() -> None:
    """A timeout cancels the handler, and canceling the pool drains it."""
    await net.create_collection("queue", "aio-pool", policy=mosaik.JobPolicy(max_attempts=1))
    queue, started = net.queue("aio-pool"), asyncio.Semaphore(0)

    async def handle(job: mosaik.AsyncJob) -> None:
        started.release()
        await asyncio.sleep(job.value)

    async def failed() -> list[str]:
        return [job["last_error"] async for job in queue.items("failed")]

    await queue.push(3600)
    task = asyncio.create_task(queue.run_pool(handle, timeout=0.1))
    await started.acquire()
    await wait_until(failed)
    equal(await failed(), ["TimeoutError: the attempt exceeded its timeout of 0.1 s"])
    await cancel(task)
    equal(await queue.purge_failed(), 1)

    await asyncio.gather(queue.push(0.3, key="short"), queue.push(3600, key="long"))
    task = asyncio.create_task(queue.run_pool(handle, workers=8, grace_period=1.5))
    await started.acquire()
    await started.acquire()
    await cancel(task)
    equal([(job["key"], job["state"], job.get("attempts", 0)) async for job in queue.items()], [("long", "ready", 0)])
    equal(asyncio.all_tasks(), {asyncio.current_task()})


async def serve() -> None:
    async def reprice(quote: dict[str, Any]) -> object:
        if quote["Symbol"] == "missing":
            raise mosaik.Error("not_found", "missing symbol")
        if quote["Symbol"] == "crash":
            raise KeyError("crash")
        if quote["Symbol"] == "wait":
            print("started")
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            print("canceled")
        return {**quote, "Cents": float("nan") if quote["Symbol"] == "NaN" else quote["Cents"] + 1}

    await net.serve("reprice", reprice)


asyncio.run(globals()[sys.argv[1]]())
