"""The client that the transport and the backend share, and the names of their collections."""

import contextlib
import contextvars
import dataclasses
import functools
import hashlib
import re
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from celery.exceptions import ImproperlyConfigured

from .._backoff import Backoff
from .._blocking import connect
from .._blocking_collections import Map
from .._encoding import encoded
from .._errors import Error, is_temporary, logger
from .._events import resumable_events
from .._keys import WriteKey
from .._request import Request, Response, StoppedError
from .._runtime import Flag, iterate_blocking, run_blocking
from .._transport import Transport

MAX_VALUE_BYTES = 4_000_000  # of an encoded message, batch or result; leaves room for its key in a write of 4 MiB
_MAX_NAME_BYTES = 54
_MAX_CONCURRENT_CREATIONS = 16
_LOG_RETENTION: dict[str, Any] = {"keep_for": 300, "keep_bytes": 64 << 20}
_REJECTION_DELAY = 5.0  # seconds before a background thread repeats a request that a server has rejected
_OPTIONS = ("url", "token", "token_file", "ca_file", "tls", "timeout", "prefix")
SCHEMES = ("mosaik", "http", "https")  # of the URLs that name servers

_timeout: contextvars.ContextVar[float | None] = contextvars.ContextVar("timeout", default=None)


class _Transport(Transport):
    async def send(self, request: Request) -> Response:
        timeout = _timeout.get()
        return await super().send(request if timeout is None else dataclasses.replace(request, timeout=timeout))


def with_timeout[T](timeout: float | None, operation: Callable[[], T]) -> T:
    """Run an operation whose requests have the given timeout. None keeps their own."""
    token = _timeout.set(timeout)
    try:
        return operation()
    finally:
        _timeout.reset(token)


class Store:
    """Creates collections on first use. It is safe for concurrent use, and in a forked child."""

    def __init__(self, prefix: str = "celery.", **options: Any) -> None:
        self._prefix, self._network = prefix, connect(**options)
        self._names: dict[tuple[str, str], str] = {}  # of the collections that exist
        core = self._network._core
        self.transport = core._transport = _Transport(core._transport.cluster)
        self.uri = "mosaik://" + ",".join(server.authority for server in self.transport.cluster.servers)

    def name(self, name: str) -> str:
        """Return the name of a collection. A hash keeps it unique if it must be shortened or escaped."""
        full = self._prefix + name
        safe = re.sub(r"[^\w.@:-]", "_", full, flags=re.ASCII)
        if safe == full and len(full) <= _MAX_NAME_BYTES:
            return full
        suffix = "-" + hashlib.sha256(full.encode()).hexdigest()[:12]
        return safe[: _MAX_NAME_BYTES - len(suffix)] + suffix

    def create(self, kind: str, name: str) -> str:
        """Create a collection if necessary, and return its name."""
        if known := self._names.get((kind, name)):
            return known
        full = self.name(name)
        try:
            self._network.create_collection(kind, full, **(_LOG_RETENTION if kind == "log" else {}))
        except Error as e:
            # A flag or an administrator may have created it, possibly with other settings.
            if e.status != 403 and (is_temporary(e) or not self.exists(kind, name)):
                raise
        self._names[kind, name] = full
        return full

    def create_all(self, kind: str, names: Sequence[str]) -> None:
        """Create collections concurrently. After an error, some of them may exist."""
        missing = [name for name in names if not self.is_known(kind, name)]
        timeout = _timeout.get()
        # No thread can start while the interpreter exits. The collections are then created on first use.
        with contextlib.suppress(RuntimeError), ThreadPoolExecutor(_MAX_CONCURRENT_CREATIONS, "mosaik create") as pool:
            list(pool.map(lambda name: with_timeout(timeout, functools.partial(self.create, kind, name)), missing))

    def exists(self, kind: str, name: str) -> bool:
        return any((c.kind, c.name) == (kind, self.name(name)) for c in self._network.list_collections())

    def is_known(self, kind: str, name: str) -> bool:
        """Report whether a collection is known to exist, without a request."""
        return (kind, name) in self._names

    def path(self, kind: str, name: str) -> str:
        return f"{kind}s/{self.create(kind, name)}"

    def map(self, name: str) -> Map:
        return self._network.map(self.create("map", name))

    def ask(self, request: Request) -> Any:
        return self.send(request).value

    def writer(self, kind: str, name: str, value: object, route: str = "", **query: Any) -> Callable[[], Any]:
        """Return a function that posts a value to a collection. All its calls have the same idempotency key."""
        body, key = encoded(value), WriteKey()
        results: list[Any] = []

        def write() -> Any:
            if not results:
                results.append(self.ask(Request("POST", self.path(kind, name) + route, query, body, key=key)))
                key.release()
            return results[0]

        return write

    def send(self, request: Request) -> Response:
        return run_blocking(self.transport.send(request))

    def events(self, path: str, query: dict[str, Any], stop: Flag) -> Iterator[dict[str, Any]]:
        """Yield server-sent events through failovers, and raise StoppedError when stop is set."""
        return iterate_blocking(resumable_events(self.transport, path, query, stop))

    def note_failure(self, error: Error) -> None:
        """Create the collections again if one of them may have been deleted."""
        if error.status == 404:
            self._names.clear()

    def retry[T](
        self, operation: Callable[[], T], stop: Flag | None = None, final: Callable[[Error], bool] = lambda _: False
    ) -> T:
        """Repeat an idempotent operation through outages, unless final selects its error.

        Background threads pass stop, which ends the attempts with StoppedError. They have no caller that could handle
        a permanent error, so that is logged and retried too.
        """
        backoff, recreated = Backoff(), False
        while True:
            try:
                return operation()
            except Error as e:
                self.note_failure(e)
                if e.status == 404 and not recreated:
                    recreated = True
                    continue
                if final(e) or not (is_temporary(e) or stop):
                    raise
                (logger.warning if is_temporary(e) else logger.error)("%s; retrying", e)
                if (stop or Flag()).wait(backoff.delay(e) if is_temporary(e) else _REJECTION_DELAY):
                    raise StoppedError from e


_shared_store = functools.lru_cache(maxsize=32)(Store)


def open_store(options: Mapping[str, Any], *urls: str | Sequence[str] | None) -> Store:
    """Return the store for Celery's transport options. The first URL with servers replaces the option "url"."""
    known = {name: options[name] for name in _OPTIONS if name in options}
    servers = next(filter(None, map(_servers_of, urls)), known.get("url", ""))
    known["url"] = servers if isinstance(servers, str) else tuple(servers)
    return _shared_store(**known)


def _servers_of(urls: str | Sequence[str] | None) -> str:
    """Return the servers of all URLs. Celery accepts several as a list, or separated by semicolons."""
    listed = urls.split(";") if isinstance(urls, str) else urls or ()
    return ",".join(dict.fromkeys(filter(None, map(_servers_of_one, listed))))


def _servers_of_one(url: str) -> str:
    """Return the servers in a broker or backend URL. The URL of another broker has none."""
    if not url.startswith(tuple(scheme + "://" for scheme in SCHEMES)):
        return ""
    if url.startswith("mosaik://") and (number := re.search(r"/\d+/?$", url)):
        raise ImproperlyConfigured(f'mosaik has no numbered databases; remove "{number[0]}" from the URL')
    return url.removeprefix("mosaik://").strip("/")


def is_untrusted(error: Error) -> bool:
    return isinstance(error.__cause__, ssl.SSLCertVerificationError)


def is_inaccessible(error: Error) -> bool:
    """Report whether a collection is missing or outside the token's scopes, while others may work."""
    return error.status in (403, 404) and not is_temporary(error)


def start_thread(name: str, work: Callable[[], object]) -> threading.Thread:
    """Run work in a daemon thread, until it returns or raises StoppedError."""

    def run() -> None:
        try:
            work()
        except StoppedError:
            return

    thread = threading.Thread(target=run, name="mosaik " + name, daemon=True)
    thread.start()
    return thread


def too_large(what: str, size: int, limit: int = MAX_VALUE_BYTES) -> str:
    return (
        f"{what} has {size:,} bytes when encoded, and the limit of mosaik is {limit:,}; "
        "store the data elsewhere and pass a reference"
    )
