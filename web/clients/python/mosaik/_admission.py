"""Which limits a request counts against. docs/decisions/0055-limits-of-http-clients.md adds up their connections."""

import enum
import time

from ._encoding import path_target
from ._http import close_unused_pools
from ._limits import Limits, Permit, blocks_event_loop, overload_error
from ._runtime import Flag, Runtime

MAX_CALLS = 256  # ordinary calls in flight
_MAX_COLLECTION_CALLS = 200  # less than MAX_CALLS, so that a slow collection does not block the others
_MAX_ROOM_WAITERS = 32  # for each collection; the retries of more would keep the program too busy to empty its queue
_MAX_STALE_READS = 200
_MAX_RENEWALS = 100
_MAX_RELEASES = 64  # separate, so that a burst of them costs no holder its lease
_MAX_PINNED_CALLS = 1000  # for each function or stream; a shared limit would block the calls that a handler makes
_MIN_CALL_TIME = 3.0  # seconds; a call that starts closer to its deadline is likely to end with an unknown effect


class Lane(enum.Enum):
    """A class of requests that do not wait for the requests of other classes."""

    CALL = enum.auto()  # reads and writes that need a quorum
    CHECK = enum.auto()  # a poll that does not wait; it counts as a call, even in a pool
    STALE = enum.auto()  # reads that need no quorum
    PINNED = enum.auto()  # function calls and publishing
    RENEWAL = enum.auto()  # requests that extend a lease
    RELEASE = enum.auto()  # requests that end a lease or commit a batch
    POLL = enum.auto()  # a Wait has its permit
    NONE = enum.auto()  # no limit applies


# A second attempt lets a request fail over at once, but in these lanes it would take too many descriptors.
_SINGLE_ATTEMPT_LANES = (Lane.POLL, Lane.RENEWAL, Lane.RELEASE)


class Admission:
    """The permits of one request. The owner must call release, even after an error."""

    def __init__(self, limits: Limits, runtime: Runtime, lane: Lane, path: str, stop: Flag | None) -> None:
        self.limits, self._runtime, self._lane, self._stop = limits, runtime, lane, stop
        self._target = path_target(path)
        self._timeout = 0.0  # of the request
        self.was_queued = self.has_yielded = False
        if lane is Lane.CALL or lane is Lane.CHECK:
            self._permits = [Permit("calls to " + self._target, _MAX_COLLECTION_CALLS), Permit("calls", MAX_CALLS)]
        elif lane is Lane.STALE:
            self._permits = [Permit("stale reads", _MAX_STALE_READS)]
        elif lane is Lane.PINNED:
            self._permits = [Permit("calls to " + self._target, _MAX_PINNED_CALLS)]
        elif lane is Lane.RENEWAL:
            self._permits = [Permit("renewals", _MAX_RENEWALS)]
        elif lane is Lane.RELEASE:
            self._permits = [Permit("releases", _MAX_RELEASES)]
        else:
            self._permits = []

    @property
    def may_yield(self) -> bool:
        return self._lane is not Lane.PINNED and self._lane is not Lane.POLL

    @property
    def free_attempts(self) -> int:
        """The number of attempts that can be in flight without a hedge permit."""
        return 1 if self._lane in _SINGLE_ATTEMPT_LANES else 2

    async def enter(self, start: float, timeout: float) -> float:
        """Wait for the permits or the stop flag, and return the deadline. Raise an Error if that takes too long.

        A release has a short timeout, so that an outage does not delay an interruption. That timeout restarts while the
        requests ahead of it get responses or the program delays them. Otherwise a program that cancels many holders
        would leave locks held.
        """
        deadline, self._timeout = start + timeout, timeout
        if self.limits.request(self._runtime, *self._permits):
            return deadline
        is_release = self._lane is Lane.RELEASE
        while missing := await self._acquire(deadline):
            if not is_release or self.limits.releases_restarted_at + timeout <= time.monotonic():
                raise overload_error(missing, "it timed out in the client's queue")
            deadline = self.limits.releases_restarted_at + timeout
        return (
            max(deadline, self.limits.releases_restarted_at + timeout) if is_release and self.was_queued else deadline
        )

    def restart_queue_timeout(self) -> None:
        """Give the queued releases more time, because this request has a final response or the program delayed it."""
        if self._lane is Lane.RELEASE:
            self.limits.releases_restarted_at = time.monotonic()

    def yield_permits(self, is_full: bool) -> None:
        """Let other calls pass, because this one must wait for room or for a quorum. It has no attempt in flight.

        It then counts against a limit of the calls that wait for the same thing, which bounds their request rate.
        """
        first, shared = self._permits[0], self._permits[-1]
        name = f"{shared.name} that wait for {'room' if is_full else 'a quorum'} in {self._target}"
        retry = first if first.name == name else Permit(name, _MAX_ROOM_WAITERS if is_full else _MAX_COLLECTION_CALLS)
        for permit in self._permits:
            if permit is not retry:
                self.limits.release(permit)
        self._permits, self.has_yielded = [retry, Permit(shared.name, shared.size)], True
        close_unused_pools()

    async def resume(self, deadline: float) -> bool:
        """Wait for the permits of the next attempt or for the stop flag. Return false if that takes too long."""
        self.has_yielded = False
        return not await self._acquire(deadline)

    def release(self) -> None:
        self.limits.release(*self._permits)

    async def _acquire(self, deadline: float) -> Permit | None:
        """Wait for the permits in their order, and return the first one that was not granted in time."""
        until = deadline if self._lane is Lane.RELEASE else deadline - min(_MIN_CALL_TIME, self._timeout / 2)
        for permit in self._permits:
            if not (permit.granted or permit.wakeup):
                self.limits.request(self._runtime, permit)
            if permit.granted:
                continue
            if blocks_event_loop(self._runtime):
                break
            self.was_queued = True
            await self.limits.wait(self._runtime, permit, until, self._stop, is_call=True)
            if self._stop and self._stop.is_set():
                break  # The request ends before its next attempt.
            if not permit.granted or time.monotonic() > until:
                return permit
        return None
