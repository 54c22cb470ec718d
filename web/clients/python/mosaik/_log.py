"""The durable log, with its cursors and worker groups. The blocking classes wrap these.

".ci/clients fix" copies the docstrings of the public methods from the blocking classes, so edit them there.
"""

import contextlib
import copy
import dataclasses
import datetime
import itertools
import math
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from types import TracebackType
from typing import Any

from ._admission import Lane
from ._appends import append_shared
from ._backoff import Backoff
from ._claimed_job import AsyncJob
from ._encoding import encoded, milliseconds, parameters, quoted
from ._errors import Error, TrimmedError, is_missing, logger, response_error
from ._events import resumable_events
from ._existence import Existence
from ._job_spec import trace_headers
from ._jobs import AsyncJobSource
from ._leases import Claim
from ._locks import AsyncLease, Holding
from ._pool import StopEvent
from ._request import Delivery, Request, StoppedError
from ._runtime import AsyncFlag, Flag
from ._shutdown import Shutdown
from ._stage import Stage, is_stage_outage
from ._steps import StepUses
from ._transport import Transport

Position = int | str | datetime.datetime

# A cursor that has caught up waits this many seconds on its connection, and then with a tail, whose heartbeats reveal a
# frozen server.
_ITEM_WAIT = 2.0


@dataclasses.dataclass(frozen=True)
class Span:
    """The offsets of the first and the last item of an append. Offsets start at 1.

    duplicate reports that an earlier append with the same sequence number or for the same item was applied instead.
    """

    first: int
    last: int
    duplicate: bool = dataclasses.field(default=False, compare=False)

    def __repr__(self) -> str:
        return f"Span(first={self.first}, last={self.last}{', duplicate=True' if self.duplicate else ''})"


@dataclasses.dataclass(frozen=True)
class LogItem:
    """An item of a log."""

    offset: int
    value: Any
    time: str  # of the append, in RFC 3339 format
    resume: str  # the position just after this item; unlike an offset, it detects a log whose history has changed
    trace: Mapping[str, str] = dataclasses.field(default_factory=dict)  # the trace context of the append
    error: str = ""  # why the server cannot render the value as JSON; value is then None


class Batch(list[LogItem]):
    """The list of items that Cursor.run passes to its handler. A copy is a plain list."""

    _steps: StepUses
    _query: dict[str, str]

    def step[T](self, target: T, name: str) -> T:
        """Return a collection or a log for one write that covers the whole batch; see Job.step."""
        return self._steps.bind(target, {**self._query, "step": name})

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)


class _PolledFlag(Flag):
    """The stop event of a program as the flag of a request, which polls it. It cannot wake a waiter."""

    def __init__(self, event: StopEvent) -> None:
        super().__init__()
        self._event = event

    def is_set(self) -> bool:
        return self._event.is_set()


class AsyncLog:
    """The asyncio form of Log."""

    _has_steps = True

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport, self.name, self._path = transport, name, "logs/" + quoted(name)

    async def append(
        self,
        value: Any,
        *,
        source: str = "",
        sequence: int | None = None,
        previous: int = 0,
        trace: Mapping[str, str] | None = None,
    ) -> Span:
        """Append an item. See append_batch."""
        return await self._append([value], {}, source, sequence, previous, trace)

    async def append_batch(
        self,
        values: Iterable[Any],
        *,
        source: str = "",
        sequence: int | None = None,
        previous: int = 0,
        trace: Mapping[str, str] | None = None,
    ) -> Span:
        """Append items atomically, up to about 4 MiB, and return their offsets.

        The log accepts each sequence number of a source once, in any order, so a producer can repeat an append after a
        crash. A repetition of the highest number returns the original offsets, and a repetition of a lower number
        returns Span(0, 0). Both have duplicate set.

        previous is the number of the source's previous append. If the log does not have it, as after a restore, the
        append fails with the code "aborted". A full log raises LogFullError.
        """
        return await self._append(values, {}, source, sequence, previous, trace)

    async def append_if(
        self,
        next_offset: int,
        values: Iterable[Any],
        *,
        source: str = "",
        sequence: int | None = None,
        previous: int = 0,
        trace: Mapping[str, str] | None = None,
    ) -> Span | None:
        """Append items like append_batch if the first one gets the offset next_offset, and return None otherwise.

        A call that returns None does not use up its sequence number.
        """
        try:
            return await self._append(values, {"if_next": str(next_offset)}, source, sequence, previous, trace)
        except Error as e:
            if e.status != 412 or e.effect != "none":
                raise
            return None

    async def _append(
        self,
        values: Iterable[Any],
        condition: Mapping[str, str],
        source: str,
        sequence: int | None,
        previous: int,
        trace: Mapping[str, str] | None,
    ) -> Span:
        if type(values) is not list and isinstance(values, (str, bytes, Mapping)):  # The test for Mapping is slow.
            raise TypeError(f"values must be a list of items, not a {type(values).__name__}")
        items, path, headers = list(values), self._path + "/batch", trace_headers(trace)
        has_identity = source or sequence is not None or previous or self._transport.is_step
        if not (has_identity or condition):
            return Span(
                *await append_shared(self._transport, path, headers, self._transport.encoder.value(items), len(items))
            )
        query = parameters(
            source=source, sequence="" if sequence is None else str(sequence), previous=str(previous or "")
        )
        delivery = Delivery.REPEATABLE if query else Delivery.REPLICATED
        query.update(condition)
        span = await self._transport.ask(
            Request("POST", path, query, self._transport.encoder.value(items), headers, delivery)
        )
        return Span(span["first"], span["last"], span.get("duplicate", False))

    async def sequence(self, source: str) -> int | None:
        """Return the highest sequence number that the log has accepted from a source, or None."""
        response = await self._transport.ask(Request("GET", self._path + "/sequence", parameters(source=source)))
        sequence: int | None = response["sequence"]
        return sequence

    async def read(
        self, start: Position = "oldest", end: Position = "next", *, skip_trimmed: bool = False
    ) -> AsyncGenerator[LogItem]:
        """Yield the items from start up to, but not including, end."""
        query = {"from": _position(start), "to": _position(end)}
        while True:
            try:
                page = await self._transport.ask(Request("GET", self._path + "/items", query))
            except Error as e:
                if e.status != 410:
                    raise
                self._trimmed(e._body, skip_trimmed)
                query["from"] = str(e._body["oldest"])
                continue
            for item in page["items"]:
                yield _log_item(item)
            if not page.get("more"):
                return
            query["from"] = page["next"]

    def tail(
        self, start: Position = "oldest", *, skip_trimmed: bool = False, stop: StopEvent | None = None
    ) -> AsyncGenerator[LogItem]:
        """Yield the items from start on, and wait for new ones. After a lost connection, resume at any server.

        The iterator ends within about a second after stop is set, also during an outage.
        """
        if stop is None:
            return self._tail(_position(start), skip_trimmed, None)
        return self._tail_until(_position(start), skip_trimmed, _PolledFlag(stop))

    async def _tail_until(self, start: str, skip_trimmed: bool, stop: Flag) -> AsyncGenerator[LogItem]:
        with contextlib.suppress(StoppedError):
            async with contextlib.aclosing(self._tail(start, skip_trimmed, stop)) as items:
                async for item in items:
                    if stop.is_set():  # Only a wait notices it, and a busy log never waits.
                        return
                    yield item

    async def _tail(self, start: str, skip_trimmed: bool, stop: Flag | None) -> AsyncGenerator[LogItem]:
        events = resumable_events(self._transport, self._path + "/tail", {"from": start}, stop)
        async with contextlib.aclosing(events):
            async for event in events:
                if event["kind"] == "item":
                    yield _log_item(event)
                elif event["kind"] == "trimmed":
                    self._trimmed(event, skip_trimmed)
                elif event["kind"] == "error" and event["error"].get("history_changed"):
                    raise response_error(409, event["error"])

    def _trimmed(self, loss: Mapping[str, Any], skip: bool) -> None:
        message = (
            f"the log {self.name} has removed {loss['lost']} unread items, and now starts at offset {loss['oldest']}"
        )
        if not skip:
            raise TrimmedError(message, loss["lost"], loss["oldest"])
        logger.warning("%s", message)

    async def info(self) -> dict[str, Any]:
        """Return the log's offsets, size and retention, and the progress of its cursors and worker groups."""
        return dict(await self._transport.ask(Request("GET", self._path)))

    async def set_retention(
        self,
        *,
        keep_bytes: int | None = None,
        keep_for: float | None = None,
        keep_unread: bool | None = None,
        initial: bool = False,
    ) -> None:
        """Change the given settings. keep_for is in seconds, and 0 removes a limit.

        With keep_unread, the limits remove only the items that all cursors and worker groups have processed, and an
        append to a full log raises LogFullError. With initial, only the settings that were never set are changed.
        """
        limits = {
            "keep_bytes": keep_bytes,
            "keep_for_ms": None if keep_for is None else milliseconds(keep_for),
            "keep_unread": keep_unread,
        }
        body = encoded({name: value for name, value in limits.items() if value is not None})
        await self._transport.ask(Request("PATCH", self._path + "/retention", parameters(initial=initial), body))

    async def trim(self, before: Position) -> None:
        """Permanently remove the items before a position, including unread items."""
        await self._transport.ask(Request("POST", self._path + "/trim", {"before": _position(before)}))

    def cursor(self, name: str, wait: float | None = None, lease: float = 30.0) -> AsyncCursor:
        """Return a cursor for an "async with" statement. Network.lock describes wait and lease."""
        return AsyncCursor(self, name, wait, lease)

    def workers(
        self,
        name: str,
        *,
        order_by: str = "",
        start: Position = "",
        stop_at_dead_letter: bool = False,
        skip_trimmed: bool = False,
    ) -> AsyncWorkers:
        """Return a worker group, whose members share the items. The first take, seek or set_policy creates it.

        Items with the same value in the field order_by, such as "order.account", are processed one at a time and in
        order. start is the position of a new group, by default the oldest item. With stop_at_dead_letter, which the
        group stores, the later items of a key wait until its dead letter is retried or purged.

        If the group has lost items, one take or pool raises TrimmedError, and the next one continues with the oldest
        item. With skip_trimmed, it logs a warning and continues instead.
        """
        query = parameters(order_by=order_by, start=_position(start), stop_at_dead_letter=stop_at_dead_letter)
        return AsyncWorkers(self, name, query, skip_trimmed)


class AsyncConsumer:
    """The asyncio form of Consumer."""

    def __init__(self, log: AsyncLog, kind: str, name: str) -> None:
        self._log, self._transport, self.name, self._path = (
            log,
            log._transport,
            name,
            f"{log._path}/{kind}/{quoted(name)}",
        )

    async def info(self) -> dict[str, Any]:
        """Return the progress, including the offset of the oldest unfinished item and the lag."""
        return dict(await self._transport.ask(Request("GET", self._path)))

    async def seek(self, to: Position) -> dict[str, int]:
        """Continue at a position. A reader loses its lease.

        A worker group that moves forward repeats no item, and one that moves back repeats all from the position on.
        For a worker group, the result has the numbers of "skipped" and "repeated" items. For a cursor, it is empty.
        """
        await self._transport.ask(Request("POST", self._path + "/seek", {"to": _position(to)}))
        return {}

    async def delete(self) -> bool:
        """Delete the stored progress, and return whether there was any.

        Running pools and calls of run raise an Error with the code "not_found". A later call creates the consumer.
        """
        return bool((await self._transport.ask(Request("DELETE", self._path)))["ok"])


class AsyncCursor(AsyncConsumer):
    """The asyncio form of Cursor, for an "async with" statement."""

    def __init__(self, log: AsyncLog, name: str, wait: float | None, lease: float) -> None:
        super().__init__(log, "cursors", name)
        self._lease = AsyncLease(self._transport, name, self._path, parameters(lease=lease), wait, "cursor")

    @property
    def lost(self) -> AsyncFlag:
        return self._lease.lost

    async def tail(self, *, skip_trimmed: bool = False) -> AsyncGenerator[LogItem]:
        """Yield the items after the latest commit.

        It yields nothing while the lease cannot be renewed, and raises an Error with the code "aborted" if the cursor
        is lost.
        """
        holding = self._holding()
        start = holding.position
        while True:
            await self._confirm(holding)
            with contextlib.suppress(StoppedError):  # The lease has expired.
                async with contextlib.aclosing(self._log._tail(start, skip_trimmed, holding.claim.lost)) as items:
                    async for item in items:
                        await self._confirm(holding)
                        start = item.resume
                        yield item

    async def commit(self, item: LogItem) -> None:
        """Record that this item and all earlier ones are finished. This waits during outages."""
        holding = self._holding()
        await self._confirm(holding)
        try:
            await holding.claim.ask_through_outages("commit", {"offset": item.offset})
        except Error as e:
            if e.code == "aborted":
                holding.claim.lost.set()
            raise
        holding.position = item.resume
        await holding.claim.regain()  # The lease may have expired while the commit was waiting.

    async def run(
        self, handler: Callable[[Batch], object], *, batch_size: int = 1000, stop: StopEvent | None = None
    ) -> None:
        """Wait for the cursor, call handler with batches of items, and commit each batch, until stop is set.

        Do not use an "async with" statement as well. Items are processed at least once; Batch.step writes their output
        exactly once. If handler raises an Error because of an outage, a full log or a full disk, the batch is repeated.
        If a write overlaps an earlier batch or is too large, the batch is split, unless a step may have an outcome for
        it. Such a batch keeps its bounds for every batch_size. Any other exception ends run without a commit. So does a
        reused step, even if handler catches its Error.

        run waits during outages, and waits for the cursor again after a takeover or a seek. It raises TrimmedError for
        lost items, and an Error for an item without a value; seek beyond them to continue.

        After stop is set, handler finishes its batch, and run commits it. Without a quorum, run returns within 3 s, and
        the batch is delivered again. An asynchronous handler is canceled 25 s after the stop, or at once if the cursor
        is lost or run is canceled.
        """
        shutdown = Shutdown(self._transport.cluster.link)
        transport = self._transport.with_shutdown(shutdown)
        existence = Existence()

        async def acquire(stopped: Flag) -> AsyncCursor:
            return self._bound_to(await self._lease._acquire(transport, math.inf, stopped, existence))

        await Stage(transport.runtime, acquire, handler, stop, shutdown).run(batch_size)

    def _bound_to(self, held: AsyncLease) -> AsyncCursor:
        """Return the cursor for one grant."""
        cursor = copy.copy(self)
        cursor._lease = held
        return cursor

    def _holding(self, holding: Holding | None = None) -> Holding:
        """Return the given grant or else the caller's. Raise RuntimeError if its block has ended."""
        holding = holding or self._lease._holding()
        if not holding or holding.claim.stopped.is_set():
            raise RuntimeError(f'the cursor {self.name} is not held: use it in a "with" statement')
        return holding

    @property
    def _claim(self) -> Claim:
        return self._lease._claim

    def _batch(self, items: list[LogItem], steps: StepUses) -> Batch:
        batch, first, last = Batch(items), items[0], items[-1]
        offsets = {"first_offset": str(first.offset), "last_offset": str(last.offset)}
        batch._query = {"claim": self._claim.path, "first_time": first.time, "last_time": last.time, **offsets}
        batch._steps = steps
        return batch

    async def _release(self) -> None:
        with contextlib.suppress(Error):  # The lease is lost or will expire.
            await self.__aexit__(None, None, None)

    async def _next_batch(self, size: int, stop: Flag, start: str = "") -> list[LogItem]:
        """Wait for the items at start or after the latest commit. Raise StoppedError when stop is set."""
        start = start or self._holding().position
        query, timeout = {"from": start, "limit": size}, _ITEM_WAIT + self._transport.timeout
        read = Request("GET", self._log._path + "/items", query, stop=stop, lane=Lane.NONE)
        poll = dataclasses.replace(
            read, query={**query, **parameters(wait=_ITEM_WAIT)}, wait=_ITEM_WAIT, timeout=timeout, extensible=True
        )
        request, backoff = read, Backoff()
        while not stop.is_set():
            try:
                items = [_log_item(item) for item in (await self._transport.ask(request))["items"]]
            except Error as e:
                if e.status == 410:
                    self._log._trimmed(e._body, False)
                if not is_stage_outage(e):
                    raise
                await self._transport.runtime.wait_flag(stop, backoff.delay(e))
                continue
            if items:
                return _readable(items)
            request = poll if request is read else read
            if request is read:
                async with contextlib.aclosing(self._log._tail(start, False, stop)) as tail:
                    await anext(tail)
        raise StoppedError

    async def _confirm(self, holding: Holding | None = None) -> None:
        """Wait until the lease is valid, and raise an Error if the cursor is lost."""
        claim = self._holding(holding).claim
        await claim.regain()
        if claim.lost.is_set():
            raise Error("aborted", f"the cursor {self.name} was lost: another reader may hold it") from None

    async def __aenter__(self) -> AsyncCursor:
        return self._bound_to(await self._lease._enter(Existence()))

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._lease.__aexit__(kind, error, trace)


class AsyncWorkers(AsyncConsumer, AsyncJobSource):
    """The asyncio form of Workers."""

    def __init__(self, log: AsyncLog, name: str, take_query: Mapping[str, Any], skip_trimmed: bool = False) -> None:
        super().__init__(log, "workers", name)
        self._take_query = take_query
        self._skip_trimmed, self._existence = skip_trimmed, Existence()

    async def take(self, wait: float = 0, lease: float = 30.0) -> AsyncJob | None:
        """Claim the next job, or return None if no job is ready within wait seconds."""
        try:
            return await super().take(wait, lease)
        except Error as e:
            if is_missing(e):  # As in Go, one call reports the deletion, and the next one creates the group.
                self._existence = Existence()
            raise

    async def delete(self) -> bool:
        """Delete the stored progress, and return whether there was any.

        Running pools and calls of run raise an Error with the code "not_found". A later call creates the consumer.
        """
        self._existence = Existence()
        return await super().delete()

    def _report_loss(self, loss: Mapping[str, Any]) -> None:
        self._log._trimmed(loss, self._skip_trimmed)

    async def seek(self, to: Position) -> dict[str, int]:
        """Continue at a position. A reader loses its lease.

        A worker group that moves forward repeats no item, and one that moves back repeats all from the position on.
        For a worker group, the result has the numbers of "skipped" and "repeated" items. For a cursor, it is empty.
        """
        query = parameters(**{**self._take_query, "start": "", "to": _position(to)})
        effect = await self._transport.ask(Request("POST", self._path + "/seek", query))
        return {name: effect[name] for name in ("skipped", "repeated") if name in effect}

    async def failed(self) -> AsyncGenerator[dict[str, Any]]:
        """Yield the dead letters, with offset, value, attempts, last_error, failed_at and any traceback."""
        query: dict[str, Any] = {}
        while True:
            page = await self._transport.ask(Request("GET", self._path + "/jobs/failed", query))
            for item in page["items"]:
                yield item
            if "next" not in page:
                return
            query["after"] = page["next"]

    async def retry(self, offset: int) -> bool:
        """Make a dead letter ready, and return whether it existed."""
        request = Request("POST", self._path + "/jobs/failed/retry", {"offset": str(offset)})
        return bool((await self._transport.ask(request))["value"])


def _position(position: Position) -> str:
    """Return a position in the API's form. A time without a time zone is local time."""
    return position.astimezone().isoformat() if isinstance(position, datetime.datetime) else str(position)


def _readable(items: list[LogItem]) -> list[LogItem]:
    """Return the items before the first one without a value. Raise an Error if there are none."""
    if items[0].error:
        raise Error("failed_precondition", items[0].error)
    return list(itertools.takewhile(lambda item: not item.error, items))


def _log_item(data: Mapping[str, Any]) -> LogItem:
    return LogItem(
        data["offset"], data.get("value"), data["time"], data["resume"], data.get("trace", {}), data.get("error", "")
    )
