"""The worker pool, which serves jobs and function calls."""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable
from typing import Callable, Generic, Protocol

from ._attempts import StoppedError
from ._runtime import POLL_INTERVAL, Flag, Runtime, T

_MAX_POLLS = 4  # idle workers that wait at the server; the others wait for their turn in this process
_MAX_WORKERS = 1 << 16


class StopEvent(Protocol):
    """A threading.Event, an asyncio.Event or a multiprocessing.Event."""

    def is_set(self) -> bool: ...


class Pool(Generic[T]):
    """Runs workers that each take a task and process it, until the pool is stopped.

    take waits for a task. It raises StoppedError once its flag is set, and any other exception stops the pool. process
    gets the flag that is set when the grace period ends. release gives back a task that arrived too late to start.
    """

    def __init__(
        self,
        runtime: Runtime,
        take: Callable[[Flag], Awaitable[T | None]],
        process: Callable[[T, Flag], Awaitable[None]],
        release: Callable[[T], Awaitable[None]],
    ) -> None:
        self._runtime, self._take, self._process, self._release = runtime, take, process, release
        self._draining, self._aborted = Flag(), Flag()
        self._failure: BaseException | None = None

    async def run(self, workers: int, grace_period: float, stop: StopEvent | None) -> None:
        """Run until stop is set or the caller is interrupted, and then drain."""
        if not 1 <= workers <= _MAX_WORKERS:
            raise ValueError(f"workers must be between 1 and {_MAX_WORKERS}, not {workers}")
        runtime, polls, finished = self._runtime, self._runtime.semaphore(_MAX_POLLS), [Flag() for _ in range(workers)]

        def draining() -> bool:
            """Check stop as well, so that no task starts before the loop below has noticed it."""
            if stop and stop.is_set():
                self._draining.set()
            return self._draining.is_set()

        async def work(done: Flag) -> None:
            try:
                while True:
                    async with polls():
                        task = None if draining() else await self._take(self._draining)
                    if task is not None:
                        await (self._release(task) if draining() else self._process(task, self._aborted))
                    elif self._draining.is_set():
                        return
            except StoppedError:
                pass
            except BaseException as e:
                self._failure = self._failure or e
                self._draining.set()
            finally:
                done.set()

        joins = []
        try:
            for done in finished:
                joins.append(runtime.spawn(work(done), "mosaik worker"))
            while not draining():
                await runtime.wait_flag(self._draining, POLL_INTERVAL)
        finally:
            self._draining.set()
            try:
                until = time.monotonic() + grace_period
                for done in finished[: len(joins)]:
                    await runtime.wait_flag(done, until - time.monotonic())
            finally:  # A second interruption ends the grace period.
                self._aborted.set()
            for join in joins:
                await join()
        if self._failure:
            raise self._failure


def handler_flag(lost: Flag, aborted: Flag, timeout: float | None) -> Flag:
    """Return the flag that cancels a handler. The caller must detach it."""
    canceled = Flag(lost, aborted)
    canceled.deadline = time.monotonic() + timeout if timeout else math.inf
    return canceled
