"""The servers of a client, and what the client has learned about them."""

import os
import re
import ssl
import time
from collections.abc import Iterable, Mapping

from ._admission import MAX_CALLS
from ._credentials import Token, TokenFunction, Trust
from ._encoding import Encoder, path_target
from ._http import MAX_IDLE_CONNECTIONS, Exchange, Server
from ._limits import Limits, shared_limits
from ._link import Link
from ._runtime import Runtime

_DEFAULT_TIMEOUT = 30.0  # seconds
FRESH_RESPONSE = 1.0  # seconds for which a response shows that its server is alive
_MOVE_AFTER = 32  # consecutive responses of other servers, after which a burst leaves its server
_MAX_REACHED = 1 << 16  # collections that a client remembers; for further ones, a 404 is always final
_POLLS_PER_STRETCH = 8
_MAX_STRETCH = 4  # a failover must take less than 3 s
_COLLECTION_PREFIX = re.compile(r"(?:maps|sets|lists|cells|onces|queues|locks|keyedlocks|logs)/[^/]+")


class ReachedCollections:
    """The collections that a client has found. If such a collection disappears without a deletion, its nodes are down.

    The methods take paths below the API's root, and ignore those that are not part of a collection.
    """

    def __init__(self) -> None:
        self._paths: set[str] = set()

    def add(self, paths: Iterable[str]) -> None:
        for path in paths:
            if path_target(path) not in self._paths and len(self._paths) < _MAX_REACHED:
                self._paths.update(_collections_of([path]))

    def has(self, paths: Iterable[str]) -> bool:
        """Report whether the paths address collections, and all of them were found before."""
        collections = _collections_of(paths)
        return bool(collections) and collections <= self._paths


def _collections_of(paths: Iterable[str]) -> set[str]:
    return {match[0] for match in map(_COLLECTION_PREFIX.match, paths) if match}


class Cluster:
    """The configuration and the shared state of all requests. Concurrent updates can only cost an extra attempt."""

    def __init__(
        self,
        runtime: Runtime,
        url: str | Iterable[str],
        token: str | TokenFunction | None,
        timeout: float | None,
        ca_file: str | os.PathLike[str],
        tls: ssl.SSLContext | None,
        token_file: str | os.PathLike[str],
        encoder: Encoder,
    ) -> None:
        self.encoder = encoder
        urls = _split_urls(url) or _split_urls(os.environ.get("MOSAIK_WEB_URL", "")) or ["http://127.0.0.1:7070"]
        self.runtime, self.servers = runtime, [Server(u) for u in urls]
        self.timeout = _DEFAULT_TIMEOUT if timeout is None else timeout
        self.default_timeout = timeout is None  # the program has not chosen the timeout, so transfers extend it
        self.token = Token(token, token_file, next((t for server in self.servers for t in server.tokens), None))
        self.trust = Trust(ca_file, tls) if any(server.secure for server in self.servers) else None
        self.current = 0  # index of the server that responded last; requests start there
        self.responded_at = 0.0  # time of that response
        self.keeps_paths = False  # a probe has shown that no proxy decodes paths
        self.reached = ReachedCollections()
        self.polls: set[object] = set()  # the long polls in progress
        self.link = Link()
        self._other_responses = 0  # since the latest response of the current server
        self._resolved = False  # the first lookups of all hosts have started
        self._urls = tuple(sorted(server.url for server in self.servers))
        self.servers[0].limit_idle(MAX_CALLS)

    def limits(self) -> Limits:
        return shared_limits(self._urls)

    def prefer(self, server: Server) -> None:
        """Record a response, and make later requests start at its server."""
        if server is not self.servers[self.current]:
            # In a burst, a hedge can overtake a healthy server. Every move would open a new set of connections.
            self._other_responses += 1
            if self._other_responses < _MOVE_AFTER and self.limits().has_queued_calls():
                return
            self.move_to(self.servers.index(server))
        self.responded_at, self._other_responses = time.monotonic(), 0

    def move_to(self, index: int) -> None:
        """Change the current server, which keeps an idle connection for each call that may be in flight."""
        self.current, self.responded_at = index, 0
        for i, server in enumerate(self.servers):
            server.limit_idle(MAX_CALLS if i == index else MAX_IDLE_CONNECTIONS)

    def server_with_space(self) -> int:
        """Return the index of the first server, from the current one on, that was not full recently."""
        now, first, count = time.monotonic(), self.current, len(self.servers)
        if self.servers[first].full_until <= now:
            return first
        for i in range(first + 1, first + count):
            if self.servers[i % count].full_until <= now:
                return i % count
        return first

    def poll_stretch(self) -> int:
        """Return the factor for the wait and the heartbeat interval of a long poll, which keeps many polls cheap."""
        return min(1 + len(self.polls) // _POLLS_PER_STRETCH, _MAX_STRETCH)

    def slot_scope(self, path: str, pinned: bool) -> str:
        """Return what the writes that can share a slot have in common."""
        return f"{self.servers[0].url} {pinned} {path_target(path)}"

    def exchange(self, server: Server, method: str, target: str, headers: Mapping[str, str], body: bytes) -> Exchange:
        """Prepare an exchange on an idle or a new connection. Raise OSError if no socket can be created."""
        if not self._resolved:  # The name server may be down by the time that the other servers are needed.
            self._resolved = True
            for other in self.servers:
                if other is not server:
                    other.resolver.prefetch(self._tls(other))
        if self.token.value:
            headers = {"Authorization": "Bearer " + self.token.value, **headers}
        return Exchange(server, server.format_request(method, target, headers, body), self._tls(server))

    def _tls(self, server: Server) -> ssl.SSLContext | None:
        return self.trust.context if self.trust and server.secure else None

    def close(self) -> None:
        for server in self.servers:
            server.close()


def _split_urls(urls: str | Iterable[str]) -> list[str]:
    """Split at commas and white space. After a query, which may contain both, only a scheme starts a new URL."""
    if not isinstance(urls, str):
        return [url for text in urls for url in _split_urls(text)]
    separator = r"[,\s]+(?=https?://|$)" if "?" in urls else r"[,\s]+"
    return [url for url in re.split(separator, urls.strip()) if url]
