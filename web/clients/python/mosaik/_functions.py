"""Serves a function to callers in any language."""

import dataclasses
import time
from collections.abc import Callable
from typing import Any

from ._backoff import Backoff
from ._callables import call_guarded, check_callable
from ._encoding import parameters, quoted
from ._errors import Error, error_message, is_missing, is_temporary, log_failure, logger
from ._failures import worker_header
from ._leases import Claim
from ._libraries import usable_connections
from ._pool import PollLimit, Pool, StopEvent, handler_flag
from ._request import Delivery, Request
from ._runtime import Flag, HandlerCanceledError, Stopwatch, exit_if_forked, process_id
from ._shutdown import Shutdown
from ._transport import MAX_WAIT, Transport

# The duration of a poll in seconds. A stopping worker waits for its polls, because a call may be on its way.
_CALL_WAIT = 1.0

# The codes of the errors that a cancellation can explain.
_CANCELLATION_CODES = ("canceled", "unknown", "deadline_exceeded", "aborted", "internal", "unavailable")


@dataclasses.dataclass
class _Call:
    claim: Claim
    argument: Any
    timeout: float | None  # seconds until the caller's deadline


class FunctionServer:
    """Polls for the calls of one function, and sends their results."""

    def __init__(self, transport: Transport, name: str, function: Callable[[Any], object]) -> None:
        check_callable("the function", function, allow_async=transport.runtime.suspends)
        shutdown = Shutdown(transport.cluster.link)
        self._pool: Pool[_Call] = Pool(
            transport.runtime, shutdown, self._take, self._process, lambda call: self._send(call, {"declined": True})
        )
        self._transport, self._name, self._function = Transport(transport.cluster, shutdown), name, function
        self._path = "functions/" + quoted(name)
        self._polls = PollLimit(transport.runtime)

    async def run(self, workers: int, grace_period: float, stop: StopEvent | None) -> None:
        await self._pool.run(workers, grace_period, stop)

    async def _take(self, draining: Flag) -> _Call | None:
        async with self._polls:
            return None if draining.is_set() else await self._poll(draining)

    async def _poll(self, draining: Flag) -> _Call | None:
        transport, backoff = self._transport, Backoff()
        request = Request(
            "POST",
            self._path + "/take",
            parameters(wait=_CALL_WAIT),
            headers=worker_header(),
            delivery=Delivery.REPEATABLE,
            timeout=MAX_WAIT + transport.timeout,
            extensible=True,
            wait=_CALL_WAIT,
            heartbeat=True,
            stop=draining,
            linger=_CALL_WAIT + transport.withdraw_timeout(),
        )
        while True:
            try:
                grant = await transport.ask(request)
                break
            except Error as e:
                if not is_temporary(e):
                    raise
                await transport.runtime.wait_flag(draining, backoff.delay(e))
        if grant is None:
            return None
        # The lease only detects dead workers, and a call never moves to another one, so it can count from the response.
        claim = Claim(transport, self._path + "/calls", grant, Stopwatch(), fixed=True)
        return _Call(claim, grant.get("argument"), grant["timeout_ms"] / 1000 if "timeout_ms" in grant else None)

    async def _process(self, call: _Call, aborted: Flag) -> None:
        canceled = handler_flag(call.claim.lost, aborted, call.timeout)
        call.claim.start_renewing()
        try:
            self._pool.handler_started(call)
            try:
                with usable_connections(runtime := self._transport.runtime):
                    value = await call_guarded(runtime, lambda: self._function(call.argument), canceled)
            finally:
                self._pool.handler_ended(call)
            exit_if_forked(call.claim.owner)
            await self._send(call, {"value": value})
        except BaseException as e:
            if call.claim.owner != process_id():  # The function has forked, and the parent sends its result.
                raise
            if isinstance(e, Error):
                error = {"code": e.code if isinstance(e.code, str) else "unknown", "message": error_message(e.message)}
            elif isinstance(e, HandlerCanceledError):
                error = {
                    "code": "deadline_exceeded" if time.monotonic() >= canceled.deadline else "canceled",
                    "message": str(e),
                }
            else:
                log_failure("the function %s failed", e, self._name)
                error = {"code": "unknown", "message": error_message(e)}
            interrupted = (aborted.is_set() or not isinstance(e, Exception)) and error["code"] in _CANCELLATION_CODES
            await self._send(call, {"interrupted": True} if interrupted else {"error": error})
            if not isinstance(e, Exception):
                raise
        finally:
            canceled.detach()
            await call.claim.stop_renewing()

    async def _send(self, call: _Call, result: dict[str, Any]) -> None:
        """Send a result. If the server rejects it, send the reason instead."""
        claim = call.claim
        request = Request(
            "POST",
            claim.path + "/result",
            body=self._transport.encoder.value(result),
            delivery=Delivery.REPEATABLE,
            timeout=claim.duration,
            extensible=True,
        )
        try:
            await self._transport.send(request)
        except Error as e:
            rejected = {"error": {"code": "internal", "message": f"the function's result was rejected: {e}"}}
            if e.status in (400, 413) and result.get("error", {}).get("code") != "internal":
                await self._send(call, rejected)
            elif not is_missing(e):  # A missing call was canceled, or an earlier attempt has delivered the result.
                logger.warning("cannot send a result of the function %s: %s", self._name, e)
