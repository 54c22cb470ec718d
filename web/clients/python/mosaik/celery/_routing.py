"""Stores messages in the queues and the logs that are bound to their exchange."""

import atexit
import functools
from collections.abc import Callable, Iterator
from typing import Any

from kombu.transport.virtual.exchange import STANDARD_EXCHANGE_TYPES

from .._encoding import encoded
from .._errors import Error, logger
from ._outbox import Outbox, Outgoing
from ._store import MAX_VALUE_BYTES, Store
from ._subscriptions import split

_MAX_ITEMS = 500  # of an append


def writes(store: Store, messages: list[Outgoing]) -> list[Callable[[], object]]:
    """Return the writes that store messages. Each can be repeated after an error without a duplicate."""
    result: list[Callable[[], object]] = []
    items: dict[str, list[Any]] = {}  # by log
    bindings = {name: store.map("bindings").get(name) for name in {message.exchange for message in messages} if name}
    for exchange, routing_key, text, priority in messages:
        queues, logs = _route(bindings[exchange], exchange, routing_key) if exchange else ([routing_key], [])
        result += [store.writer("queue", queue, text, priority=priority) for queue in queues]
        for log in logs:
            items.setdefault(log, []).extend(split(routing_key, text))
    for log, values in items.items():
        result += [store.writer("log", log, batch, "/batch") for batch in _batches(values)]
    return result


@functools.lru_cache(maxsize=32)
def outbox_of(store: Store, process: object) -> Outbox:
    """Return the outbox that the connections of a process share."""

    def send(messages: list[Outgoing]) -> None:
        for write in store.retry(lambda: writes(store, messages)):
            try:
                store.retry(write)
            except Error as e:  # The other logs may accept their messages.
                logger.error("dropping events or replies: %s", e)

    outbox = Outbox(send)
    atexit.register(outbox.flush)
    return outbox


def _route(bound: Any, exchange: str, routing_key: str) -> tuple[list[str], list[str]]:
    """Return the queues and the logs that receive a message."""
    if not bound:
        return [], []
    queues = STANDARD_EXCHANGE_TYPES[bound["type"]](None).lookup(bound["queues"], exchange, routing_key, None)
    return sorted(queues), [log for log, prefix in bound["logs"] if routing_key.startswith(prefix)]


def _batches(values: list[Any]) -> Iterator[list[Any]]:
    batch: list[Any] = []
    total = 0
    for value in values:
        size = len(encoded(value))
        if batch and (total + size > MAX_VALUE_BYTES or len(batch) == _MAX_ITEMS):
            yield batch
            batch, total = [], 0
        batch.append(value)
        total += size
    yield batch
