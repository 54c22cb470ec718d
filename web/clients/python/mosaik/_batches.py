"""Completes and claims the jobs of several workers in one request, while a queue or a worker group has a backlog."""

import collections
import dataclasses
import json
import math
import time
import uuid
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from ._backoff import Backoff
from ._claimed_job import AsyncJob, JobClaimer
from ._downloads import MAX_BATCH, JobDownload
from ._encoding import encoded, parameters
from ._errors import Error, is_temporary, logger
from ._failures import worker_header
from ._handlers import complete_job
from ._request import Affinity, Delivery, Request, StoppedError
from ._runtime import Flag, Latch, Stopwatch

_MAX_BATCHED_RESULT = 4096  # bytes
_MAX_BATCHED_CONTAINERS = 256  # lists and dicts of a result, so that a batch stays below the recursion limit
_BATCH_LINGER = 0.002  # seconds for which a batch waits for the workers that the previous batch has served
_BATCH_RETRY_DELAY = 60.0  # seconds without batches after a server has rejected one
_MAX_BATCH_REJECTIONS = 8  # after which the claims of a batch that may have been applied are left to expire
_PIPELINE_DEPTH = 8  # batches per round trip to a distant server, and also the limit for those in flight


@dataclasses.dataclass
class _Waiter:
    served: Latch
    claimed: tuple[Any, Stopwatch] | None = None
    loss: Mapping[str, Any] | None = None  # the items that a log has removed before any worker took them


class _Sender:
    """Has one batch in flight at a time. A claim is identified by worker, its index and its sequence number."""

    def __init__(self) -> None:
        self.worker, self.sequences = uuid.uuid4().hex, [0] * MAX_BATCH
        self.join: Callable[[], Awaitable[None]] | None = None  # of a batch that was sent concurrently
        self.busy = False  # until that batch is complete

    async def wait_idle(self) -> None:
        if self.join:
            await self.join()
            self.join = None


class JobBatcher:
    """Claims jobs only for idle workers. It is safe for concurrent use.

    Batches overlap if the server is distant, or if one batch cannot serve all workers.
    """

    def __init__(self, source: JobClaimer, workers: int, lease: float, draining: Flag) -> None:
        transport = source._transport
        self._transport, self._path, self._lease, self._draining = transport, source._path, lease, draining
        self._source = source
        self._near_depth = min(math.ceil(workers / MAX_BATCH), _PIPELINE_DEPTH)  # batches in flight to a near server
        self._query = {**source._take_query, **parameters(lease=lease)}
        self.backlog = 0  # the number of ready jobs that a server has reported last
        self._senders = collections.deque(_Sender() for _ in range(_PIPELINE_DEPTH))  # least recently used first
        self._waiters: collections.deque[_Waiter] = collections.deque()
        self._finished: collections.deque[tuple[AsyncJob, object]] = collections.deque()
        self._wake, self._wanted = Flag(), 1  # the sender is woken once this many workers are waiting
        self._closed, self._rejected_at = False, -math.inf
        self._join: Callable[[], Awaitable[None]] = transport.runtime.spawn(self._send_all(), "mosaik batches")

    def note_backlog(self, grant: Mapping[str, Any]) -> None:
        """Start the batches if the response to a take reports further jobs. A worker group does not count them."""
        ready = MAX_BATCH if grant.get("more") else grant.get("ready", 0)
        if ready and ready != self.backlog and time.monotonic() > self._rejected_at + _BATCH_RETRY_DELAY:
            self.backlog = ready
            self._wake.set()

    async def take(self) -> tuple[Any, Stopwatch] | None:
        """Return a grant and the greatest age of its lease, or None if the next batch has no job for this worker."""
        waiter = _Waiter(self._transport.runtime.latch())
        self._waiters.append(waiter)
        if len(self._waiters) >= self._wanted:
            self._wake.set()
        while not await waiter.served.wait():
            pass
        if waiter.loss:
            self._source._report_loss(waiter.loss)
        return waiter.claimed

    async def complete(self, job: AsyncJob, value: object) -> None:
        """Complete a job with the next batch, or separately."""
        result = _batched_result(job, value) if self.backlog and not self._draining.is_set() else None
        if result is None:
            await complete_job(job, value)
            return
        await job._claim.stop_renewing()
        # The program may still change the original.
        self._finished.append((job, None if result == b"null" else json.loads(result)))
        if self._wanted == 1 and not self.backlog:  # The worker will not join the next batch.
            self._wake.set()

    async def close(self) -> None:
        """Send the remaining completions."""
        self._closed = True
        self._wake.set()
        await self._join()
        for sender in self._senders:
            await sender.wait_idle()

    def _finished_ids(self) -> list[str]:
        return [job._claim.grant["id"] for job, _ in self._finished.copy()]

    async def _send_all(self) -> None:
        runtime, link = self._transport.runtime, self._transport.cluster.link
        while True:
            self._wake.clear()
            if not (self._waiters or self._finished):
                if self._closed:
                    return
                # During a backlog, a completion does not wake the sender.
                await runtime.wait_flag(self._wake, 0.1 if self.backlog else math.inf)
                continue
            is_distant, idle = link.was_always_distant(), [s for s in self._senders if not s.busy]
            if len(self._senders) - len(idle) >= (_PIPELINE_DEPTH if is_distant else self._near_depth):
                await runtime.wait_flag(self._wake, math.inf)
                continue
            sender = idle[0]
            await sender.wait_idle()
            waiters = [self._waiters.popleft() for _ in range(min(len(self._waiters), MAX_BATCH))]
            finished = [self._finished.popleft() for _ in range(min(len(self._finished), MAX_BATCH))]
            if (
                is_distant or self._near_depth > 1
            ):  # A worker that has missed this batch must not wait for its response.
                sender.busy = True
                sender.join = runtime.spawn(self._send_concurrently(sender, waiters, finished), "mosaik batch")
                self._senders.remove(sender)
                self._senders.append(sender)
                if is_distant:
                    await runtime.wait_flag(self._draining, link.round_trip() / _PIPELINE_DEPTH)
                continue
            try:
                remaining = await self._send(sender, waiters, finished)
            finally:
                self._wanted = min(len(self._waiters) + len(waiters), MAX_BATCH) if self.backlog else 1
                self._wake.clear()
                for waiter in waiters:
                    waiter.served.set()
            for job, value in remaining:
                await complete_job(job, value)
            if self.backlog and len(self._waiters) < self._wanted:
                await runtime.wait_flag(self._wake, _BATCH_LINGER)
            self._wanted = 1

    async def _send_concurrently(
        self, sender: _Sender, waiters: list[_Waiter], finished: list[tuple[AsyncJob, object]]
    ) -> None:
        try:
            try:
                remaining = await self._send(sender, waiters, finished)
            finally:
                for waiter in waiters:
                    waiter.served.set()
            for job, value in remaining:
                await complete_job(job, value)
        finally:
            sender.busy = False
            self._wake.set()  # The backlog may have changed too.

    async def _send(
        self, sender: _Sender, waiters: list[_Waiter], finished: list[tuple[AsyncJob, object]]
    ) -> list[tuple[AsyncJob, object]]:
        """Send one batch, and return the completions that must be sent separately."""
        count = 0 if self._draining.is_set() else min(len(waiters), self.backlog)
        if not (count or finished):
            return []
        take = [n + 1 for n in sender.sequences[:count]]
        sender.sequences[:count] = take
        body = {"worker": sender.worker, "take": take, "done": [_completion(*f) for f in finished]}
        request = Request(
            "POST",
            self._path + "/jobs/batch",
            self._query,
            encoded(body),
            worker_header(),
            delivery=Delivery.REPEATABLE,
            stop=None if finished else self._draining,
            linger=self._transport.withdraw_timeout(),
            on_progress=JobDownload(self._transport, self._path, self._lease, self._finished_ids).on_progress,
        )
        age, backoff, repeated = Stopwatch(), Backoff(), False
        may_have_claims, rejections = False, 0
        existence = self._source._existence
        while True:
            request.query = {**self._query, **(existence.query() if existence else {})}
            try:
                response = await self._transport.send(request)
                break
            except StoppedError:
                return []
            except Error as e:
                may_have_claims = may_have_claims or (count > 0 and e.effect == "unknown")
                if not is_temporary(e):
                    rejections += 1
                    # Meanwhile, nothing renews the leases of the finished jobs.
                    is_late = bool(finished or self._finished) and age.elapsed() > self._lease / 4
                    must_complete = is_late or self._draining.is_set()
                    if not may_have_claims or must_complete or rejections > _MAX_BATCH_REJECTIONS:
                        self.backlog, self._rejected_at = 0, time.monotonic()
                        return finished  # The separate requests report the error, unless only batches are affected.
                    # Another server may return the claims that an attempt without a response has made.
                    request.affinity = Affinity(rejections % len(self._transport.cluster.servers))
                elif self._draining.is_set():
                    for job, _ in finished:
                        logger.warning("job %s may run again: %s", job.key, e)
                    return []
                repeated = True
                await self._transport.runtime.wait_flag(self._draining, backoff.delay(e))
        if count:
            self.backlog = response.value["ready"]
            waiters[0].loss = response.value.get("trimmed")
        for waiter, grant in zip(waiters, response.value["jobs"], strict=False):
            waiter.claimed = grant, age
        # After a repetition, a job that is not held has most likely been completed by the first attempt.
        settled = ("completed", "lost") if repeated or response.repeated else ("completed",)
        return [f for f, outcome in zip(finished, response.value["done"], strict=False) if outcome not in settled]


def _completion(job: AsyncJob, value: object) -> dict[str, object]:
    return {"id": job._claim.grant["id"]} if value is None else {"id": job._claim.grant["id"], "result": value}


def _batched_result(job: AsyncJob, value: object) -> bytes | None:
    """Return the result as JSON, or None if it needs a separate request."""
    if value is None or not job.keeps_result:
        return b"null"
    try:
        result = job._claim.transport.encoder.value(value)
    except Exception:
        return None
    fits = len(result) <= _MAX_BATCHED_RESULT and result.count(b"[") + result.count(b"{") <= _MAX_BATCHED_CONTAINERS
    return result if fits else None
