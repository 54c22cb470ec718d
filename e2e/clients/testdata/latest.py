"""Reads a stream with the policy KeepLatest slowly. The arguments are "blocking" or "async", and the last price."""

import asyncio
import sys
import time

import mosaik

last = int(sys.argv[2])
shown = {"a": 0, "b": 0}
reads: list[int] = []


def show(symbol: str, cents: int) -> bool:
    """Record a price, and return whether all prices are final."""
    assert cents >= shown[symbol], (symbol, cents, shown)
    shown[symbol] = cents
    reads.append(cents)
    assert len(reads) < last, f"read {len(reads)} items to reach {shown}"
    return min(shown.values()) == last


async def read() -> None:
    async for quote in mosaik.connect_async().stream("prices").items():
        if show(quote["Symbol"], quote["Cents"]):
            return
        await asyncio.sleep(0.1)


if sys.argv[1] == "async":
    asyncio.run(read())
else:
    for quote in mosaik.connect().stream("prices").items():
        if show(quote["Symbol"], quote["Cents"]):
            break
        time.sleep(0.1)
