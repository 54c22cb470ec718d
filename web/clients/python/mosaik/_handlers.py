"""Calls the handler of a job and reports its outcome, in a pool or in one of its child processes."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Callable

from ._claimed_job import AsyncJob
from ._errors import Error, PermanentError, Snooze, logger
from ._runtime import Flag, process_id


async def call_handler(handler: Callable[[AsyncJob], object], job: AsyncJob, canceled: Flag) -> object:
    """Return the handler's result. SystemExit becomes an ordinary exception, so that it only fails the attempt."""
    owner = process_id()

    def failure(error: SystemExit) -> BaseException:
        if owner != process_id():  # The handler has forked, and this child wants to exit.
            return error
        return RuntimeError(f"the handler called sys.exit({error.code!r})")

    async def finish(result: Awaitable[object]) -> object:
        try:
            return await result
        except SystemExit as e:  # It would stop the event loop.
            raise failure(e) from e

    def call() -> object:
        result = handler(job)
        return finish(result) if runtime.suspends and isinstance(result, Awaitable) else result

    runtime = job._claim.transport.runtime
    try:
        with job._steps:
            return await runtime.run_handler(call, canceled)
    except SystemExit as e:
        raise failure(e) from e


async def complete_job(job: AsyncJob, value: object) -> None:
    """Complete a job whose handler has returned value."""
    try:
        await job._succeed(value)
    except Error as e:
        logger.warning("job %s may run again: %s", job.key, e)


async def report_failure(job: AsyncJob, error: BaseException | None) -> None:
    """Log an exception, and report it unless the job is settled. None releases the job without using an attempt."""
    if isinstance(error, Exception) and not isinstance(error, (Snooze, PermanentError)):
        logger.warning("attempt %d of job %s failed", job.attempt, job.key, exc_info=error)
    if not job._claim.stopped.is_set():
        await job._report(error)
