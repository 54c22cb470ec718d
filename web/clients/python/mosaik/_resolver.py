"""Name resolution that does not block a request. socket.getaddrinfo has no timeout, so it runs in a thread."""

from __future__ import annotations

import contextlib
import socket
import threading
import weakref
from collections.abc import Sequence
from typing import Any, Callable

from ._runtime import process_id


class Lookup:
    """One resolution of a host. Until done is set, a duplicate of the socket "finished" can be used to wait for it."""

    finished: socket.socket  # becomes readable when done is set

    def __init__(self, host: str, port: int) -> None:
        self.done, self.owner = False, process_id()
        self._addresses: Sequence[Any] = []
        self._failure: Exception | None = None
        try:
            self._addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
            self.done = True
        except socket.gaierror:
            self._start(host, port)

    def addresses(self) -> Sequence[Any]:
        """Return the result of socket.getaddrinfo for TCP, or raise OSError. done must be set."""
        if self._failure:
            raise OSError(str(self._failure)) from self._failure
        return self._addresses

    def _start(self, host: str, port: int) -> None:
        self.finished, notifier = socket.socketpair()
        weakref.finalize(self, self.finished.close).atexit = False
        try:
            threading.Thread(target=self._run, args=(host, port, notifier), name="mosaik resolver", daemon=True).start()
        except RuntimeError:  # No thread can start while the interpreter exits.
            self._run(host, port, notifier)

    def _run(self, host: str, port: int, notifier: socket.socket) -> None:
        try:
            self._addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        except Exception as e:
            self._failure = e
        self.done = True
        with notifier, contextlib.suppress(OSError):
            notifier.shutdown(socket.SHUT_WR)  # Closing is not enough if a forked child has inherited the socket.


class Resolver:
    """Resolves one host. Concurrent requests share a lookup, so a silent name server occupies only one thread."""

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port = host, port
        self._latest: Callable[[], Lookup | None] = lambda: None  # a weak reference

    def lookup(self) -> Lookup:
        """Return the lookup that is in progress, or start one."""
        lookup = self._latest()
        if lookup is None or lookup.done or lookup.owner != process_id():
            lookup = Lookup(self._host, self._port)
            self._latest = weakref.ref(lookup)
        return lookup
