"""Queues and other sources of jobs. The blocking classes wrap these.

".ci/clients fix" copies the docstrings of the public methods from the blocking classes, so edit them there.
"""

import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from typing import Any

from ._admission import Lane
from ._callables import check_callable
from ._claimed_job import AsyncJob, JobClaimer
from ._collections import AsyncCollection, Outcome
from ._config import JobPolicy, parse_policy, policy_body
from ._encoding import duration_string, encoded, parameters, quoted
from ._errors import Error, JobFailedError, is_temporary
from ._job_pool import JobPool, PoolOptions
from ._job_spec import JobSpec, job_body, trace_headers
from ._pool import StopEvent
from ._request import Request
from ._transport import MAX_WAIT
from ._waits import Wait


class AsyncJobSource(JobClaimer):
    """The asyncio form of JobSource."""

    async def retry_failed(self) -> int:
        """Make all dead letters ready, and return their number."""
        return int((await self._transport.ask(Request("POST", self._path + "/jobs/failed/retry")))["value"])

    async def purge_failed(self) -> int:
        """Remove all dead letters, and return their number."""
        return int((await self._transport.ask(Request("POST", self._path + "/jobs/failed/purge")))["value"])

    async def policy(self) -> JobPolicy:
        """Return the retry policy."""
        return parse_policy(await self._transport.ask(Request("GET", self._path + "/jobs/policy")))

    async def set_policy(self, policy: JobPolicy) -> None:
        """Replace the retry policy, which applies to all workers."""
        path, body = self._path + "/jobs/policy", encoded(policy_body(policy))
        await self._transport.ask(Request("PUT", path, dict(self._take_query), body))

    async def take(self, wait: float = 0, lease: float = 30.0) -> AsyncJob | None:
        """Claim the next job, or return None if no job is ready within wait seconds."""
        return await self._take(wait, lease, None)

    async def jobs(self, lease: float = 30.0) -> AsyncGenerator[AsyncJob]:
        """See JobSource.jobs. It claims and yields jobs forever, also across outages:

        async for job in net.queue("mails").jobs():
            async with job:                    # completes the job, or fails it on an exception
                await send(job.value)
        """
        source = self._for_run()
        while True:
            if job := await source._take(math.inf, lease, None):
                yield job

    async def run_pool(
        self,
        handler: Callable[[AsyncJob], Awaitable[object]],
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
        """See JobSource.run_pool. Each handler runs in a task, which is canceled when job.canceled is set.

        The pool drains when stop is set or when this coroutine is canceled. It installs no signal handlers.
        """
        check_callable("the handler", handler)
        options = PoolOptions(
            workers, lease, timeout, grace_period, processes, max_jobs_per_child, on_child_start, on_child_exit
        )
        await JobPool(self, handler, options).run(stop)


class AsyncQueue(AsyncCollection, AsyncJobSource):
    """The asyncio form of Queue."""

    async def push(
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
        query = parameters(priority=self._transport.encoder.text(priority), delay=delay, evict=bool(evict))
        if key is not None:
            query["key"] = self._transport.encoder.key(key)
        method, headers = "POST" if key is None else "PUT", trace_headers(trace)
        result = await self._transport.ask(
            Request(method, self._path, query, self._transport.encoder.value(value), headers)
        )
        return result["key"] if key is None else key

    async def push_unique(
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
        query = parameters(
            key=self._transport.encoder.key(key),
            priority=self._transport.encoder.text(priority),
            delay=delay,
            unique=not unique_for,
            unique_for=unique_for,
        )
        return (await self._write("PUT", "", self._transport.encoder.value(value), trace_headers(trace), **query)).ok

    async def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        """Return the value of a job, or default if there is none."""
        return await self._read(default, strong, key=self._transport.encoder.key(key))

    async def delete(self, key: Any) -> Outcome:
        """Remove a job. The result's ok reports whether it existed."""
        return await self._write("DELETE", key=self._transport.encoder.key(key))

    async def retry(self, key: Any) -> Outcome:
        """Make a failed (dead-letter) or delayed job ready."""
        return await self._write("POST", "/retry", key=self._transport.encoder.key(key))

    def items(self, state: str = "", strong: bool = True) -> AsyncGenerator[dict[str, Any]]:
        """Yield jobs in dequeue order, with key, value, priority, state and attempts.

        state selects "ready", "delayed", "taken" or "failed" (dead letters). The queue adds enqueued, last_error,
        traceback and failed_at where they apply.
        """
        return self._pages("entries", strong, state=state)

    async def stats(self) -> dict[str, Any]:
        """Return the number of jobs in each state, and the other statistics that docs/reference/http-jobs.md lists."""
        return dict(await self._transport.ask(Request("GET", self._path + "/jobs/stats")))

    async def status(self, key: Any) -> dict[str, Any]:
        """Return the state of a job, with attempts and any last_error, traceback, until, finished_at and result.

        The state is "ready", "delayed", "taken", "failed", "completed" or "unknown".
        """
        return await self._status(key, Lane.CALL, 0, self._transport.timeout)

    async def _status(self, key: Any, lane: Lane, wait: float, timeout: float) -> dict[str, Any]:
        request = Request(
            "GET",
            self._path + "/status",
            parameters(key=self._transport.encoder.key(key), wait=wait),
            timeout=timeout,
            extensible=True,
            download_timeout=wait + self._transport.timeout,
            wait=wait,
            heartbeat=wait > 0,
            lane=lane,
        )
        return dict(await self._transport.ask(request))

    async def _next_status(self, key: Any, turns: Wait, until: float, is_timed: bool) -> dict[str, Any]:
        """Poll through outages. If is_timed is set, the time "until" also limits the wait for servers."""
        transport = self._transport
        while True:
            try:
                lane, wait = await turns.next_poll(MAX_WAIT)
                left = max(until - time.monotonic(), 0) + transport.withdraw_timeout() if is_timed else math.inf
                return await self._status(key, lane, wait, min(wait + transport.timeout, left))
            except Error as e:
                if not is_temporary(e):
                    raise
                if time.monotonic() >= until:
                    if not is_timed:
                        raise
                    raise Error("deadline_exceeded", f"the state of the job {key} is not known: {e}") from e
                await transport.runtime.sleep(0.1)

    async def result(self, key: Any, timeout: float | None = None) -> Any:
        """Wait until a job is completed, and return what its handler has returned. The policy needs a result_ttl.

        Raise JobFailedError if the job becomes a dead letter. The code of any other Error is "not_found" if the queue
        does not know the key, and "deadline_exceeded" after timeout seconds.
        """
        until = time.monotonic() + (math.inf if timeout is None else timeout)
        with self._transport.wait_for(self._path + "/status", self._transport.encoder.key(key), until) as turns:
            return await self._result(key, turns, until, is_timed=bool(timeout and timeout > 0))

    async def _result(self, key: Any, turns: Wait, until: float, is_timed: bool) -> Any:
        while True:
            status = await self._next_status(key, turns, until, is_timed)
            if status["state"] == "completed":
                return status.get("result")
            if status["state"] == "failed":
                raise JobFailedError(key, status.get("last_error", ""), status.get("traceback", ""))
            if status["state"] == "unknown":
                message = f"the queue has no job {key}; it keeps completed jobs only for the policy's result_ttl"
                raise Error("not_found", status.get("last_error") or message, field="key")
            if time.monotonic() >= until:
                raise Error("deadline_exceeded", f"the job {key} is still {status['state']}")

    async def set_schedule(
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
        job = job_body(JobSpec(value, key, priority, delay, unique, unique_for))
        body = {"cron": cron, "time_zone": time_zone, "every": duration_string(every), "catch_up": catch_up, "job": job}
        await self._write("PUT", schedule_path(name), self._transport.encoder.value(body))

    async def schedules(self) -> list[dict[str, Any]]:
        """Return the stored schedules with their ticks, last_job and skip_reason; see docs/reference/jobs.md."""
        return list((await self._read(None, True, "/jobs/schedules"))["schedules"])

    async def pause_schedule(self, name: str) -> bool:
        """Pause a schedule, and return whether it exists. The ticks during the pause are skipped."""
        return (await self._write("POST", schedule_path(name) + "/pause")).ok

    async def resume_schedule(self, name: str) -> bool:
        """Resume a schedule, and return whether it exists."""
        return (await self._write("POST", schedule_path(name) + "/resume")).ok

    async def delete_schedule(self, name: str) -> bool:
        """Remove a schedule, and return whether it existed."""
        return (await self._write("DELETE", schedule_path(name))).ok

    async def pause(self) -> None:
        """Stop all workers from claiming jobs. The queue still accepts jobs, and running jobs continue."""
        await self._write("POST", "/jobs/pause")

    async def resume(self) -> None:
        """Resume a paused queue."""
        await self._write("POST", "/jobs/resume")

    async def clear(self, forget_completed: bool = False) -> Outcome:
        """Remove all jobs. forget_completed also removes the results, and the keys that unique_for would skip."""
        return await self._write("POST", "/clear", forget_completed=forget_completed)

    async def purge(self, state: str) -> int:
        """Remove all jobs that are "ready", "delayed", "failed" or "completed", and return their number."""
        return int((await self._write("POST", f"/jobs/{quoted(state)}/purge")).value)

    async def retry_delayed(self) -> int:
        """Make all delayed jobs ready, and return their number."""
        return int((await self._write("POST", "/jobs/delayed/retry")).value)

    async def retry_many(self, keys: Iterable[Any]) -> int:
        """Make the failed and delayed jobs with these keys ready, and return their number."""
        return int(
            (await self._write("POST", "/jobs/bulk/retry", self._transport.encoder.value({"keys": list(keys)}))).value
        )

    async def delete_many(self, keys: Iterable[Any]) -> int:
        """Remove the jobs with these keys, and return their number."""
        return int(
            (await self._write("POST", "/jobs/bulk/delete", self._transport.encoder.value({"keys": list(keys)}))).value
        )


def schedule_path(name: str) -> str:
    return "/jobs/schedules/" + quoted(name)
