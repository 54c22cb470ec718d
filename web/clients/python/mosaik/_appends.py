"""Sends the concurrent appends to one log in a shared request.

An append to an idle log is sent at once. An append that finds another one in flight opens a batch, and lets the tasks
or threads that are ready join it. It then starts a task or a thread that sends the batch. So no append waits for a
batch to fill, and the cancellation of a caller does not affect the others.
"""

import asyncio
import contextlib
import copy
import dataclasses
import enum
import threading
import time

from ._errors import Error, is_temporary
from ._keys import WriteKey
from ._limits import blocks_event_loop
from ._request import Request
from ._runtime import Flag, Latch, Runtime, process_id
from ._transport import Transport

# These limits keep a batch far below the limit of an append, and its upload short on a slow link.
_MAX_SHARED_BYTES = 64 << 10
_MAX_SHARED_APPEND = 8 << 10  # bytes; a larger append gains little from sharing
_MAX_OVERRUN = 15.0  # seconds after its timeout by which a batch has ended, even if a slow upload has extended it


class _Append:
    """The items of one caller."""

    def __init__(self, body: bytes, count: int, done: Latch) -> None:
        self.body, self.count, self.done = body, count, done  # body is a JSON array of count items
        self.first = 0  # the offset of the first item, once the batch is applied


class _BatchState(enum.Enum):
    OPEN = enum.auto()
    SENT = enum.auto()
    DISSOLVED = enum.auto()  # It is never sent, so each caller sends its own request.


class _AppendBatch:
    def __init__(self, opener: _Append) -> None:
        self.state, self.opener = _BatchState.OPEN, opener
        self.appends: dict[_Append, None] = {}  # of the callers that are still waiting, in their order
        self.size = 0  # in bytes
        self.abandoned = Flag()  # is set once it is sent and no caller is waiting
        self.error: Exception | None = None


class _SharedLog:
    """The appends in progress that can share requests."""

    def __init__(self, transport: Transport, path: str, headers: dict[str, str]) -> None:
        self._transport, self._path, self._headers = transport, path, headers
        self.callers: set[object] = set()  # Unlike a counter, a set needs no lock.
        self._lock = threading.RLock()  # guards _latest and the batches
        self._latest: _AppendBatch | None = None

    async def share(self, body: bytes, count: int, deadline: float) -> int:
        """Append with a batch, and return the first offset. Return 0 if the caller must send its own request."""
        append = _Append(body, count, self._transport.runtime.latch())
        batch = self._join(append)
        try:
            if batch.opener is append:
                await self._start(batch)
            while not await append.done.wait():
                if time.monotonic() > deadline + _MAX_OVERRUN:  # The sender may need a lock that this thread holds.
                    raise Error("unavailable", "the shared request of the append did not end in time", "unknown")
        except BaseException:
            self._leave(batch, append)
            raise
        if isinstance(batch.error, Error):
            # A server may have rejected the batch because of its size or of another caller's item.
            if batch.error.effect == "none" and not is_temporary(batch.error):
                return 0
            raise copy.copy(batch.error) from batch.error.__cause__  # Each caller adds its own traceback.
        if batch.error:
            raise batch.error
        return append.first

    def _join(self, append: _Append) -> _AppendBatch:
        with self._lock:
            batch = self._latest
            if not batch or batch.state is not _BatchState.OPEN or batch.size + len(append.body) > _MAX_SHARED_BYTES:
                batch = self._latest = _AppendBatch(append)
            batch.appends[append] = None
            batch.size += len(append.body)
            return batch

    def _leave(self, batch: _AppendBatch, own: _Append) -> None:
        with self._lock:
            del batch.appends[own]
            if batch.state is _BatchState.SENT and not batch.appends:
                batch.abandoned.set()
        if batch.opener is own:
            self._dissolve(batch)

    async def _start(self, batch: _AppendBatch) -> None:
        """Let other appends join, and start the sender if any have."""
        runtime, size = self._transport.runtime, 0
        while size < batch.size:  # Only some of the threads that are ready run in each round.
            size = batch.size
            await runtime.let_others_run()
            if runtime.suspends:
                break
        if len(batch.appends) > 1:
            with contextlib.suppress(RuntimeError):  # No thread can start, as while the interpreter exits.
                return runtime.detach(lambda: self._send(batch), "mosaik appends")
        return self._dissolve(batch)

    def _close(self, batch: _AppendBatch, state: _BatchState) -> list[_Append]:
        """Give an open batch its final state, and return its appends. Return none if it is not open."""
        with self._lock:
            if batch.state is not _BatchState.OPEN:
                return []
            batch.state = state
            return list(batch.appends)

    def _dissolve(self, batch: _AppendBatch) -> None:
        """Let the callers send their own requests, unless the batch is sent."""
        for append in self._close(batch, _BatchState.DISSOLVED):
            append.done.set()

    async def _send(self, batch: _AppendBatch) -> None:
        """Send a batch until it has an outcome or all its callers have left."""
        appends = self._close(batch, _BatchState.SENT)
        if not appends:
            return
        try:
            body = b"[" + b",".join([append.body[1:-1] for append in appends]) + b"]"
            # The sender must not log, because a caller can be a logging handler, which holds its lock while it waits.
            request = Request("POST", self._path, body=body, headers=self._headers, stop=batch.abandoned, quiet=True)
            offset = await self._first_offset(request)
            for append in appends:
                append.first, offset = offset, offset + append.count
        except Exception as e:  # The callers raise it.
            batch.error = e
        except BaseException as e:
            batch.error = Error("canceled", f"the shared request of the append was interrupted: {e!r}", "unknown")
            raise  # A signal handler can raise KeyboardInterrupt or SystemExit in any task, to end the event loop.
        finally:
            for append in appends:
                append.done.set()

    async def _first_offset(self, request: Request) -> int:
        """Send the request of a batch, and return its first offset."""
        key = WriteKey()
        try:
            return int((await self._transport.ask(dataclasses.replace(request, key=key)))["first"])
        except Error as e:
            if e.effect != "unknown" or is_temporary(e):
                raise
            # One attempt was rejected, but a server with other limits may have applied one whose response was lost.
            # An empty append with the same key gets the offsets of that attempt, or keeps it from being applied.
            try:
                span = await self._transport.ask(dataclasses.replace(request, key=key, body=b"[]"))
            except Error as unsettled:
                unsettled.effect = "unknown"
                raise
            if span["last"] >= span["first"]:
                return int(span["first"])
            e.effect = "none"
            raise
        finally:
            key.release()


# The key has the client, the path, the trace and the event loop. It also has the process, because a forked child lacks
# the threads of its parent's batches. There is no lock, because an entry that is removed while a caller joins it only
# costs an extra request.
_shared_logs: dict[tuple[object, ...], _SharedLog] = {}


async def append_shared(
    transport: Transport, path: str, headers: dict[str, str], body: bytes, count: int
) -> tuple[int, int]:
    """Append a JSON array of count items through the route at path, and return their first and last offsets."""
    runtime, caller = transport.runtime, object()
    key = (transport, path, process_id(), asyncio.get_running_loop() if runtime.suspends else None, *headers.items())
    log = _shared_logs.get(key) or _shared_logs.setdefault(key, _SharedLog(transport, path, headers))
    try:
        log.callers.add(caller)
        timeout = None
        if len(log.callers) > 1 and count and len(body) <= _MAX_SHARED_APPEND and _may_wait_for_sender(runtime):
            deadline = time.monotonic() + transport.timeout
            if first := await log.share(body, count, deadline):
                return first, first + count - 1
            timeout = deadline - time.monotonic()
        span = await transport.ask(Request("POST", path, body=body, headers=headers, timeout=timeout, extensible=True))
        return span["first"], span["last"]
    finally:
        log.callers.discard(caller)
        if not log.callers and _shared_logs.get(key) is log:  # A successor of a removed entry must stay.
            _shared_logs.pop(key, None)


def _may_wait_for_sender(runtime: Runtime) -> bool:
    """Report whether the caller can wait for another task or thread without blocking it.

    A signal handler can append while the main thread holds a lock of the client. The sender can also be queued behind
    the calls of an event loop that a blocking caller runs in.
    """
    if runtime.suspends:
        return True
    return threading.current_thread() is not threading.main_thread() and not blocks_event_loop(runtime)
