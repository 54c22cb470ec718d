"""Queues and their jobs. The blocking classes wrap these and document their methods."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import math
import time
import uuid
from collections.abc import AsyncGenerator, Awaitable, Iterable, Mapping
from types import TracebackType
from typing import Any, Callable, Protocol, TypeVar

from ._attempts import Request
from ._collections import AsyncCollection, Outcome
from ._config import JobPolicy, parse_policy, policy_body
from ._encoding import duration_string, encoded, key_string, parameters, plain_text, quoted
from ._errors import Error, JobFailedError, PermanentError, Snooze, error_message, is_temporary, logger
from ._job_pool import JobPool, PoolOptions
from ._job_spec import JobSpec, job_body
from ._leases import Claim
from ._pool import StopEvent
from ._runtime import AsyncFlag, Flag, Stopwatch, process_id
from ._transport import MAX_WAIT, WITHDRAW_TIMEOUT, ItemTransport, Transport


class AsyncTarget(Protocol):
    """A collection or a log."""

    _transport: Transport


_AsyncTarget = TypeVar("_AsyncTarget", bound=AsyncTarget)


class AsyncJob:
    """The asyncio form of Job, for an "async with" statement."""

    def __init__(self, claim: Claim, grant: Mapping[str, Any]) -> None:
        self._claim = claim
        self.key: Any = grant.get("key", grant.get("offset"))
        self.value: Any = grant.get("value")
        self.priority: Any = grant.get("priority")
        self.attempt: int = grant["attempt"]
        self.enqueued: str = grant.get("enqueued", grant.get("time", ""))
        self.last_error: str = grant.get("last_error", "")
        self.trace: dict[str, str] = grant.get("trace", {})
        self.keeps_result: bool = grant.get("keeps_result", False)
        self.lost = self.canceled = AsyncFlag(claim.lost)
        self._identity: str = grant.get("identity", "")

    def exactly_once(self, target: _AsyncTarget, step: str) -> _AsyncTarget:
        if not self._identity:
            message = "the job has no identity: it is not the item of a log, or a node is down or not upgraded"
            raise Error("failed_precondition", message)
        bound = copy.copy(target)
        bound._transport = ItemTransport(target._transport.cluster, {"item": self._identity, "step": step})
        return bound

    async def done(self, result: Any = None) -> None:
        if result is not None and self.keeps_result:
            await self.done_and_enqueue(result=result)
            return
        await self._claim.stop_renewing()
        await self._claim.ask("done")

    async def done_and_enqueue(self, *jobs: JobSpec, result: Any = None) -> list[Any]:
        keyed = [dataclasses.replace(job, key=uuid.uuid4().hex) if job.key is None else job for job in jobs]
        completion: dict[str, Any] = {"next": [job_body(job) for job in keyed]}
        if result is not None and self.keeps_result:
            completion["result"] = result
        body = encoded(completion)
        await self._claim.stop_renewing()
        try:
            await self._claim.ask("complete", None, body)
        except Error as e:
            if e.effect == "none" and e.code not in ("aborted", "unavailable"):  # The job is still claimed.
                await self._report(PermanentError(str(e)) if e.status == 413 else e)
            raise
        return [job.key for job in keyed]

    async def _succeed(self, result: Any) -> None:
        """Complete the job with what its handler has returned. A result that cannot be kept makes it a dead letter."""
        try:
            await self.done(result)
        except (TypeError, ValueError, RecursionError) as e:
            await self._report(PermanentError(f"cannot encode the job's result: {e}"))
        except Error as e:
            if e.status != 413:
                raise

    async def give_back(self, delay: float = 0) -> None:
        await self._claim.stop_renewing()
        await self._claim.ask("return", parameters(delay=delay))

    async def fail(self, error: object, permanent: bool = False) -> None:
        backoff = {} if permanent else {"backoff": "true"}
        await self._settle("fail", parameters(permanent=permanent), encoded(error_message(error)), 0, **backoff)

    async def snooze(self, delay: float) -> None:
        await self._settle("snooze", parameters(delay=max(delay, 0)), b"", max(delay, 0))

    async def _settle(self, action: str, query: dict[str, Any], body: bytes, delay: float, **optional: str) -> None:
        """Send an action. If it is not supported, release the job with the delay instead."""
        await self._claim.stop_renewing()
        try:
            await self._claim.ask(action, query, body, **optional)
        except Error as e:
            if e.code not in ("not_found", "failed_precondition"):
                raise
            if "permanent" in query:
                logger.warning("job %s cannot become a dead letter and will be released: %s", self.key, e)
            await self.give_back(delay)

    async def _report(self, error: BaseException | None) -> None:
        """Report an exception of the job's handler. None or an interruption releases the job without an attempt."""
        try:
            if isinstance(error, Snooze):
                await self.snooze(error.delay)
            elif isinstance(error, PermanentError):
                logger.warning("job %s failed permanently: %s", self.key, error)
                await self.fail(error, permanent=True)
            elif isinstance(error, Exception):
                await self.fail(error)
            elif self._claim.transport.cluster.legacy:
                await self.give_back()
            else:
                await self.snooze(0)
        except Error as e:  # The lease will expire, and the handler's exception is more important.
            logger.warning("cannot release job %s: %s", self.key, e)

    async def __aenter__(self) -> AsyncJob:
        if not self._claim.stopped.is_set():
            await self._claim.confirm()
        self._claim.start_renewing()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        if self._claim.stopped.is_set() or self._claim.owner != process_id():
            return None  # The job is already finished, or this is a forked child and the parent still works on it.
        if kind is None:
            await self.done()
            return None
        await self._report(error)
        return isinstance(error, (Snooze, PermanentError))


class AsyncJobSource:
    """The asyncio form of JobSource."""

    _transport: Transport
    _path: str  # has the routes "take" and "jobs/..."
    _take_query: Mapping[str, Any] = {}

    async def retry_failed(self) -> int:
        return int((await self._transport.ask(Request("POST", self._path + "/jobs/failed/retry")))["value"])

    async def purge_failed(self) -> int:
        return int((await self._transport.ask(Request("POST", self._path + "/jobs/failed/purge")))["value"])

    async def policy(self) -> JobPolicy:
        return parse_policy(await self._transport.ask(Request("GET", self._path + "/jobs/policy")))

    async def set_policy(self, policy: JobPolicy) -> None:
        path, body = self._path + "/jobs/policy", encoded(policy_body(policy))
        await self._transport.ask(Request("PUT", path, dict(self._take_query), body))

    async def take(self, wait: float = 0, lease: float = 30.0) -> AsyncJob | None:
        return await self._take(wait, lease, None)

    async def _take(self, wait: float, lease: float, stop: Flag | None) -> AsyncJob | None:
        transport, until = self._transport, time.monotonic() + wait
        query = {**self._take_query, **parameters(lease=lease)}
        while True:
            try:
                grant, age = await transport.claim(self._path + "/take", query, until, self._withdraw, stop)
            except Error as e:
                if e.status != 410:
                    raise
                logger.warning("%s: %s", self._path, e)  # A log has removed items before any worker took them.
                continue
            if grant is None:
                return None
            if (job := await self._accept(grant, age)) or time.monotonic() >= until:
                return job

    async def _accept(self, grant: Mapping[str, Any], age: Stopwatch) -> AsyncJob | None:
        """Return the job of a grant, or None if it must not start."""
        job = self._job(grant, age)
        try:
            await job._claim.confirm()
            if "error" not in grant:
                return job
            await job._report(PermanentError(grant["error"]))  # The server cannot render the item as JSON.
        except Error as e:
            logger.warning("skipping job %s: %s", job.key, e)
        except BaseException:
            with contextlib.suppress(Error):
                await self._withdraw(grant)
            raise
        return None

    def _job(self, grant: Mapping[str, Any], age: Stopwatch) -> AsyncJob:
        return AsyncJob(Claim(self._transport, self._path + "/jobs", grant, age), grant)

    async def _withdraw(self, grant: Mapping[str, Any]) -> None:
        await self._transport.ask(Request("POST", f"{self._path}/jobs/{grant['id']}/snooze", timeout=WITHDRAW_TIMEOUT))

    async def jobs(self, lease: float = 30.0) -> AsyncGenerator[AsyncJob, None]:
        while True:
            if job := await self.take(math.inf, lease):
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
    ) -> None:
        """See JobSource.run_pool. Each handler runs in a task, which is canceled when job.canceled is set.

        The pool drains when stop is set or when this coroutine is canceled. It installs no signal handlers.
        """
        options = PoolOptions(workers, lease, timeout, grace_period, processes, max_jobs_per_child)
        await JobPool(self, handler, options).run(stop)


class AsyncQueue(AsyncCollection, AsyncJobSource):
    """The asyncio form of Queue."""

    async def push(
        self, value: Any, key: Any = None, priority: Any = 0, delay: float = 0, trace: Mapping[str, str] | None = None
    ) -> Any:
        query = parameters(priority=plain_text(priority), delay=delay)
        if key is None:
            return (
                await self._transport.ask(Request("POST", self._path, query, encoded(value), trace_headers(trace)))
            )["key"]
        await self._write("PUT", "", encoded(value), trace_headers(trace), key=key_string(key), **query)
        return key

    async def push_unique(
        self,
        value: Any,
        key: Any,
        priority: Any = 0,
        delay: float = 0,
        trace: Mapping[str, str] | None = None,
        unique_for: float = 0,
    ) -> bool:
        query = parameters(
            key=key_string(key),
            priority=plain_text(priority),
            delay=delay,
            unique=not unique_for,
            unique_for=unique_for,
        )
        return (await self._write("PUT", "", encoded(value), trace_headers(trace), **query)).ok

    async def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        return await self._read(default, strong, key=key_string(key))

    async def delete(self, key: Any) -> Outcome:
        return await self._write("DELETE", key=key_string(key))

    async def retry(self, key: Any) -> Outcome:
        return await self._write("POST", "/retry", key=key_string(key))

    def items(self, state: str = "", strong: bool = True) -> AsyncGenerator[dict[str, Any], None]:
        return self._pages("entries", strong, state=state)

    async def stats(self) -> dict[str, Any]:
        return dict(await self._transport.ask(Request("GET", self._path + "/jobs/stats")))

    async def status(self, key: Any) -> dict[str, Any]:
        return await self._status(key, 0)

    async def _status(self, key: Any, wait: float) -> dict[str, Any]:
        query, timeout = parameters(key=key_string(key), wait=wait), wait + self._transport.timeout
        request = Request("GET", self._path + "/status", query, timeout=timeout, wait=wait, heartbeat=wait > 0)
        return dict(await self._transport.ask(request))

    async def result(self, key: Any, timeout: float | None = None) -> Any:
        until = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            try:
                status = await self._status(key, min(max(until - time.monotonic(), 0), MAX_WAIT))
            except Error as e:
                if not is_temporary(e) or time.monotonic() >= until:
                    raise
                await self._transport.runtime.sleep(0.1)
                continue
            if status["state"] == "completed":
                return status.get("result")
            if status["state"] == "failed":
                raise JobFailedError(key, status.get("last_error", ""))
            if status["state"] == "unknown":
                message = f"the queue has no job {key}; it keeps completed jobs only for the policy's result_ttl"
                raise Error("not_found", message, field="key")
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
        job = job_body(JobSpec(value, key, priority, delay, unique, unique_for))
        body = {"cron": cron, "time_zone": time_zone, "every": duration_string(every), "catch_up": catch_up, "job": job}
        await self._write("PUT", schedule_path(name), encoded(body))

    async def schedules(self) -> list[dict[str, Any]]:
        return list((await self._read(None, True, "/jobs/schedules"))["schedules"])

    async def pause_schedule(self, name: str) -> bool:
        return (await self._write("POST", schedule_path(name) + "/pause")).ok

    async def resume_schedule(self, name: str) -> bool:
        return (await self._write("POST", schedule_path(name) + "/resume")).ok

    async def delete_schedule(self, name: str) -> bool:
        return (await self._write("DELETE", schedule_path(name))).ok

    async def pause(self) -> None:
        await self._write("POST", "/jobs/pause")

    async def resume(self) -> None:
        await self._write("POST", "/jobs/resume")

    async def clear(self, forget_completed: bool = False) -> Outcome:
        return await self._write("POST", "/clear", forget_completed=forget_completed)

    async def purge(self, state: str) -> int:
        return int((await self._write("POST", f"/jobs/{quoted(state)}/purge")).value)

    async def retry_delayed(self) -> int:
        return int((await self._write("POST", "/jobs/delayed/retry")).value)

    async def retry_many(self, keys: Iterable[Any]) -> int:
        return int((await self._write("POST", "/jobs/bulk/retry", encoded({"keys": list(keys)}))).value)

    async def delete_many(self, keys: Iterable[Any]) -> int:
        return int((await self._write("POST", "/jobs/bulk/delete", encoded({"keys": list(keys)}))).value)


def schedule_path(name: str) -> str:
    return "/jobs/schedules/" + quoted(name)


def trace_headers(trace: Mapping[str, str] | None) -> dict[str, str]:
    return {name: trace[name] for name in ("traceparent", "tracestate", "baggage") if trace and name in trace}
