"""Turns SIGINT and SIGTERM into a stop event, in this process only."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

from ._pool import StopEvent

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)

_replaced_handlers: dict[int, Any] = {}  # by signal; empty unless stop_on_signals is waiting for the first signal
_forking = threading.local()  # mask is the signal mask of a thread that is in a fork


class _SignalEvent:
    """A stop event without a lock, which a signal handler could not safely take."""

    received = False

    def is_set(self) -> bool:
        return self.received


@contextlib.contextmanager
def stop_on_signals(
    stop: StopEvent | None, on_signal: Callable[[], object] = lambda: None
) -> Iterator[StopEvent | None]:
    """Provide stop, or else an event that the first SIGINT or SIGTERM sets. A second signal has its usual effect.

    on_signal runs in the signal handler. A forked child gets the previous handlers, so that it can be terminated.
    """
    if stop is not None or threading.current_thread() is not threading.main_thread():
        yield stop
        return
    event = _SignalEvent()

    def receive(*_: object) -> None:
        event.received = True
        _restore_handlers()
        on_signal()

    try:
        for number in STOP_SIGNALS:
            _replaced_handlers.setdefault(number, signal.getsignal(number))
            signal.signal(number, receive)
        yield event
    finally:
        _restore_handlers()


def _restore_handlers() -> None:
    for number, handler in list(_replaced_handlers.items()):
        signal.signal(number, signal.SIG_DFL if handler is None else handler)
    _replaced_handlers.clear()


def _before_fork() -> None:
    """Block the signals, because a child would lose one that arrives before its handlers are restored."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS if _replaced_handlers else ())


def _after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    _restore_handlers()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)
