"""Stages: a cursor that passes batches of items to a handler."""

import contextlib
import copy
import functools
import math
import time
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from ._backoff import Backoff
from ._errors import Error, is_interruption, is_temporary, logger, needs_split
from ._leases import Claim
from ._libraries import usable_connections
from ._pool import StopEvent
from ._request import StoppedError
from ._runtime import POLL_INTERVAL, Flag, HandlerCanceledError, Runtime, exit_if_forked
from ._shutdown import DEFAULT_GRACE_PERIOD, Shutdown
from ._steps import StepUses


class StageReader(Protocol):
    """One lease of a cursor."""

    @property
    def _claim(self) -> Claim: ...

    def _batch(self, items: list[Any], steps: StepUses) -> object:
        """Return the argument of the handler."""

    async def _release(self) -> None: ...

    async def _confirm(self) -> None: ...

    async def _next_batch(self, size: int, stop: Flag, start: str = "") -> list[Any]: ...

    async def commit(self, item: Any) -> None: ...


class Stage:
    """One call of Cursor.run."""

    _reader: StageReader  # of the current lease

    def __init__(
        self,
        runtime: Runtime,
        acquire: Callable[[Flag], Awaitable[StageReader]],
        handler: Callable[[Any], Any],
        stop: StopEvent | None,
        shutdown: Shutdown,
    ) -> None:
        """acquire waits for the cursor until its flag is set. shutdown limits the requests of the reader."""
        self._runtime, self._acquire, self._handler = runtime, acquire, handler
        self._stop, self._stopped, self._shutdown = stop, Flag(), shutdown
        self._aborted = Flag()  # is set at the end of the grace period
        self._pinned: list[tuple[int, int]] = []  # the offsets of the batches whose steps may have outcomes

    async def run(self, batch_size: int) -> None:
        if batch_size < 1:
            raise ValueError(f"batch_size must be positive, not {batch_size}")
        join = self._runtime.spawn(self._watch(), "mosaik stage")
        try:
            with contextlib.suppress(StoppedError):
                while not self._is_stopped():
                    await self._hold(batch_size)
        except Error as e:
            if not (self._shutdown.expired() and is_stage_outage(e)):
                raise
            logger.warning("the cursor has stopped without a commit, so its last batch may run again: %s", e)
        finally:
            self._stopped.set()
            await join()

    def _is_stopped(self) -> bool:
        if self._stop and self._stop.is_set() and not self._stopped.is_set():
            self._shutdown.start(math.inf)  # A handler that finishes late still has the time to commit.
            self._aborted.deadline = time.monotonic() + DEFAULT_GRACE_PERIOD
            self._stopped.set()
        return self._stopped.is_set()

    async def _watch(self) -> None:
        while self._stop and not self._is_stopped():
            await self._runtime.wait_flag(self._stopped, POLL_INTERVAL)

    async def _hold(self, batch_size: int) -> None:
        """Acquire the cursor, and process batches until the stage is stopped or the cursor is lost."""
        self._reader = await self._acquire(self._stopped)
        claim = self._reader._claim
        try:
            self._pinned = [(pin["first"], pin["last"]) for pin in claim.grant.get("pinned", ())]
            await self._process_batches(claim, batch_size)
        except BaseException as e:
            claim.interrupted = is_interruption(e)
            raise
        finally:
            await self._reader._release()

    async def _process_batches(self, claim: Claim, batch_size: int) -> None:
        try:
            while not self._is_stopped():
                await self._reader._confirm()
                interrupted = Flag(claim.lost, self._stopped)
                try:
                    await self._process(await self._next_batch(batch_size, interrupted), interrupted)
                except StoppedError, HandlerCanceledError:
                    if not interrupted.is_set():
                        raise
                finally:
                    interrupted.detach()
        except Error as e:
            if e.code != "aborted" or not (claim.lost.is_set() or await _is_fenced(claim)):
                raise

    async def _next_batch(self, size: int, interrupted: Flag) -> list[Any]:
        """Wait for the next batch. It has either all items of a pinned batch, or none."""
        items = await self._reader._next_batch(size, interrupted)
        start = items[0].offset
        self._pinned = sorted({pin for pin in self._pinned if pin[1] >= start}, key=lambda pin: pin[1])
        if not self._pinned:
            return items
        first, last = self._pinned[0]
        if first > start:
            return items[: first - start]
        while items[-1].offset < last:
            items += await self._reader._next_batch(last - items[-1].offset, interrupted, items[-1].resume)
        return items[: last - start + 1]

    async def _handle(self, batch: list[Any]) -> bool:
        """Call the handler once. Return false if the batch must be split."""
        steps, offsets = StepUses(), (batch[0].offset, batch[-1].offset)
        canceled = Flag(self._reader._claim.lost, self._aborted)
        self._shutdown.handler_started(batch)
        try:
            items = copy.deepcopy(batch)  # The handler may change them, and the batch may be repeated.
            with usable_connections(self._runtime), steps:
                await self._runtime.run_handler(
                    functools.partial(self._handler, self._reader._batch(items, steps)), canceled
                )
        except Error as e:
            if len(batch) == 1 or not needs_split(e):
                raise
            if steps.possible_outcomes:
                reason = f"the batch from offset {offsets[0]} to {offsets[1]} cannot be split"
                raise Error(e.code, f"{e}; {reason}, because a step may have an outcome for it", status=e.status) from e
            return False
        finally:
            canceled.detach()
            self._shutdown.handler_ended(batch)
            if steps.possible_outcomes and offsets not in self._pinned:  # An interruption makes the stage read again.
                self._pinned.append(offsets)
        exit_if_forked(self._reader._claim.owner)
        return True

    async def _process(self, batch: list[Any], interrupted: Flag) -> None:
        """Handle and commit a batch, if necessary in parts."""
        backoff = Backoff()
        while not (self._is_stopped() or interrupted.is_set()):
            try:
                handled = await self._handle(batch)
            except Error as e:
                if not (is_stage_outage(e) or any(map(e._body.get, ("log_full", "disk_full", "memory_full")))):
                    raise
                await self._runtime.wait_flag(interrupted, backoff.delay(e))
            else:
                if handled:
                    return await self._reader.commit(batch[-1])
                await self._process(batch[: len(batch) // 2], interrupted)
                return await self._process(batch[len(batch) // 2 :], interrupted)
        raise StoppedError


async def _is_fenced(claim: Claim) -> bool:
    """Ask whether a cursor is lost. A step may notice that before a renewal does."""
    try:
        await claim.ask_through_outages("commit", {"offset": 0})
    except Error as e:
        return e.code == "aborted"
    return False


def is_stage_outage(error: Error) -> bool:
    """Report whether a request has failed only because a server or a collection was unavailable."""
    return is_temporary(error) or error.effect == "unknown"
