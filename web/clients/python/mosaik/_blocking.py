"""The entry point of the blocking interface."""

import builtins
import json
import os
import ssl
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._blocking_collections import Cell, List, Map, Set, Stream
from ._blocking_jobs import Queue
from ._blocking_leases import Lease
from ._blocking_log import Log
from ._cluster import Cluster
from ._config import CollectionInfo, JobPolicy
from ._credentials import TokenFunction
from ._encoding import Encoder
from ._events import Event
from ._functions import FunctionServer
from ._network import AsyncNetwork
from ._pool import StopEvent
from ._runtime import BLOCKING, iterate_blocking, run_blocking, run_consumer
from ._signals import stop_on_signals


def connect(
    url: str | Iterable[str] = "",
    token: str | TokenFunction | None = None,
    timeout: float | None = None,
    *,
    ca_file: str | os.PathLike[str] = "",
    tls: ssl.SSLContext | None = None,
    token_file: str | os.PathLike[str] = "",
    encoder: type[json.JSONEncoder] | None = None,
) -> Network:
    """Return a client for a network. No connection is opened until the first request.

    url is the address of a server or a proxy, and may include the token. Several addresses are given as a list or
    separated by commas. The client starts with the first, and stays with the server that responded last. url defaults
    to $MOSAIK_WEB_URL and then to http://127.0.0.1:7070.

    token is a string or a function that returns one, and token_file is a file whose first token is used. The function
    is called and the file is read again after a server has rejected the token. The defaults are $MOSAIK_WEB_TOKEN_FILE
    and then $MOSAIK_WEB_TOKEN. An empty token raises ValueError, whatever its source.

    timeout limits each request, including its retries. The default is 30 seconds, and is extended while a large
    request or response is being transferred.

    ca_file is a PEM file with the certificate authorities to trust instead of the system's, and defaults to
    $MOSAIK_WEB_CA_FILE. It is read again after a verification error. tls replaces the whole TLS configuration, for
    example to present a client certificate.

    encoder is a subclass of json.JSONEncoder, such as DjangoJSONEncoder, that converts other types in values, keys and
    results. Reads return the converted form.
    """
    return Network(url, token, timeout, ca_file=ca_file, tls=tls, token_file=token_file, encoder=encoder)


class Network:
    """A client for a network. See connect. A "with" statement closes it."""

    def __init__(
        self,
        url: str | Iterable[str],
        token: str | TokenFunction | None = None,
        timeout: float | None = None,
        *,
        ca_file: str | os.PathLike[str] = "",
        tls: ssl.SSLContext | None = None,
        token_file: str | os.PathLike[str] = "",
        encoder: type[json.JSONEncoder] | None = None,
    ) -> None:
        self._core = AsyncNetwork(Cluster(BLOCKING, url, token, timeout, ca_file, tls, token_file, Encoder(encoder)))

    def map(self, name: str) -> Map:
        """Return a map. Like the other handles, it sends no request and does not create the collection."""
        return Map(self._core.map(name))

    def set(self, name: str) -> Set:
        """Return a set."""
        return Set(self._core.set(name))

    def list(self, name: str) -> List:
        """Return a list, which is called a vec in Go."""
        return List(self._core.list(name))

    def cell(self, name: str) -> Cell:
        """Return a cell, which holds a single value."""
        return Cell(self._core.cell(name))

    def once(self, name: str) -> Cell:
        """Return a write-once cell. The ok field of put's result reports whether that write set the value."""
        return Cell(self._core.once(name))

    def queue(self, name: str) -> Queue:
        """Return a job queue."""
        return Queue(self._core.queue(name))

    def log(self, name: str) -> Log:
        """Return a durable log."""
        return Log(self._core.log(name))

    def stream(self, name: str) -> Stream:
        """Return a stream."""
        return Stream(self._core.stream(name))

    def lock(self, name: str, wait: float | None = None, lease: float = 30.0) -> Lease:
        """Return a lock for a "with" statement, which waits until the lock is free.

        wait limits the wait: 0 means not to wait, and None means no limit. If the lock does not become free in time, an
        Error with the code "aborted" is raised. If this process crashes, the lock is free 2 seconds after its lease
        expires.

        Leaving the block raises an Error if the lock was lost (code "aborted") or could not be released. An exception
        from the block itself takes precedence.
        """
        return Lease(self._core.lock(name, wait, lease))

    def keyed_lock(self, name: str, key: Any, wait: float | None = None, lease: float = 30.0) -> Lease:
        """Return the lock for one key of a keyed lock. Different keys are independent. See lock."""
        return Lease(self._core.keyed_lock(name, key, wait, lease))

    def create_collection(
        self,
        kind: str,
        name: str,
        *,
        quota: int | None = None,
        bound: int | None = None,
        policy: JobPolicy | None = None,
        keep_bytes: int | None = None,
        keep_for: float | None = None,
    ) -> CollectionInfo:
        """Create a collection of JSON values on all nodes, and wait until it is usable.

        kind is "map", "set", "list", "cell", "once", "queue", "log", "lock" or "keyedlock". quota limits the size in
        bytes, bound limits the elements of a list or queue, and policy applies to a queue. keep_bytes and keep_for are
        the retention limits of a log.

        If the collection exists with the same settings, this does nothing. If it has other settings, the Error has the
        code "already_exists".
        """
        return run_blocking(
            self._core.create_collection(
                kind, name, quota=quota, bound=bound, policy=policy, keep_bytes=keep_bytes, keep_for=keep_for
            )
        )

    def configure_collection(
        self,
        kind: str,
        name: str,
        *,
        quota: int | None = None,
        bound: int | None = None,
        policy: JobPolicy | None = None,
        keep_bytes: int | None = None,
        keep_for: float | None = None,
    ) -> CollectionInfo:
        """Change the settings that are not None. 0 removes a limit. See create_collection."""
        return run_blocking(
            self._core.configure_collection(
                kind, name, quota=quota, bound=bound, policy=policy, keep_bytes=keep_bytes, keep_for=keep_for
            )
        )

    def list_collections(self) -> builtins.list[CollectionInfo]:
        """Return the collections that the nodes serve and the token may read, sorted by name."""
        return run_blocking(self._core.list_collections())

    def delete_collection(self, kind: str, name: str) -> bool:
        """Delete a collection and its contents from all nodes, and return whether it existed."""
        return run_blocking(self._core.delete_collection(kind, name))

    def call(self, function: str, argument: Any = None, timeout: float | None = None) -> Any:
        """Call a function on a node that serves it, and return its result.

        The function runs at most once. If the server fails during the call, the Error has the effect "unknown".
        """
        return run_blocking(self._core.call(function, argument, timeout))

    def call_stream(self, function: str, argument: Any = None) -> Iterator[Any]:
        """Call a streaming function and yield its items as they arrive."""
        return iterate_blocking(self._core.call_stream(function, argument))

    def serve(
        self,
        name: str,
        function: Callable[[Any], object],
        *,
        workers: int = 4,
        grace_period: float = 25.0,
        stop: StopEvent | None = None,
    ) -> None:
        """Serve a function to callers in any language, in up to workers threads at a time.

        function receives the argument and returns the result. If it raises an Error, the caller gets its code and
        message. Any other exception is logged, and the caller gets the code "unknown".

        serve waits during outages, and drains like Queue.run_pool.
        """
        with stop_on_signals(stop) as event:
            run_consumer(
                lambda: FunctionServer(self._core._transport, name, function).run(workers, grace_period, event)
            )

    def status(self) -> dict[str, Any]:
        """Return the status of the network: nodes, groups, streams, functions, problems and events."""
        return run_blocking(self._core.status())

    def follow(self, *of: str, changes: bool = False, availability: bool = False) -> Iterator[Event]:
        """Subscribe to paths such as "maps/visits", "maps/visits/home", "streams/prices" or "status" on one connection.

        Yields the current contents and then each change, or only the changes if changes=True. Names and keys in the
        paths must be percent-encoded. After a lost connection, the iterator resumes where it stopped, at any server.
        Only a permanent error stops it.

        Unless changes=True, each collection yields "offline" if a lost connection is not replaced within 1.5 seconds,
        or longer on a slow link. It yields "online" after the missed changes.

        With availability=True, the collections also yield these events if changes=True, and they yield "offline" if no
        server is reachable within 1.5 seconds of the start.
        """
        return iterate_blocking(self._core.follow(*of, changes=changes, availability=availability))

    def close(self) -> None:
        """Close idle connections. Later requests open new ones."""
        self._core.close()

    def __enter__(self) -> Network:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
