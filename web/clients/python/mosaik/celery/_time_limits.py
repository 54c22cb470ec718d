"""Postpones the time limits of the prefork pool during an outage.

A time limit also covers the storing of the result and the sending of the task's successors, which wait for a quorum.
It would therefore fail a task that has returned in time, and lose the rest of its chain.
"""

from __future__ import annotations

import contextlib
import math
import time
from typing import Any, Callable

from .._attempts import Request
from .._encoding import parameters
from .._errors import Error
from ._store import Store, start_thread

# After an outage, a task gets as long to finish as its limit was postponed, up to this number of seconds.
_GRACE = {"on_soft_timeout": 5.0, "on_hard_timeout": 10.0}
_CHECK_INTERVAL = 0.02  # seconds


def postpone_time_limits(pool: Any, hub: Any, store: Store) -> None:
    """Replace the handlers that the pool's timers call. A pool without them keeps its limits."""
    processes = getattr(pool, "_pool", None)
    for name, grace in _GRACE.items():
        handler = getattr(processes, name, None)
        if handler and not isinstance(handler, _Postponed):
            setattr(processes, name, _Postponed(handler, grace, hub, store))


class _Postponed:
    def __init__(self, handler: Callable[[Any], object], grace: float, hub: Any, store: Store) -> None:
        self._handler, self._grace, self._hub, self._store = handler, grace, hub, store

    def __call__(self, job: Any) -> None:
        start, due = time.monotonic(), math.inf

        def await_quorum() -> None:
            nonlocal due
            path, query = "maps/" + self._store.name("bindings"), parameters(key="celery", strong=True)
            with contextlib.suppress(Error):  # Any permanent error, such as a missing key, ends the wait too.
                self._store.retry(lambda: self._store.ask(Request("GET", path, query)))
            now = time.monotonic()
            due = now + min(now - start, self._grace)

        def check() -> None:
            if job.ready():
                return
            if time.monotonic() >= due:
                self._handler(job)
            else:
                self._hub.call_later(_CHECK_INTERVAL, check)

        start_thread("time limit", await_quorum)
        check()
