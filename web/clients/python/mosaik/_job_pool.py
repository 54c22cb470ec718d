"""The worker pool of a queue or of a worker group."""

import collections
import contextlib
import dataclasses
import json
import math
import sys
import threading
import time
import traceback
from collections.abc import Callable

from ._batches import JobBatcher
from ._callables import check_callable
from ._claimed_job import AsyncJob, JobClaimer
from ._errors import PermanentError, Snooze, logger
from ._handlers import call_handler, complete_job, report_failure
from ._pool import PollLimit, Pool, StopEvent, check_count, handler_flag
from ._processes import ChildProgram, PoolBrokenError, ProcessRunner
from ._runtime import AsyncFlag, Flag, HandlerCanceledError, exit_if_forked, process_id
from ._shutdown import Shutdown
from ._transport import Transport

_MIN_OVERRUN, _MAX_OVERRUN = 1.0, 5.0  # seconds that a handler has to react to its timeout
_MAX_LATE_RESULTS = 256  # that wait for the next attempt of their jobs; the oldest is dropped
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
    on_child_start: Callable[[], object] | None
    on_child_exit: Callable[[], object] | None

    def __post_init__(self) -> None:
        if self.processes is not None:
            check_count("processes", self.processes)
            if self.workers != 1:
                raise ValueError("pass either workers or processes: a child process runs one job at a time")
        if self.max_jobs_per_child is not None and (self.processes is None or self.max_jobs_per_child < 1):
            raise ValueError("max_jobs_per_child must be at least 1, and requires processes")
        for name, hook in (("on_child_start", self.on_child_start), ("on_child_exit", self.on_child_exit)):
            if hook is not None:
                check_callable(name, hook, arguments=0)
                if self.processes is None:
                    raise ValueError(f"{name} requires processes")


@dataclasses.dataclass(eq=False)
class _Running:
    job: AsyncJob
    thread: int
    started: float
    renewing: bool
    overdue: bool = False  # it has ignored its timeout
    failed: bool = False  # the pool has therefore failed the attempt
    abandoned: bool = False  # the pool no longer waits for it


class JobPool:
    """Takes jobs and runs their handlers. See JobSource.run_pool."""

    def __init__(self, source: JobClaimer, handler: Callable[[AsyncJob], object], options: PoolOptions) -> None:
        self._source, self._handler, self._options = source._for_run(), handler, options
        self._runtime = source._transport.runtime
        self._polls = PollLimit(self._runtime)
        self._shutdown = Shutdown(source._transport.cluster.link)
        self._pool: Pool[AsyncJob] = Pool(
            self._runtime, self._shutdown, self._take, self._process, lambda job: job._report(None), self._supervise
        )
        self._source._transport = Transport(source._transport.cluster, self._shutdown)
        self._running: set[_Running] = set()
        self._late_results: collections.deque[tuple[AsyncJob, object]] = collections.deque(maxlen=_MAX_LATE_RESULTS)
        self._children: ProcessRunner | None = None

    async def run(self, stop: StopEvent | None) -> None:
        source, options = self._source, self._options
        async with contextlib.AsyncExitStack() as cleanup:
            if options.processes:  # This forks, so it must precede all threads of the pool.
                program = ChildProgram(source, self._handler, options.on_child_start, options.on_child_exit)
                self._children = ProcessRunner(program, options.max_jobs_per_child, self._shutdown.is_over)
                cleanup.push_async_callback(self._children.close)
            workers = options.processes or options.workers
            self._batcher = JobBatcher(source, workers, options.lease, self._pool.draining)
            cleanup.push_async_callback(self._batcher.close)
            await self._pool.run(workers, options.grace_period, stop)

    async def _take(self, draining: Flag) -> AsyncJob | None:
        if self._batcher.backlog:
            claimed = await self._batcher.take()
            return await self._source._accept(*claimed) if claimed else None
        async with self._polls:
            if self._batcher.backlog or draining.is_set():
                return None
            job = await self._source._take(math.inf, self._options.lease, draining)
            if job:
                self._batcher.note_backlog(job._claim.grant)
            return job

    async def _process(self, job: AsyncJob, aborted: Flag) -> None:
        claim, timeout = job._claim, self._options.timeout
        canceled = handler_flag(claim.lost, aborted, timeout)
        job.canceled = AsyncFlag(canceled)
        running = _Running(job, threading.get_ident(), time.monotonic(), claim.duration < _SHORT_LEASE)
        if running.renewing:
            claim.start_renewing()
        self._running.add(running)
        self._pool.handler_started(job)
        try:
            try:
                value = await self._run_handler(job, canceled)
            finally:
                self._running.discard(running)
                self._pool.handler_ended(job, not (aborted.is_set() and claim.stopped.is_set()))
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
            exit_if_forked(claim.owner)
            if running.failed:
                await self._accept_late(job, value)
            elif not claim.stopped.is_set():
                if time.monotonic() >= claim.lost.deadline:
                    logger.warning(
                        "the lease of job %s has expired; if its handler holds the GIL or blocks the event loop, "
                        "use processes or a longer lease",
                        job.key,
                    )
                await self._batcher.complete(job, value)
        await claim.stop_renewing()
        if self._children:
            await self._children.await_exits()

    async def _run_handler(self, job: AsyncJob, canceled: Flag) -> object:
        if self._children:
            return await self._children.run(job, canceled)
        for late in self._late_results.copy():
            if _is_same_job(job, late[0]):
                with contextlib.suppress(ValueError):  # Another thread may have dropped it.
                    self._late_results.remove(late)
                if job.attempt > late[0].attempt:  # Otherwise a retry or a seek has asked for another run.
                    return late[1]
        return await call_handler(self._handler, job, canceled)

    async def _accept_late(self, job: AsyncJob, value: object) -> None:
        """Accept the success of an abandoned handler. Its claim has ended, so this needs the claim of a retry."""
        with contextlib.suppress(Exception):  # The completion reports a value that is not JSON.
            value = (
                json.loads(job._claim.transport.encoder.value(value)) if job.keeps_result else None
            )  # Another job may change the original.
        logger.warning("attempt %d of job %s succeeded after the pool had reported its timeout", job.attempt, job.key)
        self._late_results.append((job, value))
        for retry in [running.job for running in list(self._running)]:
            if _is_same_job(retry, job) and retry.attempt > job.attempt and not retry._claim.stopped.is_set():
                await complete_job(retry, value)
                retry._claim.lost.set()

    def _supervise(self) -> int:
        """Start the renewals of long jobs and report overdue handlers. Return the number of abandoned handlers."""
        now, timeout, handlers = time.monotonic(), self._options.timeout, list(self._running)
        limit = timeout + min(max(timeout, _MIN_OVERRUN), _MAX_OVERRUN) if timeout else math.inf
        if self._children and self._pool.draining.is_set():
            self._children.retire_idle()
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
        self._pool.handler_ended(job)
        try:
            if running in self._running and not job._claim.stopped.is_set():
                running.failed = True
                await job._report(TimeoutError(message))
        finally:
            running.abandoned = True


def _is_same_job(a: AsyncJob, b: AsyncJob) -> bool:
    """The time tells a job from its replacement, which has the same key."""
    return bool(a.enqueued) and (a.key, a.enqueued) == (b.key, b.enqueued)
