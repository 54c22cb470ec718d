"""Bounds the connections of the calls that wait for a lock, a job or a result.

A long poll occupies a connection, so only a fixed number of waiters poll. The others form a line for each object, and
only the first of a line sends requests. It gets a spare poll, so that the waiters of one object cannot crowd out other
objects. While there is none, it checks its object with requests that do not wait.

A queue or a result can serve many waiters at once. So when a waiter of a line is served, the next ones check too.
"""

import math
import time

from ._admission import Lane
from ._errors import Error
from ._http import close_unused_pools
from ._limits import Limits, Permit, blocks_event_loop
from ._request import StoppedError
from ._runtime import Flag, Runtime

_MAX_LONG_POLLS = 200
_MAX_SPARE_POLLS = 16  # for locks and for other objects each, because a check cannot acquire a lock that has waiters
_SPARE_TURN = 2.0  # seconds that a spare poll waits while other objects need one
_MAX_CHECKERS = 200  # that are between two checks at a time, which bounds the rate of all checks
_WAKE_BATCH = 8  # waiters that check after one was served, so that a line of 1,000 is served in four round trips
_MIN_CHECK_INTERVAL, _MAX_CHECK_INTERVAL = 0.01, 0.3  # seconds


class Wait:
    """The wait of one call until the time "until". A "with" statement releases its permits."""

    def __init__(
        self, limits: Limits, runtime: Runtime, subject: str, exclusive: bool, until: float, stop: Flag | None
    ) -> None:
        """subject identifies the lock, the queue or the job. It is exclusive if it serves one waiter at a time."""
        self._limits, self._runtime, self._until, self._stop = limits, runtime, until, stop
        self._line, self._exclusive = "waiters for " + subject, exclusive
        self._place: Permit | None = None  # in the line
        self._spare: Permit | None = None  # the request for a spare poll
        self._poll: Permit | None = None  # of the latest poll
        self._checking_since = math.inf  # the first of the consecutive checks
        self._beyond_limit = False  # the latest request was a check or a spare poll

    async def next_poll(self, longest: float, skip_line: bool = False) -> tuple[Lane, float]:
        """Wait for the next turn, and return the lane of its request and the seconds that it may wait at the server.

        A caller whose last poll may have been granted skips the line, because the waiters there may need that grant.
        So does a caller that has kept its place among the waiters of a lock.
        """
        limits, runtime = self._limits, self._runtime
        self._release(self._poll)
        if blocks_event_loop(runtime):
            return Lane.POLL, min(self._remaining(), longest)
        if self._spare:
            await self._pause(self._spare)
        elif not self._place and self._remaining() and not skip_line and self._needs_line():
            self._place = Permit(self._line, 1)
            limits.request(runtime, self._place)
            await limits.wait(runtime, self._place, self._until, self._stop)
        if self._stop and self._stop.is_set():
            raise StoppedError
        self._poll = Permit("polls", _MAX_LONG_POLLS)
        self._beyond_limit = not limits.try_acquire(runtime, self._poll)
        is_first = self._place and self._place.granted
        if not (self._beyond_limit and is_first):
            self._leave_line()
            return (Lane.CHECK, 0) if self._beyond_limit else (Lane.POLL, min(self._remaining(), longest))
        if not self._spare:
            self._spare = Permit("spare polls for locks" if self._exclusive else "spare polls", _MAX_SPARE_POLLS)
            self._checking_since = time.monotonic()
            limits.request(runtime, self._spare)
        if not self._spare.granted:
            return Lane.CHECK, 0
        self._poll, self._spare = self._spare, None
        return Lane.POLL, min(self._remaining(), longest, _SPARE_TURN if limits.has_queue(self._poll) else math.inf)

    def _needs_line(self) -> bool:
        """Report whether the polls are used up, or earlier waiters are still in the line."""
        return self._limits.count("polls") >= _MAX_LONG_POLLS or self._limits.count(self._line) > 0

    async def _pause(self, spare: Permit) -> None:
        """Wait until the next check is due, or until the spare poll is granted."""
        limits, runtime = self._limits, self._runtime
        checker, woken = Permit("checkers", _MAX_CHECKERS), Flag(*filter(None, [spare.wakeup, self._stop]))
        close_unused_pools()
        try:
            limits.request(runtime, checker)
            await limits.wait(runtime, checker, self._until, woken)
            # The interval grows with the wait, so that a lock which is held briefly is not idle for long.
            interval = min(_MIN_CHECK_INTERVAL + (time.monotonic() - self._checking_since) / 2, _MAX_CHECK_INTERVAL)
            await runtime.wait_flag(woken, min(interval, self._remaining()))
        finally:
            woken.detach()
            limits.release(checker)

    def _remaining(self) -> float:
        return max(self._until - time.monotonic(), 0)

    def _leave_line(self) -> None:
        self._release(self._spare)
        self._release(self._place)
        self._place = self._spare = None

    def _release(self, permit: Permit | None) -> None:
        if permit:
            self._limits.release(permit)

    def __enter__(self) -> Wait:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        was_served = self._remaining() and (error is None or isinstance(error, Error))
        if was_served and self._beyond_limit and not self._exclusive:
            self._limits.dismiss(self._line, _WAKE_BATCH)
        self._release(self._poll)
        self._leave_line()
