"""A claimed job, and the requests that claim one. Queues, worker groups and their pools build on this module."""

import contextlib
import copy
import dataclasses
import time
import uuid
from collections.abc import Mapping
from types import TracebackType
from typing import Any, Protocol

from ._downloads import JobDownload
from ._encoding import encoded, parameters
from ._errors import (
    Error,
    PermanentError,
    Snooze,
    error_message,
    is_interruption,
    is_permanent,
    log_failure,
    logger,
    response_error,
)
from ._existence import Existence
from ._failures import failure_traceback, worker_header
from ._job_spec import JobSpec, job_body, trace_headers
from ._leases import Claim
from ._request import Delivery, Request
from ._runtime import AsyncFlag, Flag, Stopwatch, process_id
from ._steps import StepUses
from ._transport import Transport


class AsyncTarget(Protocol):
    """A collection or a log."""

    _transport: Transport


def _rejects_result(error: Error) -> bool:
    """Return whether the error of a completion without next jobs means that its result cannot be stored."""
    return error.status == 413 or error.code == "invalid_argument"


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
        self.traceback: str = grant.get("traceback", "")
        self.trace: dict[str, str] = grant.get("trace", {})
        self.keeps_result: bool = grant.get("keeps_result", False)
        self.lost = self.canceled = AsyncFlag(claim.lost)
        self._steps = StepUses()

    def step[T: AsyncTarget](self, target: T, name: str) -> T:
        """Return a collection or a log for one write. It happens once, and every retry gets its first outcome.

            number = job.step(counters, "number").add("invoice")  # with await in asyncio

        The name has 1 to 256 bytes; in a loop, include a stable id. Any thread can write while the handler or the
        "with" block is running. See also StepReusedError, AlreadyFinishedError and docs/guide/exactly-once.md.
        """
        query = {"claim": self._claim.path, "step": name, **self._item_query()}
        return self._steps.bind(target, query)

    async def id(self) -> str:
        """Request an ID that is the same in all attempts and differs for every other job, even one with the same key.

        Use it as the idempotency key for an external API.
        """
        path = self._claim.path + "/stable-id"
        request = Request("POST", path, self._item_query(), delivery=Delivery.REPEATABLE)
        return str((await self._claim.transport.ask(request))["stable_id"])

    def _item_query(self) -> dict[str, str]:
        grant = self._claim.grant
        return {"item_time": grant["time"]} if "time" in grant else {}

    async def done(self, result: Any = None) -> None:
        """Complete the job, which removes it from the queue. Fails with the code "aborted" if the job was lost.

        The result is ignored unless keeps_result is set, because the policy has a result_ttl; see Queue.result.
        """
        self._steps.check()
        if result is not None and self.keeps_result:
            await self.done_and_enqueue(result=result)
            return
        await self._claim.end("done")

    async def done_and_enqueue(self, *jobs: JobSpec, result: Any = None) -> list[Any]:
        """Complete the job and add the next jobs to the same queue in one atomic write. Return their keys.

        The next jobs get this job's trace.
        If the server rejects the write, for example because the queue is full, that error is a failed attempt.
        """
        self._steps.check()
        keyed = [dataclasses.replace(job, key=uuid.uuid4().hex) if job.key is None else job for job in jobs]
        completion: dict[str, Any] = {"next": [job_body(job) for job in keyed]}
        if result is not None and self.keeps_result:
            completion["result"] = result
        body, headers = self._claim.transport.encoder.value(completion), trace_headers(self.trace if jobs else None)
        try:
            await self._claim.end("complete", body=body, headers=headers)
        except Error as e:
            if e.effect == "none" and e.code not in ("aborted", "unavailable"):  # The job is still claimed.
                unstorable = e.status == 413 or (not jobs and _rejects_result(e))
                await self._report(PermanentError(str(e)) if unstorable else e)
            raise
        return [job.key for job in keyed]

    async def _succeed(self, result: Any) -> None:
        """Complete the job with what its handler has returned. A result that cannot be kept makes it a dead letter."""
        try:
            await self.done(result)
        except Error as e:
            if not _rejects_result(e):
                raise
            if e.effect == "applied":  # The server has made the dead letter.
                logger.error("job %s failed permanently: %s", self.key, e)
        except Exception as e:  # Encoding can run the program's code, such as the method items of a dict.
            if self._claim.stopped.is_set():
                raise
            await self._report(PermanentError(f"cannot encode the job's result: {e}"))

    async def give_back(self, delay: float = 0) -> None:
        """Release the job, so that it can be claimed again after delay seconds."""
        await self._claim.end("return", parameters(delay=delay))

    async def fail(self, error: object, permanent: bool = False) -> None:
        """Report a failed attempt with an exception or a message.

        The queue records the error and retries the job according to its policy. A permanent error
        makes the job a dead letter.
        """
        message = error_message(error)
        failure = {"message": message, "traceback": failure_traceback(error, message)}
        await self._claim.end("fail", parameters(permanent=permanent, backoff=not permanent), encoded(failure))

    async def snooze(self, delay: float) -> None:
        """Postpone the job by delay seconds. The attempt does not count."""
        await self._claim.end("snooze", parameters(delay=max(delay, 0)))

    async def _report(self, error: BaseException | None) -> None:
        """Report an exception of the job's handler. None or an interruption releases the job without an attempt."""
        try:
            if isinstance(error, Snooze):
                await self._report_snooze(error)
            elif error is not None and is_permanent(error):
                log_failure("job %s failed permanently: %s", error, self.key, error)
                await self.fail(error, permanent=True)
            elif isinstance(error, Exception):
                await self.fail(error)
            else:
                await self.snooze(0)
        except Error as e:  # The lease will expire, and the handler's exception is more important.
            logger.warning("cannot release job %s: %s", self.key, e)

    async def _report_snooze(self, snooze: Snooze) -> None:
        """Postpone the job, or fail the attempt if the delay is invalid."""
        try:
            await self.snooze(snooze.delay)
        except (Error, AttributeError, TypeError, ValueError, OverflowError) as e:
            if isinstance(e, Error) and e.code != "invalid_argument":
                raise
            invalid = TypeError(f"the delay of {snooze!r} is too large or is not a finite number of seconds")
            log_failure("attempt %d of job %s failed", invalid, self.attempt, self.key)
            await self.fail(invalid.with_traceback(snooze.__traceback__))

    async def __aenter__(self) -> AsyncJob:
        try:
            if not self._claim.stopped.is_set():
                await self._claim.confirm()
            self._claim.start_renewing()
        except BaseException as e:
            if not isinstance(e, Exception):
                await self._leave(e)
            raise
        self._steps.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        try:
            self._steps.__exit__(kind, error, trace)
        except Error as reused:
            await self._leave(reused)
            raise
        return await self._leave(error)

    async def _leave(self, error: BaseException | None) -> bool | None:
        """Settle the job at the end of its block, and return whether the exception is handled."""
        if self._claim.stopped.is_set() or self._claim.owner != process_id():
            return None  # The job is already finished, or this is a forked child and the parent still works on it.
        if error is None:
            await self.done()
            return None
        self._claim.interrupted = is_interruption(error)
        await self._report(error)
        return isinstance(error, (Snooze, PermanentError))


class JobClaimer:
    """Claims the jobs of a queue or of a worker group. It is the part of AsyncJobSource that a pool uses."""

    _transport: Transport
    _path: str  # has the routes "take" and "jobs/..."
    _take_query: Mapping[str, Any] = {}
    _existence: Existence | None = None  # of a worker group

    def _for_run(self) -> JobClaimer:
        """Return a copy for one pool or loop, which creates a worker group only with its first request."""
        source = copy.copy(self)
        source._existence = Existence() if self._existence else None
        return source

    def _report_loss(self, loss: Mapping[str, Any]) -> None:
        """Raise or log that a log has removed items before any worker took them."""
        raise response_error(410, loss)

    async def _take(self, wait: float, lease: float, stop: Flag | None) -> AsyncJob | None:
        transport, until = self._transport, time.monotonic() + wait
        query = {**self._take_query, **parameters(lease=lease)}
        while True:
            renew = JobDownload(transport, self._path, lease).on_progress
            try:
                grant, age = await transport.claim(
                    self._path + "/take",
                    query,
                    until,
                    self._withdraw,
                    stop,
                    worker_header(),
                    on_progress=renew,
                    existence=self._existence,
                )
            except Error as e:
                if e.status != 410:
                    raise
                self._report_loss(e._body)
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
        path = f"{self._path}/jobs/{grant['id']}/snooze"
        await self._transport.clean_up(Request("POST", path))
