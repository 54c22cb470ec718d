"""Limits on the calls that a process has in flight.

Without them, a burst of calls opens a connection for each call. The resulting backlog looks like a silent server, so
every call is also hedged, and the load grows until the calls time out with an unknown effect.
"""

import asyncio
import collections
import contextlib
import threading
import time

from ._errors import Error
from ._http import close_unused_pools
from ._runtime import Flag, Runtime, process_id, running_loop

_MAX_HEDGES = 64  # beyond the free attempts of each request
_MAX_QUEUED = 1 << 17  # calls that wait for any limit
_MAX_KEPT_LIMITS = 32  # Up to this number, unused limits are kept, so that the next call need not create them again.


class Permit:
    """A place within a limit, or in its queue."""

    def __init__(self, name: str, size: int) -> None:
        self.name, self.size = name, size  # of the limit
        self.granted = False
        self.wakeup: Flag | None = None  # is set when a queued permit is granted
        self.loop: asyncio.AbstractEventLoop | None = None  # runs the call

    def is_stalled(self) -> bool:
        """Report whether the event loop of the call has stopped, so that the permit may never be released."""
        return self.loop is not None and not self.loop.is_running()


class _Limit:
    def __init__(self) -> None:
        self.holders: collections.OrderedDict[Permit, None] = collections.OrderedDict()
        self.queue: collections.OrderedDict[Permit, None] = collections.OrderedDict()

    def admit(self, size: int) -> list[Permit]:
        """Grant queued permits in FIFO order while there is room, and return them."""
        admitted = []
        with contextlib.suppress(KeyError, StopIteration):  # A reentrant call has emptied a dictionary.
            while self.queue:
                if len(self.holders) < size:
                    permit, _ = self.queue.popitem(last=False)
                    self.holders[permit], permit.granted = None, True
                    admitted.append(permit)
                elif next(iter(self.holders)).is_stalled():
                    self.holders.popitem(last=False)
                else:
                    break
        return admitted


class Limits:
    """The limits of all clients of a process that have the same servers. Threads and event loops can share them."""

    def __init__(self) -> None:
        self._owner = process_id()
        self._lock = threading.RLock()  # A signal handler or a finalizer may start or end a call while it is held.
        self._limits: dict[str, _Limit] = {}  # by name
        self._waiting: set[Permit] = set()  # that a call or a waiter is queued for
        self._waiting_calls: set[Permit] = set()  # the part that calls are queued for
        self.releases_restarted_at = 0.0  # when the timeouts of the queued releases last restarted

    def has_queued_calls(self) -> bool:
        return bool(self._waiting_calls)

    def count(self, name: str) -> int:
        """Return the number of granted permits of a limit."""
        limit = self._limits.get(name)
        return len(limit.holders) if limit else 0

    def has_queue(self, permit: Permit) -> bool:
        """Report whether other permits of the same limit are queued."""
        limit = self._limits.get(permit.name)
        return bool(limit and limit.queue)

    async def wait(
        self, runtime: Runtime, permit: Permit, until: float, stop: Flag | None, is_call: bool = False
    ) -> None:
        """Wait until a requested permit is granted, the time "until" has come, or stop is set."""
        if permit.granted or not permit.wakeup:
            return
        if len(self._waiting) >= _MAX_QUEUED:
            raise overload_error(permit, "the client's queue is full")
        close_unused_pools()
        woken = Flag(permit.wakeup, stop) if stop else permit.wakeup
        try:
            self._waiting.add(permit)
            if is_call:
                self._waiting_calls.add(permit)
            await runtime.wait_flag(woken, until - time.monotonic())
        finally:
            self._waiting.discard(permit)
            self._waiting_calls.discard(permit)
            woken.detach()

    def try_acquire(self, runtime: Runtime, permit: Permit) -> bool:
        """Grant a permit if one is free, and return whether it was."""
        self.request(runtime, permit)
        if permit.granted:
            return True
        self.release(permit)
        return False

    def request(self, runtime: Runtime, *permits: Permit) -> bool:
        """Grant permits in their order until one has to be queued, without waiting. Return true if none had to."""
        if self._owner != process_id():  # A fork may have copied the lock in the locked state.
            for permit in permits:
                permit.granted = True
            return True
        loop = running_loop() if runtime.suspends else None
        with self._lock:
            for permit in permits:
                permit.loop = loop
                limit = self._limits.get(permit.name) or self._limits.setdefault(permit.name, _Limit())
                if limit.queue or len(limit.holders) >= permit.size:
                    permit.wakeup, limit.queue[permit] = Flag(), None
                    admitted = limit.admit(permit.size)
                    break
                limit.holders[permit], permit.granted = None, True
            else:
                return True
        _wake(admitted)
        return False

    def dismiss(self, name: str, count: int) -> None:
        """Remove the first permits from the queue of a limit, and wake their waiters without a grant."""
        if self._owner != process_id():
            return
        with self._lock, contextlib.suppress(KeyError):  # The limit is not in use, or a reentrant call has emptied it.
            queue = self._limits[name].queue
            _wake([queue.popitem(last=False)[0] for _ in range(min(count, len(queue)))])

    def release(self, *permits: Permit) -> None:
        """Pass permits on to the next calls, or remove them from their queues. A repetition is harmless."""
        if self._owner != process_id():
            return
        admitted: list[Permit] = []
        with self._lock:
            for permit in permits:
                if limit := self._limits.get(permit.name):
                    limit.holders.pop(permit, None)
                    if limit.queue:
                        limit.queue.pop(permit, None)
                        admitted += limit.admit(permit.size)
                    if not limit.holders and len(self._limits) > _MAX_KEPT_LIMITS:
                        self._limits.pop(permit.name, None)
        if admitted:
            _wake(admitted)


def hedge_permit() -> Permit:
    return Permit("hedges", _MAX_HEDGES)


_shared_limits: dict[tuple[tuple[int, int], tuple[str, ...]], Limits] = {}  # by process and URLs


def shared_limits(urls: tuple[str, ...]) -> Limits:
    """Return the limits for a list of servers. A forked child gets new ones, without the calls of its parent."""
    key = (process_id(), urls)
    return _shared_limits.get(key) or _shared_limits.setdefault(key, Limits())


def blocks_event_loop(runtime: Runtime) -> bool:
    """Report whether a call blocks an event loop. It must not be queued, because the loop may hold all permits."""
    return not runtime.suspends and running_loop() is not None


def _wake(permits: list[Permit]) -> None:
    for permit in permits:
        if permit.wakeup:
            with contextlib.suppress(RuntimeError):  # The event loop of the call is closed.
                permit.wakeup.set()


def overload_error(permit: Permit, reason: str) -> Error:
    message = f"the call was not sent: {reason}, because this process has {permit.size} {permit.name} in flight"
    return Error("unavailable", message)
