"""Calls the handler of a job and reports its outcome, in a pool or in one of its child processes."""

from collections.abc import Callable

from ._callables import call_guarded
from ._claimed_job import AsyncJob
from ._errors import Error, Snooze, is_permanent, log_failure, logger
from ._libraries import usable_connections
from ._runtime import Flag


async def call_handler(handler: Callable[[AsyncJob], object], job: AsyncJob, canceled: Flag) -> object:
    """Return the handler's result. See call_guarded."""
    runtime = job._claim.transport.runtime
    with usable_connections(runtime), job._steps:
        return await call_guarded(runtime, lambda: handler(job), canceled)


async def complete_job(job: AsyncJob, value: object) -> None:
    """Complete a job whose handler has returned value."""
    try:
        await job._succeed(value)
    except Error as e:
        logger.warning("job %s may run again: %s", job.key, e)


async def report_failure(job: AsyncJob, error: BaseException | None) -> None:
    """Log an exception, and report it unless the job is settled. None releases the job without using an attempt."""
    settled = job._claim.stopped.is_set()
    # AsyncJob._report logs permanent errors.
    if isinstance(error, Exception) and not isinstance(error, Snooze) and (settled or not is_permanent(error)):
        log_failure("attempt %d of job %s failed", error, job.attempt, job.key)
    if not settled:
        await job._report(error)
