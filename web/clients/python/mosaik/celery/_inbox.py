"""Passes deliveries from background threads to the thread that runs Kombu's callbacks."""

import collections
import selectors
import socket
import threading
from collections.abc import Callable

from .._runtime import select_sockets

Callback = Callable[[], bool]  # returns whether it has delivered a message


class Inbox:
    """A queue whose file descriptor is readable while it is not empty. Each sender limits its own entries."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._callbacks: collections.deque[Callback] = collections.deque()
        self._urgent: collections.deque[Callback] = collections.deque()
        self._reader, self._writer = socket.socketpair()

    def fileno(self) -> int:
        return self._reader.fileno()

    def put(self, *callbacks: Callback, urgent: bool = False) -> None:
        """Append callbacks. Urgent ones run before all others, so that a revocation overtakes its task."""
        with self._lock:
            if callbacks and self._is_empty() and self.fileno() >= 0:
                self._writer.send(b"x")
            (self._urgent if urgent else self._callbacks).extend(callbacks)

    def _is_empty(self) -> bool:
        return not (self._urgent or self._callbacks)

    def wait(self, timeout: float) -> bool:
        return not self._is_empty() or bool(select_sockets({self.fileno(): selectors.EVENT_READ}, timeout))

    def deliver(self) -> bool:
        """Run only one callback, so that the event loop can acknowledge its message or stop before the next one."""
        with self._lock:
            if self._is_empty() or self.fileno() < 0:
                return False
            callback = (self._urgent or self._callbacks).popleft()
            if self._is_empty():
                self._reader.recv(1)
        return callback()

    def close(self) -> None:
        with self._lock:
            self._callbacks.clear()
            self._urgent.clear()
            self._reader.close()
            self._writer.close()
