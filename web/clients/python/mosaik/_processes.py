"""Runs the handlers of jobs in child processes.

The parent sends each grant as a line of JSON. The child uses its own connections for the methods of the job and to
report a failure. It responds with lines of JSON: {"settling": true} before it settles the job, so that the parent stops
renewing the lease, and a last line with "value", which is the result if the parent has to complete the job.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import math
import os
import selectors
import socket
import time
from collections.abc import Awaitable, Mapping
from typing import Any, Callable

from ._claimed_job import AsyncJob, JobClaimer
from ._encoding import encoded
from ._errors import Snooze, logger
from ._fork_server import NOT_STARTED, ChildProcess, ForkServer, flush_output
from ._handlers import call_handler, complete_job, report_failure
from ._leases import Claim
from ._runtime import POLL_INTERVAL, Flag, HandlerCanceledError, Stopwatch, process_id, run_blocking

_KILL_TIMEOUT = 1.0  # seconds to wait for a killed child, which may be stuck in the kernel
_FORK_RETRY_DELAY = 1.0  # seconds by which a job is postponed if no child can be started


@dataclasses.dataclass
class _Child:
    process: ChildProcess
    jobs: int = 0  # that it has finished


class ProcessRunner:
    """Runs each handler in a child process of its own, and reuses the children. It is safe for concurrent use."""

    def __init__(self, source: JobClaimer, handler: Callable[[AsyncJob], object], max_jobs: int | None) -> None:
        """A child is replaced after max_jobs jobs."""
        self._runtime, self._max_jobs = source._transport.runtime, max_jobs or math.inf
        self._server = ForkServer(lambda channel: _ChildWorker(source, handler, channel).run())
        self._idle: list[_Child] = []

    async def run(self, job: AsyncJob, canceled: Flag) -> object:
        """Return the handler's result. Kill the child when canceled is set, and raise HandlerCanceledError."""
        child = self._acquire()
        try:
            value = await self._exchange(child.process, job._claim, canceled)
        except BaseException:
            await self._discard(child.process)
            raise
        child.jobs += 1
        if child.jobs < self._max_jobs:
            self._idle.append(child)
        else:
            child.process.close()
        return value

    def close(self) -> None:
        """Kill all children."""
        while self._idle:
            self._idle.pop().process.close()
        self._server.close()

    def _acquire(self) -> _Child:
        with contextlib.suppress(IndexError):
            while (child := self._idle.pop()).process.has_exited():
                logger.warning("an idle child process %s", child.process.exit_reason())
                child.process.close()
            return child
        try:
            return _Child(self._server.start_child())
        except OSError as e:
            raise PoolBrokenError(str(e)) from e

    async def _discard(self, process: ChildProcess) -> None:
        """Kill a child, and wait for it, so that its job does not start again while it is running."""
        with contextlib.closing(process):
            process.kill()
            await self._runtime.wait_sockets({process.lifeline.fileno(): selectors.EVENT_READ}, _KILL_TIMEOUT)

    async def _exchange(self, process: ChildProcess, claim: Claim, canceled: Flag) -> object:
        channel, lifeline = process.channel.fileno(), process.lifeline.fileno()
        unsent, received = memoryview(json.dumps(claim.grant).encode() + b"\n"), bytearray()
        wanted = {lifeline: selectors.EVENT_READ, channel: selectors.EVENT_READ}
        while True:
            if unsent:
                unsent = _send_some(process.channel, unsent)
                wanted[channel] = selectors.EVENT_WRITE if unsent else selectors.EVENT_READ
            timeout = min(max(canceled.deadline - time.monotonic(), 0), POLL_INTERVAL)
            ready = await self._runtime.wait_sockets(wanted, timeout)
            if channel in ready and not unsent:
                data = _receive_some(process.channel)
                if not data:  # The exit reason follows.
                    del wanted[channel]
                received += data
                if data.endswith(b"\n"):
                    for message in map(json.loads, received.splitlines()):
                        if "value" in message:
                            return message["value"]
                        await claim.stop_renewing()
                    received.clear()
            elif lifeline in ready:
                raise _exit_error(process.exit_reason())
            elif canceled.is_set():
                raise HandlerCanceledError("the handler's process was killed because the job was lost")


class PoolBrokenError(OSError):
    """The pool cannot start child processes any more."""


def _exit_error(reason: str) -> Exception:
    if reason.startswith(NOT_STARTED):
        logger.warning("a child process %s", reason)
        return Snooze(_FORK_RETRY_DELAY)
    return ChildProcessError(f"the handler's process {reason}")


def _send_some(channel: socket.socket, data: memoryview) -> memoryview:
    """Return what remains to be sent, which is nothing if the child has exited."""
    try:
        return data[channel.send(data) :]
    except BlockingIOError:
        return data
    except OSError:
        return data[:0]


def _receive_some(channel: socket.socket) -> bytes:
    try:
        return channel.recv(1 << 16)
    except ConnectionError:
        return b""


class _ChildWorker:
    """The program of a child process."""

    def __init__(self, source: JobClaimer, handler: Callable[[AsyncJob], object], channel: socket.socket) -> None:
        self._source, self._handler, self._channel = source, handler, channel
        self._owner = process_id()

    def run(self) -> None:
        complete: Callable[[Awaitable[bytes]], bytes] = run_blocking
        if self._source._transport.runtime.suspends:
            loop = asyncio.new_event_loop()
            asyncio.set_event_loop(loop)
            complete = loop.run_until_complete
        for line in self._channel.makefile("rb"):
            result = complete(self._process(json.loads(line)))
            flush_output()
            if self._owner != process_id():  # The handler has forked, and has returned in both processes.
                os._exit(0)
            self._channel.sendall(b'{"value":' + result + b"}\n")

    async def _process(self, grant: Mapping[str, Any]) -> bytes:
        """Run the handler, and return its result as JSON."""
        job = self._source._job(grant, Stopwatch())
        claim = job._claim
        claim.lost.expire_after(Stopwatch(), math.inf)  # The parent kills this process if the job is lost.
        claim.stopped.listeners.add(self._announce_settling)
        try:
            value = await call_handler(self._handler, job, Flag())
        except Exception as e:
            if self._owner == process_id():
                await report_failure(job, e)
            return b"null"
        try:
            return encoded(value if job.keeps_result and not claim.stopped.is_set() else None)
        except (TypeError, ValueError, RecursionError):
            await complete_job(job, value)  # It reports that the value is not JSON.
            return b"null"

    def _announce_settling(self) -> None:
        if self._owner == process_id():
            self._channel.sendall(b'{"settling":true}\n')
