"""Queues and other sources of jobs. The blocking classes wrap these and document their methods."""

import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from typing import Any

from ._admission import Lane
from ._attempts import Request
from ._callables import check_callable
from ._claimed_job import AsyncJob, JobClaimer
from ._collections import AsyncCollection, Outcome
from ._config import JobPolicy, parse_policy, policy_body
from ._encoding import duration_string, encoded, parameters, quoted
from ._errors import Error, JobFailedError, is_temporary
from ._job_pool import JobPool, PoolOptions
from ._job_spec import JobSpec, job_body, trace_headers
from ._pool import StopEvent
from ._transport import MAX_WAIT
from ._waits import Wait


class AsyncJobSource(JobClaimer):
    """The asyncio form of JobSource."""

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

    async def jobs(self, lease: float = 30.0) -> AsyncGenerator[AsyncJob]:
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
        query = parameters(priority=self._transport.encoder.text(priority), delay=delay)
        if key is not None:
            query["key"] = self._transport.encoder.key(key)
        method, headers = "POST" if key is None else "PUT", trace_headers(trace)
        optional = parameters(evict=bool(evict))  # A server without this parameter always evicts.
        result = await self._transport.ask(
            Request(method, self._path, query, self._transport.encoder.value(value), headers, optional=optional)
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
        query = parameters(
            key=self._transport.encoder.key(key),
            priority=self._transport.encoder.text(priority),
            delay=delay,
            unique=not unique_for,
            unique_for=unique_for,
        )
        return (await self._write("PUT", "", self._transport.encoder.value(value), trace_headers(trace), **query)).ok

    async def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        return await self._read(default, strong, key=self._transport.encoder.key(key))

    async def delete(self, key: Any) -> Outcome:
        return await self._write("DELETE", key=self._transport.encoder.key(key))

    async def retry(self, key: Any) -> Outcome:
        return await self._write("POST", "/retry", key=self._transport.encoder.key(key))

    def items(self, state: str = "", strong: bool = True) -> AsyncGenerator[dict[str, Any]]:
        return self._pages("entries", strong, state=state)

    async def stats(self) -> dict[str, Any]:
        return dict(await self._transport.ask(Request("GET", self._path + "/jobs/stats")))

    async def status(self, key: Any) -> dict[str, Any]:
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
        job = job_body(JobSpec(value, key, priority, delay, unique, unique_for))
        body = {"cron": cron, "time_zone": time_zone, "every": duration_string(every), "catch_up": catch_up, "job": job}
        await self._write("PUT", schedule_path(name), self._transport.encoder.value(body))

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
        return int(
            (await self._write("POST", "/jobs/bulk/retry", self._transport.encoder.value({"keys": list(keys)}))).value
        )

    async def delete_many(self, keys: Iterable[Any]) -> int:
        return int(
            (await self._write("POST", "/jobs/bulk/delete", self._transport.encoder.value({"keys": list(keys)}))).value
        )


def schedule_path(name: str) -> str:
    return "/jobs/schedules/" + quoted(name)
