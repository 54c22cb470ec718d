"""The entry point for asyncio. The blocking Network wraps AsyncNetwork.

".ci/clients fix" copies the docstrings of the public methods from Network, so edit them there.
"""

import builtins
import json
import os
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from typing import Any

from ._cluster import Cluster
from ._collections import AsyncCell, AsyncList, AsyncMap, AsyncSet, AsyncStream
from ._config import CollectionInfo, JobPolicy, config_body, parse_collection
from ._credentials import TokenFunction
from ._encoding import Encoder, encoded, parameters, quoted
from ._events import Event, stream_call, subscribe
from ._functions import FunctionServer
from ._jobs import AsyncQueue
from ._locks import AsyncLease
from ._log import AsyncLog
from ._pool import StopEvent
from ._request import Delivery, Request
from ._runtime import ASYNCIO
from ._transport import Transport


def connect_async(
    url: str | Iterable[str] = "",
    token: str | TokenFunction | None = None,
    timeout: float | None = None,
    *,
    ca_file: str | os.PathLike[str] = "",
    tls: ssl.SSLContext | None = None,
    token_file: str | os.PathLike[str] = "",
    encoder: type[json.JSONEncoder] | None = None,
) -> AsyncNetwork:
    """Return a client for asyncio. It has the same parameters as connect, and needs no await."""
    return AsyncNetwork(Cluster(ASYNCIO, url, token, timeout, ca_file, tls, token_file, Encoder(encoder)))


class AsyncNetwork:
    """The asyncio form of Network. It is not bound to an event loop.

    Canceling a request closes its connections. A canceled write may still be applied, at most once. Canceling the wait
    for a job or a lock releases a grant that was on its way.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._transport = Transport(cluster)

    def map(self, name: str) -> AsyncMap:
        """Return a map. Like the other handles, it sends no request and does not create the collection."""
        return AsyncMap(self._transport, "maps", name)

    def set(self, name: str) -> AsyncSet:
        """Return a set."""
        return AsyncSet(self._transport, "sets", name)

    def list(self, name: str) -> AsyncList:
        """Return a list, which is called a vec in Go."""
        return AsyncList(self._transport, "lists", name)

    def cell(self, name: str) -> AsyncCell:
        """Return a cell, which holds a single value."""
        return AsyncCell(self._transport, "cells", name)

    def once(self, name: str) -> AsyncCell:
        """Return a write-once cell. The ok field of put's result reports whether that write set the value."""
        return AsyncCell(self._transport, "onces", name)

    def queue(self, name: str) -> AsyncQueue:
        """Return a job queue."""
        return AsyncQueue(self._transport, "queues", name)

    def log(self, name: str) -> AsyncLog:
        """Return a durable log."""
        return AsyncLog(self._transport, name)

    def stream(self, name: str) -> AsyncStream:
        """Return a stream."""
        return AsyncStream(self._transport, name)

    def lock(self, name: str, wait: float | None = None, lease: float = 30.0) -> AsyncLease:
        """Return a lock for an "async with" statement, which waits until the lock is free.

        wait limits the wait: 0 means not to wait, and None means no limit. If the lock does not become free in time, an
        Error with the code "aborted" is raised. If this process crashes, the lock is free 2 seconds after its lease
        expires.

        Leaving the block raises an Error if the lock was lost (code "aborted") or could not be released. An exception
        from the block itself takes precedence.
        """
        return AsyncLease(self._transport, name, "locks/" + quoted(name), parameters(lease=lease), wait)

    def keyed_lock(self, name: str, key: Any, wait: float | None = None, lease: float = 30.0) -> AsyncLease:
        """Return the lock for one key of a keyed lock. Different keys are independent. See lock."""
        query = parameters(key=self._transport.encoder.key(key), lease=lease)
        return AsyncLease(self._transport, name, "keyedlocks/" + quoted(name), query, wait)

    async def create_collection(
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
        body = encoded(config_body(quota, bound, policy, keep_bytes, keep_for))
        request = Request(
            "PUT", _collection_path(kind, name), body=body, delivery=Delivery.REPEATABLE, wait=2, heartbeat=True
        )
        return parse_collection(await self._transport.ask(request))

    async def configure_collection(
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
        body = encoded(config_body(quota, bound, policy, keep_bytes, keep_for))
        request = Request("PATCH", _collection_path(kind, name), body=body, delivery=Delivery.PINNED, wait=2)
        return parse_collection(await self._transport.ask(request))

    async def list_collections(self) -> builtins.list[CollectionInfo]:
        """Return the collections that the nodes serve and the token may read, sorted by name."""
        return [parse_collection(c) for c in (await self._transport.ask(Request("GET", "collections")))["collections"]]

    async def delete_collection(self, kind: str, name: str) -> bool:
        """Delete a collection and its contents from all nodes, and return whether it existed."""
        # The request is pinned, because a delayed attempt at another server could delete a later collection.
        request = Request("DELETE", _collection_path(kind, name), delivery=Delivery.PINNED, wait=2)
        return bool((await self._transport.ask(request))["ok"])

    async def call(self, function: str, argument: Any = None, timeout: float | None = None) -> Any:
        """Call a function on a node that serves it, and return its result.

        The function runs at most once. If the server fails during the call, the Error has the effect "unknown".
        """
        limit = self._transport.timeout if timeout is None else timeout
        request = Request(
            "POST",
            "functions/" + quoted(function),
            parameters(timeout=limit),
            self._transport.encoder.value(argument),
            delivery=Delivery.PINNED,
            timeout=limit + 5,
            extensible=timeout is None,
            wait=limit,
            call_timeout=limit,
            heartbeat=True,
        )
        return await self._transport.ask(request)

    def call_stream(self, function: str, argument: Any = None) -> AsyncGenerator[Any]:
        """Call a streaming function and yield its items as they arrive."""
        return stream_call(self._transport, function, argument)

    async def serve(
        self,
        name: str,
        function: Callable[[Any], Awaitable[object]],
        *,
        workers: int = 4,
        grace_period: float = 25.0,
        stop: StopEvent | None = None,
    ) -> None:
        """See Network.serve. Each call runs in a task, which is canceled when its caller gives up.

        The server drains when stop is set or when this coroutine is canceled. It installs no signal handlers.
        """
        await FunctionServer(self._transport, name, function).run(workers, grace_period, stop)

    async def status(self) -> dict[str, Any]:
        """Return the status of the network: nodes, groups, streams, functions, problems and events."""
        return dict(await self._transport.ask(Request("GET", "status")))

    def follow(self, *of: str, changes: bool = False, availability: bool = False) -> AsyncGenerator[Event]:
        """Subscribe to paths such as "maps/visits", "maps/visits/home", "streams/prices" or "status" on one connection.

        Yields the current contents and then each change, or only the changes if changes=True. Names and keys in the
        paths must be percent-encoded. After a lost connection, the iterator resumes where it stopped, at any server.
        Only a permanent error stops it.

        Unless changes=True, each collection yields "offline" if a lost connection is not replaced within 1.5 seconds,
        or longer on a slow link. It yields "online" after the missed changes.

        With availability=True, the collections also yield these events if changes=True, and they yield "offline" if no
        server is reachable within 1.5 seconds of the start.
        """
        return subscribe(self._transport, of, changes, availability)

    def close(self) -> None:
        """Close idle connections. Later requests open new ones."""
        self._transport.cluster.close()

    async def __aenter__(self) -> AsyncNetwork:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


def _collection_path(kind: str, name: str) -> str:
    return f"collections/{quoted('vec' if kind == 'list' else kind)}/{quoted(name)}"
