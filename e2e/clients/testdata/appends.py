"""The cases of appends_test.go: appends.py CASE."""

import asyncio
import concurrent.futures
import contextlib
import json
import logging
import sys
import threading
from typing import Any
from unittest import mock

import mosaik
from support import equal

name, net, blocking = "py-" + sys.argv[1], mosaik.connect_async(), mosaik.connect()
blocking.create_collection("log", name)
log = net.log(name)


def spy(client: Any) -> mock.Mock:
    """Record the attempts of a client's requests."""
    cluster = client._transport.cluster
    cluster.exchange = exchange = mock.Mock(wraps=cluster.exchange)
    return exchange


def count(exchange: mock.Mock, part: str) -> int:
    return sum(part in call.args[2] for call in exchange.call_args_list)


def stored() -> dict[int, Any]:
    return {item.offset: item.value for item in blocking.log(name).read()}


async def shared() -> None:
    """Concurrent appends share requests, and each gets its own offsets and keeps its trace."""
    trace = {"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}
    await log.append("first")
    exchange = spy(net)
    spans = await asyncio.gather(
        *(log.append_batch([i] * (1 + i % 3), trace=trace if i % 10 == 0 else None) for i in range(500))
    )
    assert count(exchange, "/batch") < 50, count(exchange, "/batch")
    items = {item.offset: item for item in blocking.log(name).read(2)}
    equal(len(items), sum(1 + i % 3 for i in range(500)))
    for i, span in enumerate(spans):
        own = [items[offset] for offset in range(span.first, span.last + 1)]
        equal([(item.value, bool(item.trace)) for item in own], [(i, i % 10 == 0)] * (1 + i % 3))


def threads() -> None:
    """The appends of threads share requests too."""
    events, exchange = blocking.log(name), spy(blocking.log(name)._core)
    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        spans = list(pool.map(events.append, range(2000)))
    assert count(exchange, "/batch") < 1500, count(exchange, "/batch")
    equal(stored(), {span.first: i for i, span in enumerate(spans)})


def interrupted_thread() -> None:
    """A thread is interrupted before it can start the sender of a batch. The other appends of that batch succeed."""
    events, start = blocking.log(name), threading.Thread.start
    interrupts: list[threading.Thread] = []

    def interrupt_some(thread: threading.Thread) -> None:
        if thread.name == "mosaik appends" and len(interrupts) < 5:
            interrupts.append(thread)
            raise KeyboardInterrupt
        start(thread)

    def append(value: int) -> int:
        with contextlib.suppress(KeyboardInterrupt):
            return events.append(value).first
        return 0

    with mock.patch("threading.Thread.start", interrupt_some), concurrent.futures.ThreadPoolExecutor(64) as pool:
        offsets = list(pool.map(append, range(1000)))
    equal(offsets.count(0), 5)
    equal(stored(), {offset: i for i, offset in enumerate(offsets) if offset})


async def canceled_sender() -> None:
    """A shutdown cancels all tasks except its writers, whose appends still succeed."""
    writers = [asyncio.create_task(log.append(i)) for i in range(5)]
    while not all(writer.done() for writer in writers):
        for task in asyncio.all_tasks() - {asyncio.current_task(), *writers}:
            task.cancel()
        await asyncio.sleep(0)
    equal(stored(), {writer.result().first: i for i, writer in enumerate(writers)})


def exit_in_sender() -> None:
    """A signal handler that exits while the sender of a batch is running ends the event loop."""
    exchange = spy(net)

    def exit_in_batch(*args: Any) -> object:
        if args[-1] == b"[1,2]":
            sys.exit(3)
        return mock.DEFAULT

    async def append() -> None:
        await asyncio.gather(*map(log.append, range(3)), return_exceptions=True)

    exchange.side_effect = exit_in_batch
    with contextlib.suppress(SystemExit):
        asyncio.run(append())
        raise AssertionError("the program has continued")


async def quiet_sender() -> None:
    """The probe before a client's first batch logs nothing, because a caller may hold the lock of a logging handler."""
    client = mosaik.connect_async(timeout=3)
    spy(client).side_effect = ConnectionRefusedError
    tasks: list[str] = []

    def record_task(_: logging.LogRecord) -> bool:
        task = asyncio.current_task()
        assert task
        tasks.append(task.get_name())
        return False

    logging.getLogger("mosaik").addFilter(record_task)
    await asyncio.gather(*map(client.log(name).append, range(3)), return_exceptions=True)
    assert tasks and "mosaik appends" not in tasks, tasks


async def token_timeout() -> None:
    """The timeout of a token function also works in the sender of a batch, and each caller gets its error."""

    async def token() -> str:
        task = asyncio.current_task()
        assert task
        asyncio.get_running_loop().call_later(0.1, task.cancel)  # as asyncio.timeout does
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
        raise TimeoutError

    events = mosaik.connect_async(token=token).log(name)
    results = await asyncio.gather(*map(events.append, range(4)), return_exceptions=True)
    equal([type(result) for result in results], [TimeoutError] * 4)


async def own_errors() -> None:
    """An oversized item and a log that is nearly full fail only the appends that would fail alone."""
    await log.set_retention(keep_bytes=10_000, keep_unread=True)
    await log.cursor("slow").seek("oldest")
    values = [f"{i:1000}" for i in range(20)] + ["x" * 5_000_000]
    *results, oversized = await asyncio.gather(*map(log.append, values), return_exceptions=True)
    assert isinstance(oversized, mosaik.Error) and oversized.status == 413, oversized
    accepted = {r.first: value for r, value in zip(results, values, strict=False) if not isinstance(r, BaseException)}
    assert 8 <= len(accepted) <= 10, len(accepted)
    equal(stored(), accepted)
    equal({(type(r), r.effect) for r in results if isinstance(r, mosaik.Error)}, {(mosaik.LogFullError, "none")})


async def bad_neighbor() -> None:
    """An item that is nested too deeply fails alone. The proxy loses a response to the request with the marker."""
    values = [*range(20), "marker", json.loads("[" * 120 + "]" * 120)]
    *spans, invalid = await asyncio.gather(*map(log.append, values), return_exceptions=True)
    assert isinstance(invalid, mosaik.Error) and (invalid.code, invalid.effect) == ("invalid_argument", "none"), invalid
    equal(stored(), {getattr(span, "first", span): value for span, value in zip(spans, values, strict=False)})


async def applied_before_rejection() -> None:
    """The proxy rejects the retries of a valid shared request."""
    values = [*range(20), "marker"]
    spans = await asyncio.gather(*map(log.append, values))
    equal(stored(), {span.first: value for span, value in zip(spans, values, strict=True)})


delayed_beyond_rejection = applied_before_rejection


async def own_cancellation() -> None:
    """A canceled append does not affect the others, and is not sent if its batch was still open."""
    await log.append("first")
    tasks = [asyncio.create_task(log.append(i)) for i in range(10)]
    await asyncio.sleep(0)
    tasks[2].cancel()
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    tasks[1].cancel()  # It has opened the batch, which is in flight now.
    await asyncio.wait(tasks)
    equal([i for i, task in enumerate(tasks) if task.cancelled()], [1, 2])
    later = [asyncio.create_task(log.append(i)) for i in range(10, 15)]
    await asyncio.sleep(0)
    later.pop(1).cancel()  # It has opened a batch, and has not started its sender.
    tasks += later
    await asyncio.wait(later)
    values = stored()
    equal([values[task.result().first] for task in tasks if not task.cancelled()], [0, *range(3, 11), 12, 13, 14])
    assert not {2, 11} & set(values.values())


async def live_cursor() -> None:
    """A cursor that keeps up with a slow producer opens no tail for each batch."""
    exchange, stop, handled = spy(net), asyncio.Event(), asyncio.Semaphore(0)
    reader = asyncio.create_task(log.cursor("c").run(lambda _: handled.release(), stop=stop))
    for i in range(20):
        await asyncio.sleep(2.5 if i == 10 else 0.03)
        await log.append(i)
        await asyncio.wait_for(handled.acquire(), 30)
    stop.set()
    await reader
    assert count(exchange, "/tail") < 10, count(exchange, "/tail")


if coroutine := globals()[sys.argv[1]]():
    asyncio.run(coroutine)
