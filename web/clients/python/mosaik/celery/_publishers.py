"""Decides how long a publisher waits for a quorum."""

import inspect
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from celery import current_app
from kombu.exceptions import OperationalError

from .._errors import Error, is_temporary
from ._store import Store, is_untrusted, with_timeout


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
    return _patience_of(frame.f_locals) if frame else Patience()


def chord_patience() -> Patience:
    """Return the limits of the chord that this thread is sending. Celery does not pass its options to a backend."""
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__name__") != "celery.canvas":
        frame = frame.f_back
    options = frame.f_locals.get("options", {}) if frame else {}
    return _patience_of({"retry": current_app.conf.task_publish_retry, **options})


def _patience_of(arguments: Mapping[str, Any]) -> Patience:
    timeout, has_policy = arguments.get("timeout"), arguments.get("retry") is False or arguments.get("retry_policy")
    return Patience(timeout, timeout is None and not has_policy and in_task())


def call[T](store: Store, operation: Callable[[], T], limits: Patience | None = None) -> T:
    """Run an idempotent operation with the patience of its caller.

    Temporary errors become ConnectionError, to which Kombu applies its retry policies, unless the caller's own timeout
    has passed.
    """
    timeout, unlimited = limits or patience()
    try:
        return store.retry(operation, final=is_untrusted) if unlimited else with_timeout(timeout, operation)
    except Error as e:
        store.note_failure(e)
        if is_temporary(e):
            raise (ConnectionError if timeout is None else OperationalError)(str(e)) from e
        if e.status == 401:
            advice = "set MOSAIK_WEB_TOKEN_FILE, or token_file in broker_transport_options"
            raise Error(e.code, f"the broker needs a valid token; {advice}", e.effect, status=e.status) from e
        raise
