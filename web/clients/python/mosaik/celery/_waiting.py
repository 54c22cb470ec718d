"""Watches the keys of results."""

import contextlib
import queue
import time
from collections.abc import Generator, Iterable

from .._encoding import quoted
from .._runtime import POLL_INTERVAL, Flag
from ._store import Store, is_untrusted, start_thread

MAX_WATCHED = 64  # keys of an event stream; their URL must fit into the 8 KiB that proxies accept


def watch(store: Store, keys: Iterable[str], interval: float, deadline: float) -> Generator[tuple[str, str] | None]:
    """Yield the current and all later values of keys until the deadline, and None after each interval."""
    changes: queue.Queue[tuple[str, str] | Exception] = queue.Queue(MAX_WATCHED)
    stop = Flag()

    def report(change: tuple[str, str] | Exception) -> None:
        while not stop.is_set():
            with contextlib.suppress(queue.Full):
                return changes.put(change, timeout=POLL_INTERVAL)

    def follow() -> None:
        if not stop.is_set():
            path = store.path("map", "results")
            for event in store.events("follow", {"of": [f"{path}/{quoted(key)}" for key in keys]}, stop):
                if event["kind"] == "put":
                    report((event["key"], event["new"]))

    def run() -> None:
        try:
            store.retry(follow, final=is_untrusted)
        except Exception as e:
            report(e)

    start_thread("results", run)
    try:
        tick = time.monotonic() + interval
        while (now := time.monotonic()) < deadline:
            if now >= tick:
                yield None
                tick = time.monotonic() + interval
                continue
            try:
                change = changes.get(timeout=min(tick, deadline) - now)
            except queue.Empty:
                continue
            if isinstance(change, Exception):
                raise change
            yield change
    finally:
        stop.set()
