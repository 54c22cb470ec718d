"""Bursts of calls, outages and interruptions, as in a web server. The argument names the case."""

import asyncio
import contextlib
import os
import resource
import signal
import socket
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import mosaik
from support import equal, fails, wait_until

url = os.environ["MOSAIK_WEB_URL"]
connects: list[int] = []  # the port of each connection that this process has opened


def record_connect(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.connect":
        connects.append(arguments[1][1])


@contextlib.contextmanager
def silent_server() -> Iterator[str]:
    """Yield the URL of a server that never responds."""
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


async def failure(call: Awaitable[object]) -> mosaik.Error:
    try:
        await call
    except mosaik.Error as e:
        return e
    raise AssertionError("the call has succeeded")


async def until_connected(count: int) -> None:
    deadline = time.monotonic() + 40
    while len(connects) < count:
        assert time.monotonic() < deadline, f"{len(connects)} connections, want {count}"
        await asyncio.sleep(0.02)


async def burst() -> None:
    """A burst reuses a bounded number of connections."""
    texts = mosaik.connect_async(timeout=120).map("texts")
    await asyncio.gather(*(texts.put(f"burst{i}", "x") for i in range(2000)))
    assert len(connects) <= 1000, f"{len(connects)} connections"  # On a busy host, hedges replace some of them.


async def silent_servers() -> None:
    """A burst passes two silent servers, although its calls share their further hedges."""
    with silent_server() as first, silent_server() as second:
        texts = mosaik.connect_async([first, second, url], timeout=120).map("texts")
        await asyncio.gather(*(texts.put(f"silent{i}", "x") for i in range(600)))
        at_first = connects.count(int(first.rpartition(":")[2]))
        assert at_first < 600, f"{at_first} connections to the first server"


async def queue() -> None:
    """Clients share the limits. Queued calls expire without effect, and some requests are never queued."""
    with silent_server() as silent, mock.patch("mosaik._MIN_HEDGE_DELAY", 600):
        patient, net = mosaik.connect_async(silent, timeout=600), mosaik.connect_async(silent, timeout=1)
        calls = [asyncio.ensure_future(patient.map("a").get(i)) for i in range(300)]
        await until_connected(200)
        error = await failure(net.map("a").put("k", "v"))
        equal((error.code, error.effect, len(connects)), ("unavailable", "none", 200))
        assert "200 calls to maps/a" in str(error), error

        calls += [asyncio.ensure_future(patient.map("b").get(i)) for i in range(100)]
        await until_connected(256)
        assert "256 calls" in str(await failure(net.map("c").get("k")))
        with mock.patch("mosaik._MAX_QUEUED", 100):
            assert "queue is full" in str(await failure(patient.map("a").get("k")))
        equal(len(connects), 256)

        for call in (net.map("a").extend_lease("token", 10), net.queue("q").take(0), net.stream("s").send(1)):
            assert "no response" in str(await failure(call))
        # A blocking call cannot wait for the tasks of the event loop that it blocks.
        blocking = mosaik.connect(silent, timeout=0.2).map("a")
        assert "no response" in str(fails("unavailable", "none", "", lambda: blocking.get("k")))
        before = len(connects)
        calls.append(asyncio.ensure_future(anext(patient.map("a").follow())))
        await until_connected(before + 1)

        for task in calls:
            task.cancel()
        await asyncio.wait(calls)
        before = len(connects)
        calls = [asyncio.ensure_future(patient.map("a").get(i)) for i in range(200)]
        await until_connected(before + 200)  # The canceled calls have released all permits.


async def function_server(before: Callable[[str], Awaitable[object]]) -> str:
    """Start a server that awaits before with the target of each request and then returns {}. Return its URL."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.CancelledError, EOFError, OSError), contextlib.closing(writer):
            await before((await reader.readuntil(b"\r\n\r\n")).decode().split()[1])
            writer.write(b"HTTP/1.1 200 OK\r\nMosaik-Server: a\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")
            await reader.read()

    server = await asyncio.start_server(respond, "127.0.0.1", 0)
    return f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def queued_functions() -> None:
    """A function at its limit delays no other function, and its queued calls lose the time that they wait."""
    arrived, released, timeouts = asyncio.Event(), asyncio.Event(), []

    async def hold_outer(target: str) -> None:
        if "/outer" in target:
            timeouts.append(int(target.partition("timeout=")[2].partition("ms")[0]))
            arrived.set()
            await released.wait()

    net = mosaik.connect_async(await function_server(hold_outer), timeout=20)
    with mock.patch("mosaik._MAX_PINNED_CALLS", 1):
        calls = asyncio.gather(net.call("outer"), net.call("outer"))
        await arrived.wait()
        await net.call("inner")
        assert "not sent" in str(await failure(net.call("outer", timeout=1)))
        released.set()
        await calls
    assert len(timeouts) == 2 and timeouts[0] == 20_000 and timeouts[1] < 19_600, timeouts


async def probe_with_backlog() -> None:
    """A call that cannot fail over avoids a silent server, although another client has queued calls."""
    frozen = False
    first = await function_server(lambda target: asyncio.sleep(600 if frozen or "/stuck" in target else 0))
    second = await function_server(lambda target: asyncio.sleep(600 if "/stuck" in target else 0))
    net, other = (mosaik.connect_async([first, second], timeout=120) for _ in range(2))
    await net.call("f")
    with mock.patch("mosaik._MAX_COLLECTION_CALLS", 1):
        stuck = [asyncio.ensure_future(other.map("stuck").get("k")) for _ in range(2)]
        await asyncio.sleep(1.5)  # The latest response is no longer fresh.
        frozen = True
        equal(await net.call("f"), {})
        assert not any(task.done() for task in stuck)


def threads() -> None:
    """Threads and event loops wake each other, and a forked child has its own limits."""
    with mock.patch("mosaik._MAX_COLLECTION_CALLS", 2, create=True):

        async def in_loop(name: int) -> None:
            texts = mosaik.connect_async().map("texts")
            await asyncio.gather(*(texts.put(f"loop{name}.{i}", "x") for i in range(20)))

        texts = mosaik.connect().map("texts")
        with ThreadPoolExecutor(10) as pool:
            loops = [pool.submit(asyncio.run, in_loop(i)) for i in range(2)]
            list(pool.map(lambda i: texts.put(f"thread{i}", "x"), range(40)))
            for loop in loops:
                loop.result()

        with silent_server() as silent, mock.patch("mosaik._MIN_HEDGE_DELAY", 600):
            before, patient = len(connects), mosaik.connect(silent, timeout=600).map("a")
            for _ in range(2):
                threading.Thread(target=patient.get, args=("k",), daemon=True).start()
            wait_until(lambda: len(connects) >= before + 2)
            hasty = mosaik.connect(silent, timeout=0.4).map("a")
            assert "not sent" in str(fails("unavailable", "none", "", lambda: hasty.get("k")))
            if (child := os.fork()) == 0:
                os._exit("not sent" in str(fails("unavailable", "none", "", lambda: hasty.get("k"))))
            equal(os.waitpid(child, 0)[1], 0)


def abandoned_calls() -> None:
    """The calls of an event loop that has stopped do not block other calls."""

    async def start() -> list[asyncio.Future[Any]]:
        return [asyncio.ensure_future(mosaik.connect_async().map("texts").get("k")) for _ in range(10)]

    with mock.patch("mosaik._MAX_COLLECTION_CALLS", 2, create=True):
        loop = asyncio.new_event_loop()
        calls = loop.run_until_complete(start())
        mosaik.connect().map("texts").put("k", "v")
        loop.run_until_complete(asyncio.gather(*calls))


def send_alone() -> None:
    """A send without a consumer ends with the server's reason."""
    with mock.patch("mosaik._RESPONSE_MARGIN", 1.5):  # A busy host can delay the response by more than the default.
        error = fails("unavailable", "none", "", lambda: mosaik.connect(timeout=6).stream("alone").send(1))
    assert error.status and "alone" in str(error), error


async def availability() -> None:
    """A subscription that asks for it reports an outage at its start, and later ones."""
    host, _, port = url.removeprefix("http://").partition(":")
    up, writers = False, []

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while up and (data := await reader.read(1 << 16)):
                writer.write(data)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection(host, int(port))
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(copy(reader, to_server), copy(from_server, writer))

    proxy = await asyncio.start_server(forward, "127.0.0.1", 0)
    texts = mosaik.connect_async(f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}").map("texts")
    changes, contents = texts.follow(changes=True, availability=True), texts.follow_key("none", availability=True)
    default = asyncio.ensure_future(anext(texts.follow(changes=True)))
    equal([(await anext(events)).kind for events in (changes, contents)], ["offline", "offline"])
    up = True
    equal([(await anext(contents)).kind for _ in range(3)], ["reset", "ready", "online"])
    equal([(await anext(changes)).kind for _ in range(2)], ["ready", "online"])
    equal((await default).kind, "ready")
    up = False
    for writer in writers:
        writer.close()
    equal((await anext(changes)).kind, "offline")
    await mosaik.connect_async().map("texts").put("missed", "x")
    up = True
    equal([(await anext(changes)).kind for _ in range(2)], ["put", "online"])


def foreign_exception() -> None:
    """A subscription does not take the TimeoutError of a signal handler for a lost connection."""
    interruption = TimeoutError("from the program")

    def interrupt(*_: object) -> None:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)  # The next alarm ends a subscription that has continued.
        raise interruption

    events = mosaik.connect().map("texts").follow_key("none")
    equal([next(events).kind for _ in range(2)], ["reset", "ready"])
    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, 0.2, 5)
    try:
        raise AssertionError(next(events))
    except TimeoutError as e:
        equal(e, interruption)
    signal.setitimer(signal.ITIMER_REAL, 0)


soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
if 0 <= soft < 1024:
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard))
sys.addaudithook(record_connect)
if coroutine := globals()[sys.argv[1]]():
    asyncio.run(coroutine)
print("done")
