"""The workers of a pool, which serves jobs or function calls."""

import collections
import math
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Protocol

from ._greenlets import stop_if_copied
from ._request import StoppedError
from ._runtime import POLL_INTERVAL, Flag, Runtime
from ._shutdown import Shutdown

_MAX_POLLS = 4  # idle workers that wait at the server; the others wait for their turn in this process
_MAX_WORKERS = 1 << 16
_IDLE_INTERVAL = 0.5  # seconds between the checks of a pool without running handlers


class StopEvent(Protocol):
    """A threading.Event, an asyncio.Event or a multiprocessing.Event."""

    def is_set(self) -> bool: ...


class PollLimit:
    """A context manager that limits the polls of a pool. It is safe for concurrent use.

    One slot stays free until a worker returns from its task. The result of a short task is therefore sent before the
    next poll, and does not compete with it for CPU time.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime, self._lock, self._free = runtime, threading.Lock(), _MAX_POLLS
        self._waiting: collections.deque[Flag] = collections.deque()

    async def __aenter__(self) -> None:
        with self._lock:
            if self._free:
                self._free -= 1
                return
            self._waiting.append(admitted := Flag())
        await self._runtime.wait_flag(admitted, math.inf)

    async def __aexit__(self, *_: object) -> None:
        with self._lock:
            if self._free and self._waiting:
                self._waiting.popleft().set()
            else:
                self._free += 1


class Pool[T]:
    """Runs workers that each take a task and process it, until the pool is stopped.

    take waits for a task. It raises StoppedError once its flag is set, and any other exception stops the pool. process
    gets the flag that is set when the grace period ends. release gives back a task that arrived too late to start.
    supervise is called within _IDLE_INTERVAL of a handler's start and then every POLL_INTERVAL. It returns the number
    of workers that the pool must not wait for.
    """

    def __init__(
        self,
        runtime: Runtime,
        shutdown: Shutdown,
        take: Callable[[Flag], Awaitable[T | None]],
        process: Callable[[T, Flag], Awaitable[None]],
        release: Callable[[T], Awaitable[None]],
        supervise: Callable[[], int] = lambda: 0,
    ) -> None:
        self._runtime, self._take, self._process, self._release = runtime, take, process, release
        self._shutdown, self._supervise = shutdown, supervise
        self.draining, self._aborted = Flag(), Flag()
        self._failure: BaseException | None = None
        self._workers: list[tuple[Flag, Callable[[], Awaitable[None]]]] = []  # whether each is done, and its join

    def handler_started(self, task: T) -> None:
        self._shutdown.handler_started(task)

    def handler_ended(self, task: T, needs_time: bool = True) -> None:
        """Record that a handler has returned or was abandoned, and whether its outcome needs time to be reported."""
        self._shutdown.handler_ended(task, needs_time, late=self._aborted.is_set())

    async def run(self, workers: int, grace_period: float, stop: StopEvent | None) -> None:
        """Run until stop is set or the caller is interrupted, and then drain."""
        check_count("workers", workers)

        def draining() -> bool:
            """Check stop as well, so that no task starts before the loop below has noticed it."""
            if stop and stop.is_set():
                self.draining.set()
            return self.draining.is_set()

        async def work(done: Flag) -> None:
            try:
                while not draining():
                    if (task := await self._take(self.draining)) is not None:
                        await (self._release(task) if draining() else self._process(task, self._aborted))
            except StoppedError:
                pass
            except BaseException as e:
                self._failure = self._failure or e
                self.draining.set()
            finally:
                done.set()

        try:
            for done in (Flag() for _ in range(workers)):
                self._workers.append((done, self._runtime.spawn(work(done), "mosaik worker")))
            while not draining():
                self._supervise()
                await self._await_next_check(stop)
        finally:
            stop_if_copied()  # The parent drains its workers.
            self.draining.set()
            self._shutdown.start(grace_period)
            try:
                await self._await_workers(time.monotonic() + grace_period)
            finally:  # A second interruption ends the grace period.
                self._aborted.set()
            await self._await_workers(math.inf)
            for done, join in self._workers:
                if done.is_set():
                    await join()
        if self._failure:
            raise self._failure

    async def _await_next_check(self, stop: StopEvent | None) -> None:
        """Wait for POLL_INTERVAL, or longer if no handler is running and there is no stop to poll.

        Waiting on stop itself would hold its lock, and a signal handler that sets it would then deadlock.
        """
        idle = stop is None and not self._shutdown.handlers
        await self._runtime.wait_flag(self.draining, _IDLE_INTERVAL if idle else POLL_INTERVAL)

    async def _await_workers(self, until: float) -> None:
        while (left := until - time.monotonic()) > 0:
            abandoned, running = self._supervise(), [done for done, _ in self._workers if not done.is_set()]
            if len(running) <= abandoned:
                return
            await self._runtime.wait_flag(running[0], min(left, POLL_INTERVAL))


def check_count(name: str, count: int) -> None:
    """Raise ValueError unless count is a valid number of workers."""
    if not 1 <= count <= _MAX_WORKERS:
        raise ValueError(f"{name} must be between 1 and {_MAX_WORKERS}, not {count}")


def handler_flag(lost: Flag, aborted: Flag, timeout: float | None) -> Flag:
    """Return the flag that cancels a handler. The caller must detach it."""
    canceled = Flag(lost, aborted)
    canceled.deadline = time.monotonic() + timeout if timeout else math.inf
    return canceled
