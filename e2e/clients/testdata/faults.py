"""The client of faults_test.go: faults.py SCENARIO."""

import asyncio
import functools
import itertools
import os
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from typing import Any
from unittest import mock

import mosaik
from support import equal, fails, wait_until

net, url = mosaik.connect(), os.environ["MOSAIK_WEB_URL"]


def rejected(do: Callable[..., object], *args: Any, **options: Any) -> None:
    try:
        do(*args, **options)
    except TypeError, ValueError:
        return
    except mosaik.Error as e:
        equal((e.code, e.effect), ("invalid_argument", "none"))
        return
    raise AssertionError(f"{args!a} {options!a} was accepted")


def lossy_input() -> None:
    values, jobs, orders = net.map("values"), net.queue("jobs"), net.log("orders")
    for value in ({1}, b"x", float("nan"), "\udc80", {"\udc80": 1}, {1: 1, "1": 2}, {None: 1, "null": 2}):
        rejected(values.put, "k", [value])
        rejected(net.map("typed").put, "k", value)
    for key in ("a\udc80", None):
        rejected(values.put, key, 1)
        rejected(values.txn, put={key: 1})
        rejected(jobs.push_unique, 1, key)
    for source in ("a\udc80", 5):
        rejected(orders.append, 1, source=source, sequence=1)
        rejected(orders.sequence, source)
    rejected(lambda prefix: list(values.items(prefix)), 2024)
    rejected(values.put, "k", 1, ttl=-0.0001)
    no_offsets: Any = []
    fails("invalid_argument", "none", "offset", lambda: orders.workers("w").retry(no_offsets))
    equal([*values.items(), *jobs.items(), *orders.read()], [])

    values.put("brief", 1, ttl=0.0001)
    wait_until(lambda: values.add("tick") and values.get("brief") is None)


def idle_cursor() -> None:
    net.log("orders").cursor("audit", lease=3).run(lambda _: None)


def withdrawal() -> None:
    jobs, stop = net.queue("jobs"), threading.Event()
    cluster = jobs._core._transport.cluster
    exchange = cluster.exchange
    urls: dict[str, str] = {}

    def intercept(server: Any, method: str, target: str, *rest: Any) -> object:
        if "wait=" in target:
            if server.url == urls.setdefault("failed", server.url):
                raise ConnectionRefusedError
            urls["polled"] = server.url
            stop.set()
        elif stop.is_set():
            urls.setdefault("withdrawn", server.url)
        return exchange(server, method, target, *rest)

    with mock.patch.object(cluster, "exchange", intercept):
        jobs.run_pool(lambda _: None, stop=stop)
    equal(urls["withdrawn"], urls["polled"])


def responses() -> None:
    def lines(fault: str, timeout: float = 30) -> mosaik.List:
        return mosaik.connect(f"{url}/{fault}", timeout=timeout).list("lines")

    for fault in ("301", "302", "303", "307"):
        assert "redirected" in str(fails("unknown", "none", "", functools.partial(lines(fault).append, fault)))
    for fault in ("truncated", "empty"):
        fails("unavailable", "none", "", functools.partial(lines(fault, 0.3).get, 0))
    equal(lines("escapes").get(0)[0], 17983200000000001)


def outage() -> None:
    """The timeout is short only around the outage, because a busy host could exceed it in ordinary requests."""
    transport = net._core._transport
    stop, started = threading.Event(), threading.Event()
    events = net.map("texts").follow()
    next(events)

    def read(name: str, before_commit: Callable[[], object]) -> None:
        seen = []
        with net.log("orders").cursor(name, lease=1) as cursor:
            for item in cursor.tail():
                seen.append(item.value)
                if len(seen) == 1:
                    before_commit()
                cursor.commit(item)
                if item.value == "after":
                    transport.timeout = transport.cluster.timeout
                    break
        equal(seen, ["before", "after"])

    def await_outage() -> None:
        started.wait()
        transport.timeout = 0.5
        print("waiting")
        input()

    executor = ThreadPoolExecutor(4)
    loops: list[Future[Any]] = [
        executor.submit(net.queue("jobs").run_pool, lambda _: stop.set(), stop=stop),
        executor.submit(lambda: next(event for event in events if event.key == "after")),
        executor.submit(read, "idle", started.set),
        executor.submit(read, "committing", await_outage),
    ]
    for loop in as_completed(loops):
        if error := loop.exception():
            traceback.print_exception(None, error, error.__traceback__)
            os._exit(1)  # The other loops would keep the process alive.


def suspension() -> None:
    counts = net.map("counts")
    counts.add("a")
    with mock.patch("time.time", functools.partial(next, itertools.count(time.time(), 3600))):
        fails("unavailable", "unknown", "", lambda: counts.add("a! a"))


def suspended_lock() -> None:
    now = time.time

    def hold() -> None:
        with net.lock("nightly", lease=3600) as held:
            wakes = now() + 0.1
            with mock.patch("time.time", lambda: now() + 3600 * (now() > wakes)):
                assert held.lost.wait(30) and now() < wakes + 20, "the loss was not noticed during the wait"

    fails("aborted", "unknown", "", hold)


def resolver() -> None:
    resolve, lookups = socket.getaddrinfo, []

    def silent(host: str, port: int, **options: Any) -> Any:
        if options.get("flags"):  # A numeric address needs no name server.
            return resolve(host, port, **options)
        if host == "silent.invalid":
            lookups.append(host)
            threading.Event().wait()
        if host == "unknown.invalid":
            raise socket.gaierror(socket.EAI_NONAME, "no such host")
        return resolve("127.0.0.1", port, **options)

    urls = ["silent.invalid", "unknown.invalid", url.replace("127.0.0.1", "localhost")]
    with mock.patch("socket.getaddrinfo", silent):
        fails("unavailable", "none", "", mosaik.connect(urls[0], timeout=1).map("texts").clear)
        wait_until(lambda: lookups)
        equal(len(lookups), 1)
        assert "no such host" in str(fails("unavailable", "none", "", mosaik.connect(urls[1], timeout=1).status))
        mosaik.connect(urls).map("texts").put("k", "v")

        async def read_concurrently() -> None:
            texts = mosaik.connect_async(urls).map("texts")
            equal(await asyncio.gather(*(texts.get("k") for _ in range(4))), ["v"] * 4)

        asyncio.run(read_concurrently())


globals()[sys.argv[1]]()
