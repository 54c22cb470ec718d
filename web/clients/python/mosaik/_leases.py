"""The renewal of leases, and locks."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Awaitable, Mapping
from types import TracebackType
from typing import Any, Callable

from ._attempts import Backoff, Delivery, Request, StoppedError
from ._encoding import encoded, parameters
from ._errors import Error, is_temporary, logger
from ._runtime import AsyncFlag, Flag, Stopwatch, process_id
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
        self.owner = process_id()  # the process that renews the lease
        self._query = {} if fixed else parameters(lease=self.duration)
        self._join: Callable[[], Awaitable[None]] | None = None
        self._count_from(age)

    async def ask(self, action: str, query: dict[str, Any] | None = None, body: bytes = b"", **optional: str) -> Any:
        """Send a request about the claim, such as "done"."""
        request = Request("POST", f"{self.path}/{action}", query or {}, body, optional=optional, unlimited=True)
        return await self.transport.ask(request)

    async def confirm(self) -> None:
        """Renew the lease if a renewal is due, as after a long wait. Raise an Error if the work must not start."""
        if self._until_renewal() > 0:
            return
        try:
            await self._renew(min(self.duration, self.transport.timeout))
        except Error as e:
            if e._body.get("superseded"):  # Let the replacement start. The response is always "aborted".
                with contextlib.suppress(Error):
                    await self.ask("return")
            raise Error("aborted", f"the lease could not be renewed: {e}", e.effect) from e
        self.lost.clear()
        if self.lost.is_set():
            raise Error("aborted", f"renewing the lease of {self.duration:g} s took too long: use a longer lease")

    async def ask_through_outages(self, action: str, query: dict[str, Any]) -> None:
        """Send a repeatable request about the claim until a server responds."""
        request = Request("POST", f"{self.path}/{action}", query, delivery=Delivery.REPEATABLE, unlimited=True)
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
        backoff = Backoff()
        while True:
            try:
                await request()
                return
            except Error as e:
                if not is_temporary(e) or self.stopped.is_set():
                    raise
                await self.transport.runtime.sleep(backoff.delay(e))

    def start_renewing(self) -> None:
        self.owner = process_id()
        self._join = self.transport.runtime.spawn(self._renew_loop(), "mosaik lease")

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
            self._query,
            delivery=Delivery.REPEATABLE,
            timeout=timeout,
            optional=parameters(wait=wait),
            wait=wait,
            stop=self.stopped,
            unlimited=True,
        )
        await self.transport.send(request)
        self._count_from(age)

    async def _renew_loop(self) -> None:
        delay, warned = self._until_renewal(), False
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


class AsyncLease:
    """The asyncio form of Lease, for an "async with" statement."""

    _claim: Claim  # set while the lock is held

    def __init__(
        self,
        transport: Transport,
        name: str,
        path: str,
        query: dict[str, Any],
        wait: float | None,
        kind: str = "lock",
        value: bytes = b"",
    ) -> None:
        """value is the JSON value of an ephemeral entry, and is empty for other leases."""
        self._value, self._entered = value, False
        self._description = f"the {kind} {name}"
        self._transport, self._lock_path, self._query, self._wait = transport, path, query, wait
        self.name, self.token, self.lost = name, 0, AsyncFlag(Flag())

    def __del__(self) -> None:
        if self._value and not self._entered:
            logger.warning('%s was never created: use put_ephemeral in a "with" statement', self._description)

    async def _release(self, grant: Mapping[str, Any]) -> None:
        """Release a lease without delaying an interruption for long."""
        path = f"{self._lock_path}/leases/{grant['id']}/release"
        await self._transport.ask(Request("POST", path, timeout=self._transport.withdraw_timeout(), unlimited=True))

    async def __aenter__(self) -> AsyncLease:
        return await self._acquire(math.inf if self._wait is None else time.monotonic() + self._wait, None)

    async def _acquire(self, until: float, stop: Flag | None) -> AsyncLease:
        self._entered = True
        transport, leases = self._transport, self._lock_path + "/leases"
        path = self._lock_path + ("/ephemeral" if self._value else "/acquire")

        while True:
            grant, age = await transport.claim(path, self._query, until, self._release, stop, body=self._value)
            claim = Claim(transport, leases, grant, age)
            try:
                await claim.confirm()
                break
            except BaseException as e:
                with contextlib.suppress(Error):
                    await self._release(grant)
                if not isinstance(e, Error) or time.monotonic() >= until:
                    raise
        self._claim, self.token, self.lost = claim, grant.get("token", 0), AsyncFlag(claim.lost)
        claim.start_renewing()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        claim, failure = self._claim, None
        if claim.owner != process_id():
            return  # This is a forked child, and the parent still holds the lock.
        try:
            await claim.stop_renewing()
            await claim.ask("release")
        except Error as e:
            failure = e
            if e.code == "aborted":
                claim.lost.set()
        except asyncio.CancelledError:
            with contextlib.suppress(Error):
                await self._release(claim.grant)
            raise
        if claim.lost.is_set():
            problem = Error("aborted", f"{self._description} was lost: another process may have held it", "unknown")
        elif failure:
            problem = Error(
                failure.code, f"{self._description} was not released, and may be lost: {failure}", "unknown"
            )
        else:
            return
        if kind is None:
            raise problem from failure
        logger.warning("%s", problem)  # The block's exception takes precedence.


class AsyncEntryLease(AsyncLease):
    """The asyncio form of EntryLease."""

    async def __aenter__(self) -> AsyncEntryLease:
        await super().__aenter__()
        return self

    async def update(self, value: Any) -> None:
        if not self.token:
            raise Error(
                "failed_precondition", f'{self._description} does not exist yet: use a "with" statement', "none"
            )
        await self._claim.ask("update", body=encoded(value))
