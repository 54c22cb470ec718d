"""Private queues, which carry control commands, their replies, events and broadcasts.

A private queue has one consumer, and exists only in that process. It is a position in a log that all private queues of
its exchange share, so a process that dies leaves nothing behind.
"""

import functools
import re
import threading
from collections.abc import Callable, Mapping
from typing import Any

from .._encoding import encoded
from .._errors import logger
from .._keys import random_key
from .._request import Request
from .._runtime import POLL_INTERVAL, Flag
from ._inbox import Inbox
from ._store import MAX_VALUE_BYTES, Store, start_thread

UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MAX_UNDELIVERED = 256  # messages of a subscription that wait for the event loop
MAX_SPLIT_BYTES = 32 << 20  # of a message in several items; half of what a log retains
_PART_LENGTH = MAX_VALUE_BYTES // 2  # ASCII characters, which escaping can double
_MAX_INCOMPLETE_BYTES = 2 * MAX_SPLIT_BYTES


def is_private(queue: str, declaration: Mapping[str, Any]) -> bool:
    """Report whether a queue has one consumer. Workers can share a queue that only has auto_delete."""
    temporary = declaration.get("auto_delete") or "x-expires" in (declaration.get("arguments") or {})
    return bool(declaration.get("exclusive") or queue.endswith(".pidbox") or (temporary and UUID.search(queue)))


def log_of(exchange: str, routing_key: str) -> tuple[str, str]:
    """Return the log that serves a binding, and the prefix of the routing keys that it receives."""
    # Every worker subscribes to the events of the other workers, and must not have to read the events of all tasks.
    return (exchange + ".workers", "worker.") if routing_key == "worker.#" else (exchange, "")


def split(routing_key: str, text: str) -> list[dict[str, Any]]:
    """Return the log items of a message. A large one has several parts."""
    if len(encoded(text)) <= MAX_VALUE_BYTES:
        return [{"routing_key": routing_key, "message": text}]
    common = {"routing_key": routing_key, "id": random_key(), "length": len(text)}
    return [{**common, "offset": i, "part": text[i : i + _PART_LENGTH]} for i in range(0, len(text), _PART_LENGTH)]


class _Assembler:
    """Joins the parts of messages. Publishers can die, so it forgets the oldest incomplete messages when it is full."""

    def __init__(self) -> None:
        self._incomplete: dict[str, str] = {}  # by ID

    def add(self, item: Mapping[str, Any]) -> Any:
        """Return the message that an item completes, or None."""
        if "part" not in item:
            return item.get("message")
        text = self._incomplete.get(item["id"], "")
        if item["offset"] != len(text):
            return None
        text = self._incomplete[item["id"]] = text + item["part"]
        if len(text) == item["length"]:
            return self._incomplete.pop(item["id"])
        while sum(map(len, self._incomplete.values())) > _MAX_INCOMPLETE_BYTES:
            del self._incomplete[next(iter(self._incomplete))]
        return None


class Subscription:
    """Delivers the messages that a log receives after the creation of the subscription."""

    def __init__(self, store: Store, log: str, matches: Callable[[str], bool]) -> None:
        self._store, self._log, self._matches, self._stop = store, log, matches, Flag()
        self._position = store.ask(Request("GET", store.path("log", log) + "/items", {"from": "next"}))["next"]

    def start(self, inbox: Inbox, deliver: Callable[[str], bool]) -> None:
        self.stop()
        stop = self._stop = Flag()
        room, position, assembler = threading.Semaphore(_MAX_UNDELIVERED), self._position, _Assembler()

        def deliver_item(text: str, resume: str) -> bool:
            room.release()
            if stop.is_set():
                return False
            self._position = resume
            return deliver(text)

        def tail() -> None:
            nonlocal position
            for event in self._store.events(self._store.path("log", self._log) + "/tail", {"from": position}, stop):
                if event["kind"] == "trimmed":
                    logger.warning("messages of the exchange %s expired before they were read", self._log)
                elif event["kind"] == "error" and event["error"].get("history_changed"):
                    return
                elif event["kind"] == "item":
                    position = event["resume"]
                    text = assembler.add(event["value"]) if self._wants(event.get("value")) else None
                    if text is not None:
                        while not room.acquire(timeout=POLL_INTERVAL):
                            if stop.is_set():
                                return
                        inbox.put(functools.partial(deliver_item, text, position), urgent=self._log.endswith(".pidbox"))

        def run() -> None:
            nonlocal position
            while not stop.is_set():
                self._store.retry(tail, stop)
                position = "next"  # The log was restored, and its old commands must not run again.

        start_thread("subscription", run)

    def stop(self) -> None:
        self._stop.set()

    def _wants(self, value: object) -> bool:
        return isinstance(value, dict) and self._matches(str(value.get("routing_key")))
