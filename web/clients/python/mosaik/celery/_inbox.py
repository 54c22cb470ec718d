"""Passes deliveries from background threads to the thread that runs Kombu's callbacks."""

from __future__ import annotations

import collections
import selectors
import socket
import threading
from typing import Callable

from .._runtime import select_sockets

Callback = Callable[[], bool]  # returns whether it has delivered a message


class Inbox:
    """A FIFO queue whose file descriptor is readable while it is not empty. Each sender limits its own entries."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._callbacks: collections.deque[Callback] = collections.deque()
        self._reader, self._writer = socket.socketpair()

    def fileno(self) -> int:
        return self._reader.fileno()

    def put(self, *callbacks: Callback) -> None:
        with self._lock:
            if callbacks and not self._callbacks and self.fileno() >= 0:
                self._writer.send(b"x")
            self._callbacks.extend(callbacks)

    def wait(self, timeout: float) -> bool:
        return bool(self._callbacks or select_sockets({self.fileno(): selectors.EVENT_READ}, timeout))

    def deliver(self) -> bool:
        """Run only one callback, so that the event loop can acknowledge its message or stop before the next one."""
        with self._lock:
            if not self._callbacks:
                return False
            callback = self._callbacks.popleft()
            if not self._callbacks:
                self._reader.recv(1)
        return callback()

    def close(self) -> None:
        with self._lock:
            self._callbacks.clear()
            self._reader.close()
            self._writer.close()
