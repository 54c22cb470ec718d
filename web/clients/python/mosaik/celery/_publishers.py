"""Decides how long a publisher waits for a quorum."""

from __future__ import annotations

import inspect
from typing import NamedTuple

from celery import current_app


class Patience(NamedTuple):
    timeout: float | None = None  # seconds that the caller has allowed
    unlimited: bool = False


def in_task() -> bool:
    """Report whether a worker runs a task in this thread. That includes sending the task's successors."""
    task = current_app.current_worker_task
    return task is not None and not task.request.is_eager


def patience() -> Patience:
    """Return the limits of the apply_async call that is in progress in this thread, if any.

    A task waits without a limit unless it has chosen one, because Celery gives up a chain whose next task it cannot
    send. Kombu passes neither retry to a transport, nor timeout to the connection and the declarations that precede a
    message, so both are read from the caller's frame.
    """
    frame = inspect.currentframe()
    while frame and frame.f_code.co_name != "send_task_message":
        frame = frame.f_back
    if frame is None:
        return Patience()
    arguments = frame.f_locals
    timeout, has_policy = arguments.get("timeout"), arguments.get("retry") is False or arguments.get("retry_policy")
    return Patience(timeout, timeout is None and not has_policy and in_task())
