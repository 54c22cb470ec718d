"""Feeds a fast and a stalled browser from one subscription; see TestPushEventsExample."""

import asyncio

import mosaik
from push_events import Browsers


async def main() -> None:
    async with mosaik.connect_async() as net:
        await net.create_collection("log", "orders")
        orders, browsers = net.log("orders"), Browsers()
        fast, stalled = browsers.events(), browsers.events()
        feed = asyncio.create_task(browsers.feed(orders.tail("oldest")))
        first = asyncio.gather(anext(fast), anext(stalled))
        await orders.append("first")
        assert list(await first) == ['data: "first"\n\n'] * 2
        for _ in range(3):
            await orders.append_batch(list(range(500)))
            for i in range(500):
                assert await anext(fast) == f"data: {i}\n\n"
        print("disconnected after", len([event async for event in stalled]))
        feed.cancel()


asyncio.run(main())
