"""Runs 20 items of a worker group at once, so that no job finishes before the last one has started."""

import asyncio

import mosaik


async def main() -> None:
    started: set[int] = set()
    stop = asyncio.Event()

    async def handle(job: mosaik.AsyncJob) -> None:
        started.add(job.key)
        if len(started) == 20:
            stop.set()
        await stop.wait()

    await mosaik.connect_async().log("items").workers("w").run_pool(handle, workers=20, lease=4, stop=stop)


asyncio.run(main())
