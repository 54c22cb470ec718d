"""The blocking interface of queues and jobs."""

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import TracebackType
from typing import Any, Protocol, cast

from ._blocking_collections import Collection
from ._callables import check_callable
from ._claimed_job import AsyncJob
from ._collections import Outcome
from ._config import JobPolicy
from ._job_pool import JobPool, PoolOptions
from ._job_spec import JobSpec
from ._jobs import AsyncJobSource, AsyncQueue
from ._pool import StopEvent
from ._runtime import iterate_blocking, run_blocking, run_consumer
from ._signals import stop_on_signals


class Target(Protocol):
    """A collection or a log."""

    _core: Any


class Job:
    """A job that this process has claimed. A "with" statement renews its lease until the block exits.

    The job is completed if the block succeeds. An Exception is passed to fail and then propagates. PermanentError and
    Snooze have their documented effects and do not propagate. KeyboardInterrupt and SystemExit release the job.

    lost is a threading.Event that is set when another worker may get the job, or when a renewal finds that the job was
    replaced or removed. If the lease has already expired, the "with" statement raises an Error with the code "aborted"
    and does not run its block. canceled is set together with lost, and in a pool also at the timeout and at the end of
    the grace period.

    enqueued is an RFC 3339 time, and trace is described in Queue.push. For an
    item of a log, key is the offset and enqueued is the time of the append. last_error is the message of the latest
    failed attempt, and traceback has its innermost calls, if any.
    """

    def __init__(self, core: AsyncJob) -> None:
        self._core = core
        self.key, self.value, self.priority, self.attempt = core.key, core.value, core.priority, core.attempt
        self.enqueued, self.last_error, self.trace = core.enqueued, core.last_error, core.trace
        self.traceback, self.keeps_result = core.traceback, core.keeps_result
        self.lost: threading.Event = core.lost._flag
        self.canceled: threading.Event = core.canceled._flag

    def step[T: Target](self, target: T, name: str) -> T:
        """Return a collection or a log for one write. It happens once, and every retry gets its first outcome.

            number = job.step(counters, "number").add("invoice")  # with await in asyncio

        The name has 1 to 256 bytes; in a loop, include a stable id. Any thread can write while the handler or the
        "with" block is running. See also StepReusedError, AlreadyFinishedError and docs/guide/exactly-once.md.
        """
        return cast(T, self._core.step(cast(Any, target), name))

    def id(self) -> str:
        """Request an ID that is the same in all attempts and differs for every other job, even one with the same key.

        Use it as the idempotency key for an external API.
        """
        return run_blocking(self._core.id())

    def done(self, result: Any = None) -> None:
        """Complete the job, which removes it from the queue. Fails with the code "aborted" if the job was lost.

        The result is ignored unless keeps_result is set, because the policy has a result_ttl; see Queue.result.
        """
        run_blocking(self._core.done(result))

    def done_and_enqueue(self, *jobs: JobSpec, result: Any = None) -> list[Any]:
        """Complete the job and add the next jobs to the same queue in one atomic write. Return their keys.

        The next jobs get this job's trace.
        If the server rejects the write, for example because the queue is full, that error is a failed attempt.
        """
        return run_blocking(self._core.done_and_enqueue(*jobs, result=result))

    def give_back(self, delay: float = 0) -> None:
        """Release the job, so that it can be claimed again after delay seconds."""
        run_blocking(self._core.give_back(delay))

    def fail(self, error: object, permanent: bool = False) -> None:
        """Report a failed attempt with an exception or a message.

        The queue records the error and retries the job according to its policy. A permanent error
        makes the job a dead letter.
        """
        run_blocking(self._core.fail(error, permanent))

    def snooze(self, delay: float) -> None:
        """Postpone the job by delay seconds. The attempt does not count."""
        run_blocking(self._core.snooze(delay))

    def __enter__(self) -> Job:
        run_blocking(self._core.__aenter__())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        return run_blocking(self._core.__aexit__(kind, error, trace))


class JobSource:
    """The methods that a queue shares with the worker group of a log."""

    _core: AsyncJobSource

    def retry_failed(self) -> int:
        """Make all dead letters ready, and return their number."""
        return run_blocking(self._core.retry_failed())

    def purge_failed(self) -> int:
        """Remove all dead letters, and return their number."""
        return run_blocking(self._core.purge_failed())

    def policy(self) -> JobPolicy:
        """Return the retry policy."""
        return run_blocking(self._core.policy())

    def set_policy(self, policy: JobPolicy) -> None:
        """Replace the retry policy, which applies to all workers."""
        run_blocking(self._core.set_policy(policy))

    def take(self, wait: float = 0, lease: float = 30.0) -> Job | None:
        """Claim the next job, or return None if no job is ready within wait seconds."""
        job = run_blocking(self._core.take(wait, lease))
        return Job(job) if job else None

    def jobs(self, lease: float = 30.0) -> Iterator[Job]:
        """Claim and yield jobs forever, also across outages:

        for job in net.queue("mails").jobs():
            with job:                          # completes the job, or fails it on an exception
                send(job.value)
        """
        return (Job(job) for job in iterate_blocking(self._core.jobs(lease)))

    def run_pool(
        self,
        handler: Callable[[Job], object],
        *,
        workers: int = 1,
        lease: float = 30.0,
        timeout: float | None = None,
        grace_period: float = 25.0,
        stop: StopEvent | None = None,
        processes: int | None = None,
        max_jobs_per_child: int | None = None,
        on_child_start: Callable[[], object] | None = None,
        on_child_exit: Callable[[], object] | None = None,
    ) -> None:
        """Call handler for each job, in up to workers threads at a time, and renew the leases of running jobs.

        A job is completed when its handler returns. An exception or sys.exit is logged and is a failed attempt, which
        the queue retries according to its policy. The handler can also raise PermanentError or Snooze.

        With processes, the handlers run in that many forked child processes instead of threads, and this process renews
        the leases. A child is killed after timeout seconds, at the end of the grace period, and when its job is lost. A
        child that crashes or exits costs its job one attempt. A child is replaced after max_jobs_per_child jobs.

        Each child calls on_child_start before its first job; if that raises, the pool releases the job, drains and
        raises OSError. A child that is replaced or drained calls on_child_exit, and has up to 5 s to exit.

        The pool drains when stop is set. If stop is None and this is the main thread, SIGINT and SIGTERM set it. The
        pool then takes no further jobs, and returns when all handlers have returned or were abandoned.

        A thread cannot be interrupted, so a long handler should check job.canceled and raise if it is set. That happens
        after timeout seconds, after grace_period seconds of draining, and when the job is lost. An exception after the
        grace period releases the job without using an attempt. A handler that is still running 1 to 5 s after its
        timeout is abandoned: the pool logs its stack and fails the attempt, but its thread stays occupied. If it
        succeeds later, its result completes the job when this pool gets a further attempt.

        The pool waits during outages. It drains and raises an Error if the queue was never found, if it is deleted, or
        if access is denied. It raises TypeError at the start if it cannot run the handler, such as a generator.
        """
        check_callable("the handler", handler, allow_async=False)
        options = PoolOptions(
            workers, lease, timeout, grace_period, processes, max_jobs_per_child, on_child_start, on_child_exit
        )
        with stop_on_signals(stop) as event:
            run_consumer(lambda: JobPool(self._core, lambda job: handler(Job(job)), options).run(event))


class Queue(Collection[AsyncQueue], JobSource):
    """A replicated job queue. The job with the highest priority is claimed first."""

    _core: AsyncQueue

    def push(
        self,
        value: Any,
        key: Any = None,
        priority: Any = 0,
        delay: float = 0,
        trace: Mapping[str, str] | None = None,
        *,
        evict: bool = False,
    ) -> Any:
        """Add a job and return its key, which is random by default. A job with the same key is replaced.

        If a bounded queue stays full until the timeout, raise Error with the code resource_exhausted.
        With evict, the queue instead drops its newest waiting job of the lowest priority, which may be this one.
        trace has the W3C headers traceparent, tracestate and baggage. The queue passes them on as Job.trace.
        """
        return run_blocking(self._core.push(value, key, priority, delay, trace, evict=evict))

    def push_unique(
        self,
        value: Any,
        key: Any,
        priority: Any = 0,
        delay: float = 0,
        trace: Mapping[str, str] | None = None,
        unique_for: float = 0,
    ) -> bool:
        """Add a job and return true, unless a job with this key is waiting or running.

        The job is also skipped if one with this key was completed in the last unique_for seconds. If a dead letter
        has the key, raise Error with the code already_exists.
        """
        return run_blocking(self._core.push_unique(value, key, priority, delay, trace, unique_for))

    def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        """Return the value of a job, or default if there is none."""
        return run_blocking(self._core.get(key, default, strong))

    def delete(self, key: Any) -> Outcome:
        """Remove a job. The result's ok reports whether it existed."""
        return run_blocking(self._core.delete(key))

    def retry(self, key: Any) -> Outcome:
        """Make a failed (dead-letter) or delayed job ready."""
        return run_blocking(self._core.retry(key))

    def items(self, state: str = "", strong: bool = True) -> Iterator[dict[str, Any]]:
        """Yield jobs in dequeue order, with key, value, priority, state and attempts.

        state selects "ready", "delayed", "taken" or "failed" (dead letters). The queue adds enqueued, last_error,
        traceback and failed_at where they apply.
        """
        return iterate_blocking(self._core.items(state, strong))

    def stats(self) -> dict[str, Any]:
        """Return the number of jobs in each state, and the other statistics that docs/reference/http-jobs.md lists."""
        return run_blocking(self._core.stats())

    def status(self, key: Any) -> dict[str, Any]:
        """Return the state of a job, with attempts and any last_error, traceback, until, finished_at and result.

        The state is "ready", "delayed", "taken", "failed", "completed" or "unknown".
        """
        return run_blocking(self._core.status(key))

    def result(self, key: Any, timeout: float | None = None) -> Any:
        """Wait until a job is completed, and return what its handler has returned. The policy needs a result_ttl.

        Raise JobFailedError if the job becomes a dead letter. The code of any other Error is "not_found" if the queue
        does not know the key, and "deadline_exceeded" after timeout seconds.
        """
        return run_blocking(self._core.result(key, timeout))

    def set_schedule(
        self,
        name: str,
        value: Any,
        *,
        cron: str = "",
        time_zone: str = "",
        every: float = 0,
        catch_up: int = 1,
        key: Any = None,
        priority: Any = 0,
        delay: float = 0,
        unique: bool = False,
        unique_for: float = 0,
    ) -> None:
        """Store a schedule, so that the queue itself enqueues a job with the value once for each tick.

        Give either a cron expression with an IANA time zone (UTC by default), or an interval in seconds. After an
        outage, the latest catch_up ticks are enqueued. A job's key is key or name, "@" and the tick, unless the job is
        unique. Repeating the call is harmless. docs/reference/jobs.md has the details.
        """
        run_blocking(
            self._core.set_schedule(
                name,
                value,
                cron=cron,
                time_zone=time_zone,
                every=every,
                catch_up=catch_up,
                key=key,
                priority=priority,
                delay=delay,
                unique=unique,
                unique_for=unique_for,
            )
        )

    def schedules(self) -> list[dict[str, Any]]:
        """Return the stored schedules with their ticks, last_job and skip_reason; see docs/reference/jobs.md."""
        return run_blocking(self._core.schedules())

    def pause_schedule(self, name: str) -> bool:
        """Pause a schedule, and return whether it exists. The ticks during the pause are skipped."""
        return run_blocking(self._core.pause_schedule(name))

    def resume_schedule(self, name: str) -> bool:
        """Resume a schedule, and return whether it exists."""
        return run_blocking(self._core.resume_schedule(name))

    def delete_schedule(self, name: str) -> bool:
        """Remove a schedule, and return whether it existed."""
        return run_blocking(self._core.delete_schedule(name))

    def pause(self) -> None:
        """Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue."""
        run_blocking(self._core.pause())

    def resume(self) -> None:
        """Resume a paused queue."""
        run_blocking(self._core.resume())

    def clear(self, forget_completed: bool = False) -> Outcome:
        """Remove all jobs. forget_completed also removes the results, and the keys that unique_for would skip."""
        return run_blocking(self._core.clear(forget_completed))

    def purge(self, state: str) -> int:
        """Remove all jobs that are "ready", "delayed", "failed" or "completed", and return their number."""
        return run_blocking(self._core.purge(state))

    def retry_delayed(self) -> int:
        """Make all delayed jobs ready, and return their number."""
        return run_blocking(self._core.retry_delayed())

    def retry_many(self, keys: Iterable[Any]) -> int:
        """Make the failed and delayed jobs with these keys ready, and return their number."""
        return run_blocking(self._core.retry_many(keys))

    def delete_many(self, keys: Iterable[Any]) -> int:
        """Remove the jobs with these keys, and return their number."""
        return run_blocking(self._core.delete_many(keys))
