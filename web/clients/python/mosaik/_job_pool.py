"""The worker pool of a queue or of a worker group."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import math
import sys
import threading
import time
import traceback
from collections.abc import Awaitable
from typing import Callable

from ._batches import JobBatcher
from ._claimed_job import AsyncJob, JobClaimer
from ._errors import PermanentError, Snooze, logger
from ._handlers import call_handler, report_failure
from ._pool import PollLimit, Pool, StopEvent, check_count, handler_flag
from ._processes import PoolBrokenError, ProcessRunner
from ._runtime import AsyncFlag, Flag, HandlerCanceledError, process_id

_MIN_OVERRUN, _MAX_OVERRUN = 1.0, 5.0  # seconds that a handler has to react to its timeout
_SHORT_LEASE = 3.0  # seconds; the renewals of a shorter lease cannot wait for the pool's next check


@dataclasses.dataclass(frozen=True)
class PoolOptions:
    """The parameters of JobSource.run_pool."""

    workers: int
    lease: float
    timeout: float | None
    grace_period: float
    processes: int | None
    max_jobs_per_child: int | None

    def __post_init__(self) -> None:
        if self.processes is not None:
            check_count("processes", self.processes)
            if self.workers != 1:
                raise ValueError("pass either workers or processes: a child process runs one job at a time")
        if self.max_jobs_per_child is not None and (self.processes is None or self.max_jobs_per_child < 1):
            raise ValueError("max_jobs_per_child must be at least 1, and requires processes")


@dataclasses.dataclass(eq=False)
class _Running:
    job: AsyncJob
    thread: int
    started: float
    renewing: bool
    overdue: bool = False  # it has ignored its timeout
    abandoned: bool = False  # the pool has reported that to the queue


class JobPool:
    """Takes jobs and runs their handlers. See JobSource.run_pool."""

    def __init__(self, source: JobClaimer, handler: Callable[[AsyncJob], object], options: PoolOptions) -> None:
        self._source, self._handler, self._options = source, handler, options
        self._runtime = source._transport.runtime
        self._polls = PollLimit(self._runtime)
        self._pool: Pool[AsyncJob] = Pool(
            self._runtime, self._take, self._process, lambda job: job._report(None), self._supervise
        )
        self._running: set[_Running] = set()
        self._run_handler: Callable[[AsyncJob, Flag], Awaitable[object]] = functools.partial(call_handler, handler)

    async def run(self, stop: StopEvent | None) -> None:
        source, options = self._source, self._options
        with contextlib.ExitStack() as cleanup:
            if options.processes:  # This forks, so it must precede all threads of the pool.
                runner = ProcessRunner(source, self._handler, options.max_jobs_per_child)
                self._run_handler = cleanup.enter_context(contextlib.closing(runner)).run
            self._batcher = JobBatcher(source._transport, source._path, options.lease, self._pool.draining)
            try:
                await self._pool.run(options.processes or options.workers, options.grace_period, stop)
            finally:
                await self._batcher.close()

    async def _take(self, draining: Flag) -> AsyncJob | None:
        if self._batcher.backlog:
            claimed = await self._batcher.take()
            return await self._source._accept(*claimed) if claimed else None
        async with self._polls:
            if self._batcher.backlog or draining.is_set():
                return None
            job = await self._source._take(math.inf, self._options.lease, draining)
            if job and "ready" in job._claim.grant:
                self._batcher.note_backlog(job._claim.grant["ready"])
            return job

    async def _process(self, job: AsyncJob, aborted: Flag) -> None:
        claim, timeout = job._claim, self._options.timeout
        canceled = handler_flag(claim.lost, aborted, timeout)
        job.canceled = AsyncFlag(canceled)
        running = _Running(job, threading.get_ident(), time.monotonic(), claim.duration < _SHORT_LEASE)
        if running.renewing:
            claim.start_renewing()
        self._running.add(running)
        try:
            try:
                value = await self._run_handler(job, canceled)
            finally:
                self._running.discard(running)
                canceled.detach()
        except BaseException as e:
            if claim.owner != process_id():  # The handler has forked, and the parent still works on the job.
                raise
            error: BaseException | None = e
            if isinstance(e, PoolBrokenError) or (aborted.is_set() and not isinstance(e, (Snooze, PermanentError))):
                error = None
            elif isinstance(e, HandlerCanceledError) and time.monotonic() >= canceled.deadline:
                error = TimeoutError(f"the attempt exceeded its timeout of {timeout:g} s")
            await report_failure(job, error)
            if isinstance(e, PoolBrokenError) or not isinstance(e, Exception):
                raise
        else:
            if not claim.stopped.is_set():
                if time.monotonic() >= claim.lost.deadline:
                    logger.warning(
                        "the lease of job %s has expired; if its handler holds the GIL or blocks the event loop, "
                        "use processes or a longer lease",
                        job.key,
                    )
                await self._batcher.complete(job, value)
        await claim.stop_renewing()

    def _supervise(self) -> int:
        """Start the renewals of long jobs and report overdue handlers. Return the number of abandoned handlers."""
        now, timeout, handlers = time.monotonic(), self._options.timeout, list(self._running)
        limit = timeout + min(max(timeout, _MIN_OVERRUN), _MAX_OVERRUN) if timeout else math.inf
        for running in handlers:
            if not running.renewing:
                running.renewing = True
                running.job._claim.start_renewing()
            if now > running.started + limit and not running.overdue and not self._options.processes:
                running.overdue = True
                self._runtime.spawn(self._abandon(running), "mosaik timeout")
        return sum(running.abandoned for running in handlers)

    async def _abandon(self, running: _Running) -> None:
        """Fail the attempt of a handler that cannot be stopped. The pool waits for this, but not for the handler."""
        job, frame = running.job, sys._current_frames().get(running.thread)
        message = f"the handler ignored its timeout of {self._options.timeout:g} s and is still running"
        logger.error(
            "job %s: %s; %d of %d workers are blocked, and only processes can kill a handler%s",
            job.key,
            message,
            sum(r.overdue for r in list(self._running)),
            self._options.workers,
            "" if self._runtime.suspends or not frame else "\n" + "".join(traceback.format_stack(frame, 8)).rstrip(),
        )
        try:
            if not job._claim.stopped.is_set():
                await job._report(TimeoutError(message))
        finally:
            running.abandoned = True
