"""The worker of drain_test.go. Its function sleeps for the given number of seconds."""

import asyncio
import signal

import mosaik


async def sleep(seconds: float) -> float:
    print("started")
    await asyncio.sleep(seconds)
    return seconds


async def main() -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await mosaik.connect_async().serve("sleep", sleep, grace_period=0.1, stop=stop)


asyncio.run(main())
