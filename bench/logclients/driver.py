"""Runs workloads with asyncio; see main.go. It reads a task from each line of its input, and prints the result."""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

Task = dict[str, Any]

BATCH_SIZE = 1000


class Meter:
    """Counts items, and measures the interval that follows the warm-up. done is set at the end of that interval."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self.done = asyncio.Event()
        self.total = 0
        self.result: dict[str, float] = {}
        self._deadline = 0.0
        self._start: tuple[int, float, float] | None = None
        self._rows: set[int] = set()

    def add(self, count: int = 1) -> None:
        self.total += count
        now, exhausted = time.monotonic(), self.total == self._task["backlog"]
        self._deadline = self._deadline or now + self._task["warmup"]
        if self.done.is_set() or (now < self._deadline and not exhausted):
            return
        if self._start is None:
            self._start, self._deadline = (self.total, now, time.process_time()), now + self._task["seconds"]
            if not exhausted:
                return
        total, start, cpu = self._start
        self.result = {"items": self.total - total, "seconds": now - start, "cpu": time.process_time() - cpu}
        self.done.set()

    def add_ordered(self, values: list[Any]) -> None:
        """Count a batch, which must continue the previous one."""
        for row, value in enumerate(values, self.total):
            assert value["row"] == row, f"got row {value['row']}, want {row}"
        self.add(len(values))

    def add_unique(self, value: Any) -> None:
        """Count an item, which must not have been counted before."""
        assert value["row"] not in self._rows, f"got row {value['row']} twice"
        self._rows.add(value["row"])
        self.add()


async def repeat(task: Task, meter: Meter, append: Callable[[], Awaitable[object]]) -> None:
    """Call append in concurrent tasks until the measurement ends."""

    async def loop() -> None:
        while not meter.done.is_set():
            await append()
            meter.add()

    await asyncio.gather(*(loop() for _ in range(task["tasks"])))


async def run_mosaik(task: Task, meter: Meter) -> None:
    import mosaik

    async def handle_batch(batch: mosaik.Batch) -> None:
        meter.add_ordered([item.value for item in batch])

    async def handle_job(job: mosaik.AsyncJob) -> None:
        meter.add_unique(job.value)

    async with mosaik.connect_async(task["url"], task["token"]) as net:
        log = net.log(task["source"])
        if task["kind"] == "append":
            await repeat(task, meter, lambda: log.append(task["item"]))
        elif task["kind"] == "cursor":
            await log.cursor(task["consumer"]).run(handle_batch, batch_size=BATCH_SIZE, stop=meter.done)
        else:
            source = net.queue(task["source"]) if task["kind"] == "queue" else log.workers(task["consumer"])
            await source.run_pool(handle_job, workers=task["tasks"], stop=meter.done)


async def run_jetstream(task: Task, meter: Meter) -> None:
    import nats
    from nats.aio.msg import Msg

    async def append() -> None:
        await js.publish(task["source"], json.dumps(task["item"]).encode(), timeout=30)

    async def read() -> None:
        subscription = await js.pull_subscribe_bind(task["consumer"], task["source"])
        while not meter.done.is_set():
            batch = await subscription.fetch(BATCH_SIZE, timeout=30)
            meter.add_ordered([json.loads(message.data) for message in batch])
            await batch[-1].ack_sync(30)

    async def fetch() -> None:
        subscription = await js.pull_subscribe_bind(task["consumer"], task["source"])
        count = 0
        while not meter.done.is_set() and count < task["backlog"]:
            for message in await subscription.fetch(task["tasks"], timeout=30):
                await fetched.put(message)
                count += 1
        for _ in range(task["tasks"]):
            await fetched.put(None)

    async def work() -> None:
        while message := await fetched.get():
            meter.add_unique(json.loads(message.data))
            await message.ack_sync(30)

    connection = await nats.connect(task["url"])
    js = connection.jetstream()
    if task["kind"] == "append":
        await repeat(task, meter, append)
    elif task["kind"] == "cursor":
        await read()
    else:
        fetched: asyncio.Queue[Msg | None] = asyncio.Queue(task["tasks"])
        await asyncio.gather(fetch(), *(work() for _ in range(task["tasks"])))
    await connection.close()


async def run(task: Task) -> None:
    meter = Meter(task)
    await (run_mosaik if task["system"] == "mosaik" else run_jetstream)(task, meter)
    print(json.dumps({"total": meter.total, **meter.result}), flush=True)


for line in sys.stdin:
    asyncio.run(run(json.loads(line)))
