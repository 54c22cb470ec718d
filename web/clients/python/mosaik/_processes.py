"""Runs the handlers of jobs in child processes.

The parent sends each grant as a line of JSON. The child uses its own connections for the methods of the job and to
report a failure. It responds with lines of JSON: {"settling": true} before it settles the job, so that the parent stops
renewing the lease, and a last line with "value", which is the result if the parent has to complete the job.
A child that cannot continue sends "not_started" or "crashed" with the reason. It exits at the end of its input.
"""

import contextlib
import dataclasses
import json
import math
import selectors
import socket
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from ._callables import call_guarded, child_loop
from ._claimed_job import AsyncJob, JobClaimer
from ._encoding import encoded
from ._errors import Snooze, error_message, log_failure, logger
from ._fork_server import NOT_STARTED, ChildProcess, ForkServer, flush_output
from ._greenlets import stop_if_copied
from ._handlers import call_handler, complete_job, report_failure
from ._leases import Claim
from ._libraries import close_old_async_connections, detach_from_parent, finalize_child, flush_buffers
from ._orphans import JobStart
from ._runtime import POLL_INTERVAL, Flag, HandlerCanceledError, Stopwatch, exit_if_forked, process_id, run_blocking

_KILL_TIMEOUT = 1.0  # seconds to wait for a killed child, which may be stuck in the kernel
_CHILD_EXIT_TIMEOUT = 5.0  # seconds after which a child that was asked to exit is killed
_FORK_RETRY_DELAY = 1.0  # seconds by which a job is postponed if no child can be started


@dataclasses.dataclass(frozen=True)
class ChildProgram:
    """What each child runs."""

    source: JobClaimer
    handler: Callable[[AsyncJob], object]
    on_start: Callable[[], object] | None
    on_exit: Callable[[], object] | None


@dataclasses.dataclass
class _Child:
    process: ChildProcess
    jobs: int = 0  # that it has finished


class ProcessRunner:
    """Runs each handler in a child process of its own, and reuses the children. It is safe for concurrent use."""

    def __init__(self, program: ChildProgram, max_jobs: int | None, expired: Callable[[], bool]) -> None:
        """Start the fork server, which runs until close is called.

        A child is replaced after max_jobs jobs. Children that are exiting are killed when expired returns true.
        """
        self._expired = expired
        self._runtime, self._max_jobs = program.source._transport.runtime, max_jobs or math.inf
        self._idle: list[_Child] = []
        self._exiting: list[tuple[ChildProcess, float]] = []  # with their deadlines
        flush_buffers()  # Otherwise each child would write their contents again.
        self._server = ForkServer(lambda channel, start: _ChildWorker(program, channel).run(start))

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
            self._retire(child.process)
        return value

    def retire_idle(self) -> None:
        """Ask the idle children to exit."""
        with contextlib.suppress(IndexError):
            while True:
                self._retire(self._idle.pop().process)

    def _retire(self, process: ChildProcess) -> None:
        with contextlib.suppress(OSError):
            process.channel.shutdown(socket.SHUT_WR)
        self._exiting.append((process, time.monotonic() + _CHILD_EXIT_TIMEOUT))

    async def await_exits(self) -> None:
        """Wait for the children that were asked to exit, and kill those that take too long."""
        with contextlib.suppress(IndexError):
            while self._exiting:
                process, deadline = self._exiting.pop()
                with contextlib.closing(process):
                    wanted = {process.lifeline.fileno(): selectors.EVENT_READ}
                    while not process.has_exited():
                        if time.monotonic() >= deadline or self._expired():
                            logger.warning("killing a child process that did not exit in time")
                            break
                        await self._runtime.wait_sockets(wanted, POLL_INTERVAL)

    async def close(self) -> None:
        """End all children."""
        stop_if_copied()  # They belong to the parent.
        with contextlib.closing(self._server):
            self.retire_idle()
            await self.await_exits()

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
                        if "not_started" in message:
                            raise PoolBrokenError(f"a child process failed to start: {message['not_started']}")
                        if "crashed" in message:
                            raise ChildProcessError(f"the handler's process was ended by {message['crashed']}")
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

    def __init__(self, program: ChildProgram, channel: socket.socket) -> None:
        self._program, self._channel = program, channel
        self._runtime, self._owner = program.source._transport.runtime, process_id()

    def run(self, job_start: JobStart) -> None:
        started = False
        try:
            for line in self._channel.makefile("rb"):
                job_start.record()
                if not started:
                    detach_from_parent()
                    self._call_hook(self._program.on_start)
                    started = True
                result = self._complete(self._process(json.loads(line)))
                flush_output()
                exit_if_forked(self._owner)
                job_start.clear()
                self._channel.sendall(b'{"value":' + result + b"}\n")
        except BaseException as e:
            if self._owner != process_id():
                raise
            log_failure("a child process cannot continue", e)
            self._channel.sendall(encoded({"crashed" if started else "not_started": error_message(e)}) + b"\n")
            return
        if started:
            try:
                self._call_hook(self._program.on_exit)
            except Exception as e:
                log_failure("on_child_exit failed", e)
            finalize_child()

    def _complete[T](self, work: Awaitable[T]) -> T:
        return child_loop(self._owner).run_until_complete(work) if self._runtime.suspends else run_blocking(work)

    def _call_hook(self, hook: Callable[[], object] | None) -> None:
        if hook is not None:
            self._complete(call_guarded(self._runtime, hook, Flag()))

    async def _process(self, grant: Mapping[str, Any]) -> bytes:
        """Run the handler, and return its result as JSON."""
        job = self._program.source._job(grant, Stopwatch())
        claim = job._claim
        claim.lost.expire_after(Stopwatch(), math.inf)  # The parent kills this process if the job is lost.
        claim.stopped.listeners.add(self._announce_settling)
        try:
            if self._runtime.suspends:
                await close_old_async_connections()
            value = await call_handler(self._program.handler, job, Flag())
        except Exception as e:
            if self._owner == process_id():
                await report_failure(job, e)
            return b"null"
        try:
            return job._claim.transport.encoder.value(
                value if job.keeps_result and not claim.stopped.is_set() else None
            )
        except Exception:
            await complete_job(job, value)  # It reports that the value is not JSON.
            return b"null"

    def _announce_settling(self) -> None:
        if self._owner == process_id():
            self._channel.sendall(b'{"settling":true}\n')
