"""Stages: a cursor that passes batches of items to a handler."""

from __future__ import annotations

import contextlib
import copy
import functools
import threading
from collections.abc import Iterator, Sequence
from typing import Any, Callable, Protocol

from ._attempts import Backoff, Request, Response, StoppedError
from ._cluster import Cluster
from ._errors import Error, is_temporary
from ._pool import StopEvent
from ._runtime import POLL_INTERVAL, Flag, HandlerCanceledError, Runtime, T
from ._transport import ItemTransport


class BatchItem(Protocol):
    """A LogItem."""

    @property
    def offset(self) -> int: ...

    @property
    def time(self) -> str: ...


def with_batch(target: T, source: str, items: Sequence[BatchItem]) -> T:
    """Return a collection or a log whose write holds the output of a batch, and takes effect once for each item.

        mosaik.with_batch(words, "splitter", lines).append_batch(output)

    A source belongs to one input log and covers one write to each collection. If the collection has accepted only some
    of the items, the write fails with the code "aborted", and Cursor.run splits the batch. docs/log.md describes the
    guarantee.

    Pass the item objects that the handler has received. Within one call of the handler, a second write for any of them
    then fails with the code "invalid_argument" and ends Cursor.run, unless the first has failed. Use one write for the
    batch, another source name, or a batch of one item for each write.
    """
    if not items:
        raise ValueError("a batch needs at least one item")
    bound: Any = copy.copy(target)
    if hasattr(bound, "_core"):  # a blocking wrapper
        bound._core = with_batch(bound._core, source, items)
    else:
        ordered = sorted(items, key=lambda item: item.offset)  # The handler may have reordered them.
        bound._transport = BatchTransport(bound._transport.cluster, source, ordered[0], ordered[-1])
    result: T = bound
    return result


class BatchTransport(ItemTransport):
    """Sends the write of with_batch."""

    def __init__(self, cluster: Cluster, source: str, first: BatchItem, last: BatchItem) -> None:
        query = {"first_offset": str(first.offset), "last_offset": str(last.offset), "last_time": last.time}
        super().__init__(cluster, {"source": source, **query})
        self._source, self._first, self._last = source, first, last

    async def send(self, request: Request) -> Response:
        writes = _batch_writes.get(id(self._last))
        if writes is None or request.method == "GET":
            return await super().send(request)
        collection = "/".join(request.path.split("/")[:2])
        with writes.reserve(self.cluster.servers[0].url, collection, self._source, self._first, self._last):
            return await super().send(request)


class BatchWrites:
    """The writes of with_batch during one call of a handler.

    A collection cannot tell a second write for the same items from a repetition, and would drop it as a duplicate.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._reserved: dict[tuple[str, str, str], list[tuple[int, int]]] = {}
        self._error: Error | None = None

    @contextlib.contextmanager
    def track(self, batch: list[Any]) -> Iterator[list[Any]]:
        """Provide a copy of a batch for the handler. If a write was rejected, raise its error at the end."""
        items = copy.deepcopy(batch)
        _batch_writes.update((id(item), self) for item in items)
        try:
            yield list(items)
        finally:
            for item in items:
                del _batch_writes[id(item)]
            if self._error:
                raise self._error

    @contextlib.contextmanager
    def reserve(self, url: str, collection: str, source: str, first: BatchItem, last: BatchItem) -> Iterator[None]:
        """Reserve the offsets of a write, and release them if it fails. Raise an Error if another write has any."""
        with self._lock:
            reserved = self._reserved.setdefault((url, collection, source), [])
            if any(low <= last.offset and first.offset <= high for low, high in reserved):
                self._error = Error(
                    "invalid_argument",
                    f"not applied: the handler has already written to {collection} with the source {source!r} for "
                    "these items; use one write for the batch, another source name, or a batch of one item for each "
                    "write",
                )
                raise self._error
            reserved.append((first.offset, last.offset))
        try:
            yield
        except BaseException:
            with self._lock:
                reserved.remove((first.offset, last.offset))
            raise


_batch_writes: dict[int, BatchWrites] = {}  # by the id of each item that a running handler has received


class StageReader(Protocol):
    """One lease of a cursor."""

    async def _acquire(self, stop: Flag) -> Flag:
        """Wait for the cursor, and return the flag that is set when another reader may hold it."""

    async def _release(self) -> None: ...

    async def _confirm(self) -> None: ...

    async def _next_batch(self, size: int, stop: Flag) -> list[Any]: ...

    async def commit(self, item: Any) -> None: ...


class Stage:
    """One call of Cursor.run."""

    def __init__(
        self, runtime: Runtime, reader: StageReader, handler: Callable[[list[Any]], Any], stop: StopEvent | None
    ) -> None:
        self._runtime, self._reader, self._handler = runtime, reader, handler
        self._stop, self._stopped = stop, Flag()

    async def run(self, batch_size: int) -> None:
        if batch_size < 1:
            raise ValueError(f"batch_size must be positive, not {batch_size}")
        join = self._runtime.spawn(self._watch(), "mosaik stage")
        try:
            with contextlib.suppress(StoppedError):
                while not self._is_stopped():
                    await self._hold(batch_size)
        finally:
            self._stopped.set()
            await join()

    def _is_stopped(self) -> bool:
        if self._stop and self._stop.is_set():
            self._stopped.set()
        return self._stopped.is_set()

    async def _watch(self) -> None:
        while self._stop and not self._is_stopped():
            await self._runtime.wait_flag(self._stopped, POLL_INTERVAL)

    async def _hold(self, batch_size: int) -> None:
        """Acquire the cursor, and process batches until the stage is stopped or the cursor is lost."""
        lost = await self._reader._acquire(self._stopped)
        try:
            while not self._is_stopped():
                await self._reader._confirm()
                interrupted = Flag(lost, self._stopped)
                try:
                    await self._process(await self._reader._next_batch(batch_size, interrupted), interrupted)
                except (StoppedError, HandlerCanceledError):
                    if not interrupted.is_set():
                        raise
                finally:
                    interrupted.detach()
        except Error as e:
            if e.code != "aborted" or not lost.is_set():
                raise
        finally:
            await self._reader._release()

    async def _process(self, batch: list[Any], interrupted: Flag) -> None:
        """Handle and commit a batch, if necessary in parts."""
        backoff = Backoff()
        while not (self._is_stopped() or interrupted.is_set()):
            try:
                with BatchWrites().track(batch) as items:
                    await self._runtime.run_handler(functools.partial(self._handler, items), interrupted)
            except Error as e:
                if len(batch) > 1 and (e._body.get("batch_overlap") or e.status == 413):
                    await self._process(batch[: len(batch) // 2], interrupted)
                    return await self._process(batch[len(batch) // 2 :], interrupted)
                if not (is_stage_outage(e) or e._body.get("log_full") or e._body.get("disk_full")):
                    raise
                await self._runtime.wait_flag(interrupted, backoff.delay(e))
            else:
                return await self._reader.commit(batch[-1])
        raise StoppedError


def is_stage_outage(error: Error) -> bool:
    """Report whether a request has failed only because a server or a collection was unavailable."""
    return is_temporary(error) or error.effect == "unknown"
