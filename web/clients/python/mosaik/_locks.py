"""Locks and ephemeral entries. A cursor is held in the same way."""

import contextlib
import dataclasses
import functools
import math
import time
from collections.abc import Callable, Mapping
from types import TracebackType
from typing import Any, cast

from ._errors import Error, is_interruption, logger
from ._existence import Existence
from ._leases import Claim
from ._request import Request
from ._runtime import AsyncFlag, Flag, process_id
from ._transport import Transport


class _Computed:
    def __init__(self, compute: Callable[[Any], object]) -> None:
        self._compute = compute

    def __get__(self, instance: object, owner: object = None) -> object:
        return self if instance is None else self._compute(instance)


def attribute[T](compute: Callable[[Any], T]) -> T:
    """Define a computed attribute. Unlike a property, it can be assigned, as the tests of a program may do."""
    return cast(T, _Computed(compute))


def shallow_copy[T](original: T) -> T:
    """Do the work of copy.copy for a plain object in a fifth of its time."""
    duplicate = object.__new__(type(original))
    vars(duplicate).update(vars(original))
    return duplicate


@dataclasses.dataclass(eq=False)
class Holding:
    """The grant of one "with" statement."""

    claim: Claim
    lost: AsyncFlag
    task: object  # that has entered the statement
    position: str  # of a cursor, after its latest commit
    in_doubt: bool = False  # a task that has entered no block has ended one, and that may have been this one

    def is_active(self) -> bool:
        return not self.claim.stopped.is_set() and self.claim.owner == process_id()


class AsyncLease:
    """The asyncio form of Lease, for an "async with" statement."""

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
        self.name = name
        # Oldest first. After the loss of a lease, the next block can start before the previous one has ended.
        self._holdings: list[Holding] = []

    def __del__(self) -> None:
        if self._value and not self._entered:
            logger.warning('%s was never created: use put_ephemeral in a "with" statement', self._description)

    def _token(self) -> int:
        holding = self._holding()
        return int(holding.claim.grant.get("token", 0)) if holding else 0

    def _lost(self) -> AsyncFlag:
        holding = self._holding()
        return holding.lost if holding else self._never_lost

    token: int = attribute(_token)
    lost: AsyncFlag = attribute(_lost)

    @functools.cached_property
    def _never_lost(self) -> AsyncFlag:
        return AsyncFlag(Flag())

    @property
    def _claim(self) -> Claim:
        holding = self._holding()
        if not holding:
            raise RuntimeError(f'{self._description} is not held: use it in a "with" statement')
        return holding.claim

    def _holding(self) -> Holding | None:
        """Return the grant of the caller's block, or the latest one if all blocks have ended.

        A framework can end a block in another task than the one that has entered it. Such a caller gets the oldest
        grant, so that the loser of a lease does not use or release a grant while its holder is in its block.
        """
        holdings = self._holdings.copy()
        if len(holdings) < 2:
            return holdings[0] if holdings else None
        active, task = [h for h in holdings if h.is_active()], self._transport.runtime.current_task()
        return next((h for h in active if h.task == task), active[0] if active else holdings[-1])

    async def __aenter__(self) -> AsyncLease:
        return await self._enter(None)

    async def _enter(self, existence: Existence | None) -> AsyncLease:
        until = math.inf if self._wait is None else time.monotonic() + self._wait
        return await self._acquire(self._transport, until, None, existence)

    async def _acquire(
        self, transport: Transport, until: float, stop: Flag | None, existence: Existence | None = None
    ) -> AsyncLease:
        """Wait for the lock, and return a copy of this object that has only the new grant."""
        self._entered = True
        leases, path = self._lock_path + "/leases", self._lock_path + ("/ephemeral" if self._value else "/acquire")

        async def release(grant: Mapping[str, Any]) -> None:
            await transport.clean_up(Request("POST", f"{leases}/{grant['id']}/release"))

        while True:
            grant, age = await transport.claim(
                path, self._query, until, release, stop, body=self._value, existence=existence
            )
            claim = Claim(transport, leases, grant, age)
            try:
                await claim.confirm()
                claim.start_renewing()
                return self._hold(claim)
            except BaseException as e:
                claim.interrupted = True
                with contextlib.suppress(Error):
                    await claim.end("release")
                if not isinstance(e, Error) or time.monotonic() >= until:
                    raise

    def _hold(self, claim: Claim) -> AsyncLease:
        task = self._transport.runtime.current_task()
        holding, held = Holding(claim, AsyncFlag(claim.lost), task, claim.grant.get("from", "")), shallow_copy(self)
        held._holdings, earlier = [holding], self._holdings.copy()
        self._holdings.append(holding)
        for ended in [h for h in earlier if not h.is_active()]:
            with contextlib.suppress(ValueError):  # Another thread may have removed it.
                self._holdings.remove(ended)
        return held

    def _record_doubt(self) -> bool:
        """Record that a block ends, and report whether the caller may have had another grant than it ends."""
        ending = self._holding()
        if not ending or ending.task == self._transport.runtime.current_task():
            return False
        for holding in self._holdings.copy():
            holding.in_doubt = holding.in_doubt or (holding is not ending and holding.is_active())
        return ending.in_doubt

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        claim, failure = self._claim, None
        if claim.owner != process_id():
            return  # This is a forked child, and the parent still holds the lock.
        may_be_other_grant = self._record_doubt()
        try:
            claim.interrupted = claim.interrupted or is_interruption(error)
            await claim.end("release")
        except Error as e:
            failure = e
            if e.code == "aborted":
                claim.lost.set()
        if claim.lost.is_set():
            problem = Error("aborted", f"{self._description} was lost: another process may have held it", "unknown")
        elif may_be_other_grant:
            message = f"{self._description} may have been lost: one of the blocks that share this object has lost it"
            problem = Error("aborted", message, "unknown")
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
        return cast(AsyncEntryLease, await super().__aenter__())

    async def update(self, value: Any) -> None:
        """Replace the entry's value, and keep the lease. If the lease has ended, the Error has the code "aborted"."""
        if not self.token:
            raise Error(
                "failed_precondition", f'{self._description} does not exist yet: use a "with" statement', "none"
            )
        body = self._transport.encoder.value(value)
        await self._transport.ask(Request("POST", self._claim.path + "/update", body=body))
