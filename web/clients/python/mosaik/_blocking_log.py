"""The blocking interface of the durable log."""

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import TracebackType
from typing import Any

from ._blocking_jobs import JobSource
from ._log import AsyncConsumer, AsyncCursor, AsyncLog, AsyncWorkers, Batch, LogItem, Position, Span
from ._pool import StopEvent
from ._runtime import iterate_blocking, run_blocking, run_consumer


class Log:
    """A durable, append-only log.

    A position is "oldest", "next", an offset, a datetime, or the resume field of an item. If the retention policy has
    removed items before they were read, a reader raises TrimmedError. With skip_trimmed=True, it logs a warning and
    continues with the oldest item instead.
    """

    def __init__(self, core: AsyncLog) -> None:
        self._core, self.name = core, core.name

    def append(
        self,
        value: Any,
        *,
        source: str = "",
        sequence: int | None = None,
        previous: int = 0,
        trace: Mapping[str, str] | None = None,
    ) -> Span:
        """Append an item. See append_batch."""
        return run_blocking(self._core.append(value, source=source, sequence=sequence, previous=previous, trace=trace))

    def append_batch(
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
        return run_blocking(
            self._core.append_batch(values, source=source, sequence=sequence, previous=previous, trace=trace)
        )

    def append_if(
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
        return run_blocking(
            self._core.append_if(next_offset, values, source=source, sequence=sequence, previous=previous, trace=trace)
        )

    def sequence(self, source: str) -> int | None:
        """Return the highest sequence number that the log has accepted from a source, or None."""
        return run_blocking(self._core.sequence(source))

    def read(
        self, start: Position = "oldest", end: Position = "next", *, skip_trimmed: bool = False
    ) -> Iterator[LogItem]:
        """Yield the items from start up to, but not including, end."""
        return iterate_blocking(self._core.read(start, end, skip_trimmed=skip_trimmed))

    def tail(
        self, start: Position = "oldest", *, skip_trimmed: bool = False, stop: StopEvent | None = None
    ) -> Iterator[LogItem]:
        """Yield the items from start on, and wait for new ones. After a lost connection, resume at any server.

        The iterator ends within about a second after stop is set, also during an outage.
        """
        return iterate_blocking(self._core.tail(start, skip_trimmed=skip_trimmed, stop=stop))

    def info(self) -> dict[str, Any]:
        """Return the log's offsets, size and retention, and the progress of its cursors and worker groups."""
        return run_blocking(self._core.info())

    def set_retention(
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
        run_blocking(
            self._core.set_retention(keep_bytes=keep_bytes, keep_for=keep_for, keep_unread=keep_unread, initial=initial)
        )

    def trim(self, before: Position) -> None:
        """Permanently remove the items before a position, including unread items."""
        run_blocking(self._core.trim(before))

    def cursor(self, name: str, wait: float | None = None, lease: float = 30.0) -> Cursor:
        """Return a cursor for a "with" statement. Network.lock describes wait and lease."""
        return Cursor(self._core.cursor(name, wait, lease))

    def workers(
        self,
        name: str,
        *,
        order_by: str = "",
        start: Position = "",
        stop_at_dead_letter: bool = False,
        skip_trimmed: bool = False,
    ) -> Workers:
        """Return a worker group, whose members share the items. The first take, seek or set_policy creates it.

        Items with the same value in the field order_by, such as "order.account", are processed one at a time and in
        order. start is the position of a new group, by default the oldest item. With stop_at_dead_letter, which the
        group stores, the later items of a key wait until its dead letter is retried or purged.

        If the group has lost items, one take or pool raises TrimmedError, and the next one continues with the oldest
        item. With skip_trimmed, it logs a warning and continues instead.
        """
        return Workers(
            self._core.workers(
                name, order_by=order_by, start=start, stop_at_dead_letter=stop_at_dead_letter, skip_trimmed=skip_trimmed
            )
        )


class Consumer:
    """The methods that cursors and worker groups share."""

    def __init__(self, core: AsyncConsumer) -> None:
        self._consumer, self.name = core, core.name

    def info(self) -> dict[str, Any]:
        """Return the progress, including the offset of the oldest unfinished item and the lag."""
        return run_blocking(self._consumer.info())

    def seek(self, to: Position) -> dict[str, int]:
        """Continue at a position. A reader loses its lease.

        A worker group that moves forward repeats no item, and one that moves back repeats all from the position on.
        For a worker group, the result has the numbers of "skipped" and "repeated" items. For a cursor, it is empty.
        """
        return run_blocking(self._consumer.seek(to))

    def delete(self) -> bool:
        """Delete the stored progress, and return whether there was any.

        Running pools and calls of run raise an Error with the code "not_found". A later call creates the consumer.
        """
        return run_blocking(self._consumer.delete())


class Cursor(Consumer):
    """A position that the log stores for one reader at a time. A "with" statement waits for the cursor and holds it:

    with log.cursor("billing") as cursor:
        for item in cursor.tail():
            charge(item.value)
            cursor.commit(item)

    The next reader repeats the items that were not committed. Most programs call run instead.
    """

    def __init__(self, core: AsyncCursor) -> None:
        super().__init__(core)
        self._core = core

    @property
    def lost(self) -> threading.Event:
        """The event that is set when another reader may hold the cursor.

        tail and commit clear it if they find after an outage that no other reader has taken over.
        """
        return self._core.lost._flag

    def tail(self, *, skip_trimmed: bool = False) -> Iterator[LogItem]:
        """Yield the items after the latest commit.

        It yields nothing while the lease cannot be renewed, and raises an Error with the code "aborted" if the cursor
        is lost.
        """
        return iterate_blocking(self._core.tail(skip_trimmed=skip_trimmed))

    def commit(self, item: LogItem) -> None:
        """Record that this item and all earlier ones are finished. This waits during outages."""
        run_blocking(self._core.commit(item))

    def run(self, handler: Callable[[Batch], object], *, batch_size: int = 1000, stop: StopEvent | None = None) -> None:
        """Wait for the cursor, call handler with batches of items, and commit each batch, until stop is set.

        Do not use a "with" statement as well. Items are processed at least once; Batch.step writes their output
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
        run_consumer(lambda: self._core.run(handler, batch_size=batch_size, stop=stop))

    def __enter__(self) -> Cursor:
        return Cursor(run_blocking(self._core.__aenter__()))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        run_blocking(self._core.__aexit__(kind, error, trace))


class Workers(Consumer, JobSource):
    """A worker group, which processes the items of a log as jobs. The key of a job is the offset of its item."""

    _core: AsyncWorkers

    def __init__(self, core: AsyncWorkers) -> None:
        super().__init__(core)
        self._core = core

    def failed(self) -> Iterator[dict[str, Any]]:
        """Yield the dead letters, with offset, value, attempts, last_error, failed_at and any traceback."""
        return iterate_blocking(self._core.failed())

    def retry(self, offset: int) -> bool:
        """Make a dead letter ready, and return whether it existed."""
        return run_blocking(self._core.retry(offset))
