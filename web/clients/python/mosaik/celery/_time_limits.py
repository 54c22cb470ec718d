"""Postpones the time limits of the prefork pool during an outage.

A time limit also covers the storing of the result and the sending of the task's successors, which wait for a quorum.
It would therefore fail a task that has returned in time, and lose the rest of its chain.
"""

import contextlib
import dataclasses
import math
import time
import weakref
from collections.abc import Callable
from typing import Any

from .._admission import Lane
from .._encoding import parameters
from .._errors import Error
from .._request import Request
from ._store import Store, start_thread

# After an outage, a task gets as long to finish as its limit was postponed, within these bounds in seconds.
_MIN_GRACE = 2.0  # covers the backoff of a task that waits for a quorum
_SOFT_GRACE, _HARD_GRACE = 5.0, 10.0
_MIN_OUTAGE = 0.25  # seconds; a shorter wait is the latency of a request, to which _MIN_GRACE does not apply
_CHECK_INTERVAL = 0.02  # seconds


def postpone_time_limits(pool: Any, hub: Any, store: Store) -> None:
    """Replace the handlers that the pool's timers call. A pool without them keeps its limits."""
    processes = getattr(pool, "_pool", None)
    raised_at: weakref.WeakKeyDictionary[Any, float] = weakref.WeakKeyDictionary()
    for name, soft in (("on_soft_timeout", True), ("on_hard_timeout", False)):
        handler = getattr(processes, name, None)
        if handler and not isinstance(handler, _Postponed):
            setattr(processes, name, _Postponed(handler, soft, raised_at, hub, store))


@dataclasses.dataclass
class _Postponed:
    handler: Callable[[Any], object]
    soft: bool
    raised_at: weakref.WeakKeyDictionary[Any, float]  # of each job's soft limit; infinite while it is postponed
    hub: Any
    store: Store

    def __call__(self, job: Any) -> None:
        start, due = time.monotonic(), math.inf
        if self.soft:
            self.raised_at[job] = math.inf

        def await_quorum() -> None:
            nonlocal due
            path, query = "maps/" + self.store.name("bindings"), parameters(key="celery", strong=True)
            with contextlib.suppress(Error):  # Any permanent error, such as a missing key, ends the wait too.
                self.store.retry(lambda: self.store.ask(Request("GET", path, query, lane=Lane.NONE)))
            now = time.monotonic()
            grace = now - start if now - start < _MIN_OUTAGE else max(now - start, _MIN_GRACE)
            due = now + min(grace, _SOFT_GRACE if self.soft else _HARD_GRACE)

        def check() -> None:
            if job.ready():
                return
            now = time.monotonic()
            if now < due or self._awaits_cleanup(job, now):
                self.hub.call_later(_CHECK_INTERVAL, check)
                return
            if self.soft:
                self.raised_at[job] = now
            self.handler(job)

        start_thread("time limit", await_quorum)
        check()

    def _awaits_cleanup(self, job: Any, now: float) -> bool:
        """Report whether a hard limit must wait, so that the task has time to handle its soft limit."""
        if self.soft or job not in self.raised_at:
            return False
        return bool(now < self.raised_at[job] + min(job._timeout - job._soft_timeout, _HARD_GRACE - _SOFT_GRACE))
