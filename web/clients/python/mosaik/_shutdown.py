"""How long a pool or a cursor that was told to stop waits for servers."""

import math
import time

from ._link import Link
from ._runtime import POLL_INTERVAL, LagMeter

DEFAULT_GRACE_PERIOD = 25.0  # seconds
_MAX_STALL = 2.5  # seconds without progress; with the checks that notice the stop and this limit, a stop takes under 3
_MIN_REPORT_TIME = 1.0  # seconds for requests after the stop and after each handler, however short the grace period is
RELEASE_TIME = 2.0  # the same after a handler that was still running at the end of the grace period


class Shutdown:
    """Ends the requests of a pool or a cursor once its handlers have returned. It is safe for concurrent use."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self.started = False
        self.handlers: set[int] = set()  # the id of each task whose handler is running
        self._deadline, self._report_until, self._progress_at = math.inf, 0.0, 0.0
        self._lag = LagMeter()

    def start(self, grace_period: float) -> None:
        self.progressed()
        self._report_until = max(self._report_until, self._progress_at + _MIN_REPORT_TIME)
        # Noticing the stop, noticing this deadline and returning can each take one interval.
        self._deadline = self._progress_at + grace_period - 3 * POLL_INTERVAL
        self.started = True

    def handler_started(self, task: object) -> None:
        self.handlers.add(id(task))

    def handler_ended(self, task: object, needs_time: bool = True, late: bool = False) -> None:
        """Record that a handler has returned or was abandoned.

        needs_time is set if its outcome has yet to be reported, and late if the grace period is over.
        """
        self._exclude_lag()
        if needs_time:
            self._progress_at = time.monotonic()
            self._report_until = self._progress_at + (RELEASE_TIME if late else _MIN_REPORT_TIME)
        self.handlers.discard(id(task))

    def progressed(self) -> None:
        """Record that a request has succeeded, or that its transfer advances."""
        self._exclude_lag()
        self._progress_at = time.monotonic()

    def is_over(self) -> bool:
        """Report whether the grace period has ended, as has the time to report the outcomes."""
        return not self.handlers and time.monotonic() >= max(self._deadline, self._report_until)

    def expired(self) -> bool:
        """Report whether requests must stop waiting for servers."""
        if not self.started or self.handlers:
            return False
        self._exclude_lag()
        return self.is_over() or time.monotonic() >= self._progress_at + _MAX_STALL + self._link.allowance()

    def _exclude_lag(self) -> None:
        if not self.started or self.handlers:  # Nothing checks the meter regularly.
            self._lag.skip()
        elif lag := self._lag.check():
            self._progress_at += lag
            self._report_until += lag
