"""Sends events and the replies to control commands in the background, so that they never block an event loop."""

import threading
from collections.abc import Callable
from typing import NamedTuple

from .._errors import logger
from .._runtime import process_id
from ._store import start_thread

_MAX_BYTES = 64 << 20  # of the messages that wait; further ones are dropped
_FLUSH_TIMEOUT = 2.0  # seconds


class Outgoing(NamedTuple):
    exchange: str
    routing_key: str
    text: str
    priority: int


class Outbox:
    """A bounded FIFO queue. A thread passes its contents to send, and ends when it is empty."""

    def __init__(self, send: Callable[[list[Outgoing]], object]) -> None:
        self._send, self._owner = send, process_id()
        self._changed = threading.Condition()  # guards the following fields
        self._messages: list[Outgoing] = []
        self._size = 0  # includes the messages that are being sent, so it is positive while the thread runs
        self._dropping = False

    def put(self, message: Outgoing) -> None:
        with self._changed:
            was_dropping, self._dropping = self._dropping, self._size + len(message.text) > _MAX_BYTES
            if self._dropping:
                if not was_dropping:
                    logger.warning("dropping events and replies, because too many are waiting for the servers")
                return
            if not self._size:
                start_thread("outbox", self._run)
            self._messages.append(message)
            self._size += len(message.text)

    def flush(self) -> None:
        """Wait briefly until all messages are sent."""
        if self._owner == process_id():
            with self._changed:
                self._changed.wait_for(lambda: not self._size, _FLUSH_TIMEOUT)

    def _run(self) -> None:
        while True:
            with self._changed:
                messages, self._messages = self._messages, []
            try:
                self._send(messages)
            except Exception as e:
                logger.error("dropping %d events or replies: %s", len(messages), e)
            with self._changed:
                self._size -= sum(len(message.text) for message in messages)
                if not self._size:
                    self._changed.notify_all()
                    return
