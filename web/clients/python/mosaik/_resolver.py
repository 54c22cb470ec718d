"""Name resolution that does not block a request. socket.getaddrinfo has no timeout, so it runs in a thread."""

import contextlib
import dataclasses
import encodings.idna  # noqa: F401  # getaddrinfo would load it late, and a failure to load a codec is permanent.
import socket
import ssl
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from typing import Any

from ._runtime import process_id

_SLOW_LOOKUP = 0.2  # seconds after which new connections stop waiting for a lookup; less than the hedge delay


@dataclasses.dataclass
class _LastResult:
    """What the finished lookups of a host have found."""

    addresses: Sequence[Any] = ()  # of the latest lookup that succeeded; no failure proves that the name is gone
    failed: bool = False  # the latest lookup has failed


def _verifies_host(tls: ssl.SSLContext | None) -> bool:
    """Report whether a server must prove its name. An old address is safe only then, because it may be reused."""
    return tls is not None and tls.check_hostname


def _notify(notifier: socket.socket) -> None:
    """Make the other socket of a pair readable."""
    with notifier, contextlib.suppress(OSError):
        notifier.shutdown(socket.SHUT_WR)  # Closing is not enough if a forked child has inherited the socket.


class Lookup:
    """One resolution of a host. Until it is ready, a duplicate of the socket "finished" can be used to wait for it."""

    finished: socket.socket  # becomes readable when done is set or, during an outage, when the lookup is slow

    def __init__(self, host: str, port: int, last: _LastResult) -> None:
        self.done, self.owner = False, process_id()
        self._last, self._started = last, time.monotonic()
        self._failure: Exception | None = None
        try:
            last.addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
            self.done = True
        except socket.gaierror:
            self._start(host, port)

    def is_ready(self) -> bool:
        """Report whether the lookup is done, or the name server seems to be down and earlier addresses are known."""
        down = time.monotonic() > self._started + _SLOW_LOOKUP
        return self.done or (down and bool(self._last.addresses))

    def addresses(self) -> Sequence[Any]:
        """Return the last result of socket.getaddrinfo for TCP, or raise OSError. is_ready must have returned true."""
        if not self._last.addresses:
            raise OSError(str(self._failure)) from self._failure
        return self._last.addresses

    def _start(self, host: str, port: int) -> None:
        self.finished, notifier = socket.socketpair()
        weakref.finalize(self, self.finished.close).atexit = False
        try:
            # An earlier failure does not justify the last addresses, because the name may have changed since.
            # The timer limits the wait for this lookup, also for a request that is not hedged.
            if self._last.failed and self._last.addresses:
                timer = threading.Timer(_SLOW_LOOKUP, _notify, [notifier.dup()])
                timer.daemon = True
                timer.start()
            threading.Thread(target=self._run, args=(host, port, notifier), name="mosaik resolver", daemon=True).start()
        except RuntimeError:  # No thread can start while the interpreter exits.
            self._run(host, port, notifier)

    def _run(self, host: str, port: int, notifier: socket.socket) -> None:
        try:
            self._last.addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        except Exception as e:
            self._failure = e
        self._last.failed = self._failure is not None
        self.done = True
        _notify(notifier)


class Resolver:
    """Resolves one host. Concurrent requests share a lookup, so a silent name server occupies only one thread."""

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port, self._last = host, port, _LastResult()
        self._latest: Callable[[], Lookup | None] = lambda: None  # a weak reference

    def prefetch(self, tls: ssl.SSLContext | None) -> None:
        """Start a lookup if later connections with this TLS configuration can fall back to its result."""
        if _verifies_host(tls):
            self.lookup(tls)

    def lookup(self, tls: ssl.SSLContext | None) -> Lookup:
        """Return the lookup that is in progress, or start one for connections with this TLS configuration."""
        lookup = self._latest()
        if lookup is None or lookup.done or lookup.owner != process_id():
            lookup = Lookup(self._host, self._port, self._last if _verifies_host(tls) else _LastResult())
            self._latest = weakref.ref(lookup)
        return lookup
