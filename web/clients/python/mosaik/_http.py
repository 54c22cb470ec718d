"""HTTP/1.1 on non-blocking sockets.

The standard library's client blocks on one connection. This one lets a request wait for several servers at once, in a
thread or in an event loop.
"""

import collections
import contextlib
import functools
import os
import re
import selectors
import socket
import ssl
import urllib.parse
import weakref
from collections.abc import Generator, Mapping, Sequence
from typing import Any

from ._openssl import openssl_lock
from ._resolver import Lookup, Resolver
from ._runtime import is_readable, process_id

_MAX_HEADER_BYTES = 1 << 16
_MAX_BODY_BYTES = 1 << 28  # of a response, or of the unread part of an event stream
MAX_IDLE_CONNECTIONS = 64  # per server, except for the current one
_MAX_IDLE_POOLS = 100  # servers of all clients that keep idle connections while calls wait
# The responses to similar calls have the same headers, except for a date and sometimes a length or an ETag. The caches
# are small, because an entry can have up to _MAX_HEADER_BYTES.
_MAX_CACHED_HEADS, _MAX_CACHED_LINES = 16, 64
_STATUS_LINE = re.compile(r"HTTP/1\.[01] [0-9]{3}")

Steps = Generator[int]  # yields the selectors event that it waits for


class Server:
    """One URL of the API, with its idle connections.

    There is no lock, because a fork could copy it in the locked state. list.append and list.pop are atomic.
    """

    def __init__(self, url: str) -> None:
        parts = urllib.parse.urlsplit(url if "://" in url else "http://" + url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"invalid URL {url!r}; want a URL such as http://127.0.0.1:7070")
        self.secure = parts.scheme == "https"
        self.host, self.port = parts.hostname, parts.port or (443 if self.secure else 80)
        authority = parts.netloc.rpartition("@")[2]
        self.authority = authority if authority.isascii() else authority.encode("idna").decode()
        self.path = urllib.parse.quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=") + "/api/"
        self.url = f"{parts.scheme}://{authority}{self.path}"  # for messages; it omits the token
        self.tokens = urllib.parse.parse_qs(parts.query, keep_blank_values=True).get("token", [])  # in the URL
        self.id = ""  # the Mosaik-Server header of the latest response
        self.balanced = False  # several server processes respond at this URL
        self.full_until = 0.0  # until when writes avoid the server, because its disk or memory was full
        self.resolver = Resolver(self.host, self.port)
        self.address_index = 0  # which address of the host is tried first
        self._max_idle = MAX_IDLE_CONNECTIONS
        self._idle: list[tuple[tuple[int, int], socket.socket]] = []
        self._reference = weakref.ref(self, _forget_pool)
        hash(self._reference)  # The callback needs the hash, which cannot be computed once this object is gone.

    def take_connection(self, process: tuple[int, int]) -> socket.socket | None:
        """Return the most recently used connection of a process that is still open, if there is one."""
        while True:
            try:
                owner, connection = self._idle.pop()
            except IndexError:
                return None
            # Processes that share a connection would read each other's responses. An idle connection becomes readable
            # only when the server closes it.
            if owner == process and not is_readable(connection.fileno()):
                return connection
            connection.close()

    def keep_connection(self, process: tuple[int, int], connection: socket.socket) -> None:
        if len(self._idle) < self._max_idle:
            self._idle.append((process, connection))
            _idle_pools.pop(self._reference, None)
            _idle_pools[self._reference] = None
        else:
            connection.close()

    def limit_idle(self, count: int) -> None:
        """Keep at most count idle connections from now on."""
        self._max_idle = count
        with contextlib.suppress(IndexError):
            while len(self._idle) > count:
                self._idle.pop(0)[1].close()

    def close(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop()[1].close()

    def format_request(self, method: str, target: str, headers: Mapping[str, str], body: bytes) -> bytes:
        """Return the bytes of a request. target is relative to the API's root."""
        head = f"{method} {self.path}{target} HTTP/1.1\r\nHost: {self.authority}\r\n"
        for name, value in headers.items():
            if "\r" in value or "\n" in value or "\0" in value:
                raise ValueError(f"the header {name} contains a line break")
            head += f"{name}: {value}\r\n"
        head += "\r\n" if method == "GET" else f"Content-Length: {len(body)}\r\n\r\n"
        return head.encode() + body


# The servers that may have idle connections, least recently used first. Each operation on it is atomic.
_idle_pools: collections.OrderedDict[weakref.ref[Server], None] = collections.OrderedDict()


def _forget_pool(reference: weakref.ref[Server], pools: dict[weakref.ref[Server], None] = _idle_pools) -> None:
    pools.pop(reference, None)  # The default argument outlives the module's variables when the interpreter exits.


def close_unused_pools() -> None:
    """Bound the idle connections of a program that connects for each request, because its calls are now waiting."""
    with contextlib.suppress(KeyError):  # Another thread has emptied it.
        while len(_idle_pools) > _MAX_IDLE_POOLS:
            if server := _idle_pools.popitem(last=False)[0]():
                server.close()


class Exchange:
    """One request and its response. The owner calls advance whenever the socket is ready for the event in want."""

    def __init__(self, server: Server, request: bytes, tls: ssl.SSLContext | None) -> None:
        """Prepare an exchange on an idle or a new connection."""
        self.server = server
        self.sent = False  # the server may have received the request
        self.status = 0  # 0 until the headers have arrived
        self.headers: Mapping[str, str] = {}  # by lower-case name; other exchanges may share it
        self.body = bytearray()  # the reader of an event stream removes what it has parsed
        self.done = False
        self.want = selectors.EVENT_WRITE
        self.owner = process_id()
        self._socket = server.take_connection(self.owner)
        self.starts_tls = tls is not None and self._socket is None
        self._resolved: socket.socket | None = None  # what the exchange waits for while the host is being resolved
        self._buffer = bytearray()
        self._steps = self._run(request, None if self._socket else server.resolver.lookup(tls), tls)

    def fileno(self) -> int:
        return (self._resolved or self._connection()).fileno()

    def advance(self) -> None:
        """Do as much as is possible without blocking. Raise OSError if the exchange has failed."""
        if self.owner != process_id():  # Under gevent, another greenlet can fork at any wait, even in is_readable.
            raise ConnectionError("the connection belongs to the parent process")
        try:
            if self.starts_tls and not self.status:  # Session tickets arrive before the first response.
                with openssl_lock():
                    want = next(self._steps, None)
            else:
                want = next(self._steps, None)
        except OSError:  # A certificate error is also a ValueError.
            raise
        except ValueError as e:
            raise ConnectionError(f"the response is not valid HTTP: {e}") from e
        if want is None:
            self.done = True
        else:
            self.want = want

    def close(self) -> None:
        """Close the connection so that the server notices, even if a forked child has inherited the socket."""
        connection, self._socket = self._socket, None
        self._steps.close()
        if connection is not None:
            if self.owner == process_id():
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
            connection.close()

    def _connection(self) -> socket.socket:
        if self._socket is None:
            raise ConnectionError("the connection is closed")
        return self._socket

    def _run(self, request: bytes, lookup: Lookup | None, tls: ssl.SSLContext | None) -> Steps:
        if lookup is not None:
            yield from self._await_lookup(lookup)
            yield from self._connect(lookup.addresses(), tls)
        try:
            yield from self._send(request)
            reusable = True
        except OSError:  # The server may have rejected a large body without reading it, so look for a response.
            reusable = False
        yield selectors.EVENT_READ
        status = 0
        while status < 200:  # Interim responses can precede the final one.
            version, status, headers = _parse_head((yield from self._read_until(b"\r\n\r\n")))
        self.status, self.headers = status, headers
        if status in (204, 304):
            pass
        elif "transfer-encoding" in headers and headers["transfer-encoding"].lower() == "chunked":
            yield from self._read_chunks()
        elif "content-length" in headers:
            yield from self._read_body(int(headers["content-length"]))
        else:
            reusable = False
            yield from self._read_until_closed()
        if reusable and version == "HTTP/1.1" and "close" not in headers.get("connection", "").lower():
            connection, self._socket = self._connection(), None
            self.server.keep_connection(self.owner, connection)

    def _await_lookup(self, lookup: Lookup) -> Steps:
        while not lookup.is_ready():
            with lookup.finished.dup() as self._resolved:  # An event loop allows one reader for each descriptor.
                yield selectors.EVENT_READ
            self._resolved = None

    def _connect(self, addresses: Sequence[Any], tls: ssl.SSLContext | None) -> Steps:
        """Connect to the first address that accepts. Other attempts skip one that is silent."""
        first = self.server.address_index
        for i in range(first, first + len(addresses)):
            family, kind, protocol, _, address = addresses[i % len(addresses)]
            self.server.address_index = i + 1
            try:
                self._socket = connection = socket.socket(family, kind, protocol)
                connection.setblocking(False)
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with contextlib.suppress(BlockingIOError):
                    connection.connect(address)
                yield selectors.EVENT_WRITE
                if number := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    raise OSError(number, os.strerror(number))
            except OSError:
                if self._socket is not None:
                    self._socket.close()
                if i == first + len(addresses) - 1:
                    raise
            else:
                self.server.address_index = i
                break
        if tls is not None:
            yield from self._handshake(tls)

    def _handshake(self, tls: ssl.SSLContext) -> Steps:
        connection = tls.wrap_socket(
            self._connection(), server_hostname=self.server.host, do_handshake_on_connect=False
        )
        self._socket = connection
        while True:
            try:
                connection.do_handshake()
                return
            except ssl.SSLWantReadError:
                yield selectors.EVENT_READ
            except ssl.SSLWantWriteError:
                yield selectors.EVENT_WRITE

    def _send(self, request: bytes) -> Steps:
        self.sent, offset = True, 0
        while offset < len(request):
            try:
                offset += self._connection().send(request[offset : offset + (1 << 16)])
            except BlockingIOError, ssl.SSLWantWriteError:
                yield selectors.EVENT_WRITE
            except ssl.SSLWantReadError:
                yield selectors.EVENT_READ

    def _receive(self, may_end: bool = False) -> Generator[int, None, bool]:
        """Add data to the buffer. At the end of the connection, return false if may_end is set, and fail otherwise."""
        if len(self.body) > _MAX_BODY_BYTES:
            raise ValueError(f"it exceeds {_MAX_BODY_BYTES} bytes")
        if self.body:
            yield selectors.EVENT_READ  # Let the owner consume the body, so that a fast stream does not fill memory.
        while True:
            try:
                data = self._connection().recv(1 << 16)  # larger than a TLS record, so no decrypted data is left over
            except BlockingIOError, ssl.SSLWantReadError:
                yield selectors.EVENT_READ
            except ssl.SSLWantWriteError:
                yield selectors.EVENT_WRITE
            else:
                if not (data or may_end):
                    raise ConnectionError("the server closed the connection")
                self._buffer += data
                return bool(data)

    def _read_until(self, delimiter: bytes) -> Generator[int, None, str]:
        while (end := self._buffer.find(delimiter)) < 0:
            if len(self._buffer) > _MAX_HEADER_BYTES:
                raise ValueError(f"its headers exceed {_MAX_HEADER_BYTES} bytes")
            yield from self._receive()
        text = self._buffer[:end].decode("latin-1")
        del self._buffer[: end + len(delimiter)]
        return text

    def _read_body(self, size: int) -> Steps:
        if size < 0:
            raise ValueError("it has a negative length")
        while size:
            if not self._buffer:
                yield from self._receive()
            part = self._buffer[:size]
            del self._buffer[:size]
            self.body += part
            size -= len(part)

    def _read_chunks(self) -> Steps:
        while size := int((yield from self._read_until(b"\r\n")).partition(";")[0], 16):
            yield from self._read_body(size)
            yield from self._read_until(b"\r\n")
        while (yield from self._read_until(b"\r\n")):
            pass  # trailers

    def _read_until_closed(self) -> Steps:
        while True:
            yield from self._read_body(len(self._buffer))
            if not (yield from self._receive(may_end=True)):
                return


@functools.lru_cache(_MAX_CACHED_HEADS)
def _parse_head(head: str) -> tuple[str, int, Mapping[str, str]]:
    """Return the HTTP version, the status and the headers of a response."""
    first, *lines = head.split("\r\n")
    if not _STATUS_LINE.match(first):
        raise ValueError(f"it starts with {first[:40]!r}")
    return first[:8], int(first[9:12]), dict(map(_parse_header_line, lines))


@functools.lru_cache(_MAX_CACHED_LINES)
def _parse_header_line(line: str) -> tuple[str, str]:
    """Return the lower-case name and the value."""
    name, _, value = line.partition(":")
    return name.lower(), value.strip()
