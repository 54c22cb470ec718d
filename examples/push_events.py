"""Push the items of a log to many browsers as server-sent events.

Each subscription has its own connection and heartbeats, so the process opens one, and each browser gets a bounded
queue. With FastAPI, create the log first, and start one task in the lifespan:

    browsers = Browsers()
    task = asyncio.create_task(browsers.feed(net.log("orders").tail("next")))

A route then returns StreamingResponse(browsers.events(), media_type="text/event-stream").

Log the exception of the task, or else browsers stay connected and receive nothing. uvicorn waits for open responses
before it ends the lifespan, so start it with --timeout-graceful-shutdown 5.
"""

import asyncio
import json
from collections.abc import AsyncIterable, AsyncIterator

import mosaik


class Browsers:
    """The browsers that are connected to this process."""

    def __init__(self) -> None:
        self._queues: set[asyncio.Queue[mosaik.LogItem]] = set()

    async def feed(self, items: AsyncIterable[mosaik.LogItem]) -> None:
        """Pass each item to all browsers. A slow browser is disconnected, and delays no other."""
        async for item in items:
            for queue in list(self._queues):
                if queue.full():
                    self._queues.discard(queue)
                else:
                    queue.put_nowait(item)

    async def events(self) -> AsyncIterator[str]:
        """Yield the body of the response to one browser."""
        queue: asyncio.Queue[mosaik.LogItem] = asyncio.Queue(1000)
        self._queues.add(queue)
        try:
            while queue in self._queues or not queue.empty():
                item = await queue.get()  # To send keep-alives, put a timeout around this call.
                yield f"data: {json.dumps(item.value)}\n\n"
        finally:
            self._queues.discard(queue)
