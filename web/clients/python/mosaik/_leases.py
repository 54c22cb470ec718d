"""The renewal and the end of leases."""

import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from ._admission import Lane
from ._backoff import Backoff
from ._encoding import parameters
from ._errors import Error, is_temporary, logger
from ._request import Delivery, Request, StoppedError
from ._runtime import POLL_INTERVAL, Flag, Stopwatch, process_id
from ._transport import Transport

_LEASE_SAFE_FRACTION = 0.9  # fraction of a lease after which it counts as lost; the rest gives the program time to stop


class Claim:
    """A job, a lock or a function call that this process holds under a lease, which it renews.

    The lease is counted from the request that obtained or renewed it, because the response can be delayed indefinitely.
    The time for which a server reports that the request has waited for a job does not count.
    """

    def __init__(
        self, transport: Transport, path: str, grant: Mapping[str, Any], age: Stopwatch, fixed: bool = False
    ) -> None:
        """path is the parent of the grant's ID. If fixed is set, renewals do not state the duration."""
        self.transport, self.path = transport, f"{path}/{grant['id']}"
        self.grant = grant
        self.duration: float = grant["lease_ms"] / 1000
        self.lost = Flag()  # set before another process can get the claim
        self.stopped = Flag()
        self.interrupted = False  # the holder was canceled or has timed out, so end must not delay it for long
        self.owner = process_id()  # the process that renews the lease
        self._fixed = fixed
        self._join: Callable[[], Awaitable[None]] | None = None
        self._count_from(age)

    async def end(
        self,
        action: str,
        query: dict[str, Any] | None = None,
        body: bytes = b"",
        headers: dict[str, str] | None = None,
    ) -> None:
        """Stop the renewals, and send the request that ends the claim, such as "done". An interruption repeats it."""
        path = f"{self.path}/{action}"
        request = Request("POST", path, query or {}, body, headers or {}, lane=Lane.RELEASE)
        if self.interrupted:
            return await self._end_soon(request)
        try:
            await self.stop_renewing()
            await self.transport.send(request)
        except Error, GeneratorExit:
            raise
        except BaseException:
            with contextlib.suppress(Error):  # The first request may have been applied. Otherwise the lease expires.
                await self._end_soon(request)
            raise

    async def _end_soon(self, request: Request) -> None:
        async def end() -> None:
            await self.stop_renewing()
            await self.transport.clean_up(request)

        self.stopped.set()
        if self.owner == process_id():  # The interruption of a forked child must not end its parent's claim.
            await self.transport.runtime.shield(end())

    async def confirm(self) -> None:
        """Renew the lease if a renewal is due, as after a long wait. Raise an Error if the work must not start."""
        if self._until_renewal() > 0:
            return
        try:
            await self._renew(min(self.duration, self.transport.timeout))
        except Error as e:
            if e._body.get("superseded"):  # Let the replacement start. The response is always "aborted".
                with contextlib.suppress(Error):
                    await self.transport.ask(Request("POST", self.path + "/return", lane=Lane.RELEASE))
            raise Error("aborted", f"the lease could not be renewed: {e}", e.effect) from e
        self.lost.clear()
        if self.lost.is_set():
            raise Error("aborted", f"renewing the lease of {self.duration:g} s took too long: use a longer lease")

    async def ask_through_outages(self, action: str, query: dict[str, Any]) -> None:
        """Send a repeatable request about the claim until a server responds."""
        request = Request("POST", f"{self.path}/{action}", query, delivery=Delivery.REPEATABLE, lane=Lane.RELEASE)
        await self._through_outages(lambda: self.transport.send(request))

    async def regain(self) -> None:
        """If the lease has expired, wait until it is renewed. lost stays set if the server rejects the renewal.

        This is only valid for a cursor, whose renewal proves that no other reader has held it in the meantime.
        """
        with contextlib.suppress(Error, StoppedError):
            while self.lost.is_set() and self.owner == process_id():
                await self._through_outages(lambda: self._renew(self.transport.timeout))
                self.lost.clear()

    async def _through_outages(self, request: Callable[[], Awaitable[object]]) -> None:
        backoff, shutdown = Backoff(), self.transport.shutdown
        while True:
            try:
                await request()
                return
            except Error as e:
                if not is_temporary(e) or self.stopped.is_set() or (shutdown and shutdown.expired()):
                    raise
                await self.transport.runtime.sleep(POLL_INTERVAL if shutdown and shutdown.started else backoff.delay(e))

    def start_renewing(self) -> None:
        self.owner = process_id()
        runtime, delay = self.transport.runtime, self._until_renewal()
        due = time.monotonic() + delay
        if delay > POLL_INTERVAL:  # Most leases end before then, and need no task or thread.
            self._join = runtime.spawn_soon(lambda: self._renew_loop(due), "mosaik lease")
        else:
            self._join = runtime.spawn(self._renew_loop(due), "mosaik lease")

    async def stop_renewing(self) -> None:
        self.stopped.set()
        self.lost.is_set()  # Record a deadline that has passed.
        if self._join:
            await self._join()
        self.lost.expire_after(self._age, math.inf)

    def _count_from(self, age: Stopwatch) -> None:
        self._age = age
        self.lost.expire_after(age, self.duration * _LEASE_SAFE_FRACTION)

    def _until_renewal(self) -> float:
        return self.duration / 3 - self._age.elapsed()

    async def _renew(self, timeout: float, wait: float = 0) -> None:
        """wait is how long the server may wait to combine renewals."""
        age = Stopwatch()
        request = Request(
            "POST",
            self.path + "/extend",
            parameters(lease=None if self._fixed else self.duration, wait=wait),
            delivery=Delivery.REPEATABLE,
            timeout=timeout,
            wait=wait,
            stop=self.stopped,
            lane=Lane.RENEWAL,
        )
        await self.transport.send(request)
        self._count_from(age)

    async def _renew_loop(self, due: float) -> None:
        """due is the time.monotonic time of the first renewal."""
        delay, warned = due - time.monotonic(), False
        wait = self.grant.get("extend_wait_ms", 0) / 1000
        while not await self.transport.runtime.wait_flag(self.stopped, delay):
            try:
                await self._renew(max(self.lost.deadline - time.monotonic(), self.duration / 3), wait)
                delay = self._until_renewal()
            except StoppedError:
                return
            except Error as e:
                if self.stopped.is_set():
                    return
                if not is_temporary(e):  # Otherwise the deadline decides, because regain may have renewed the lease.
                    self.lost.set()
                if not warned:
                    logger.warning("the lease of %s was not renewed: %s", self.path.rsplit("/", 2)[0], e)
                superseded = e._body.get("superseded")  # The queue holds the replacement back until this worker stops.
                if e.code in ("aborted", "not_found") and not superseded:
                    return
                # The server may still hold the lease, and the program may still be working.
                delay = self.duration / 3 if superseded else min(self.duration / 10, 2.0)
                warned = True
