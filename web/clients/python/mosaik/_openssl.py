"""Delays a fork while a thread may hold one of OpenSSL's global locks. Otherwise, the child could wait for it forever.

OpenSSL takes these locks when it loads certificates, performs a handshake, or processes session tickets.
"""

import _thread  # gevent replaces threading.RLock with a lock that can hang native threads.
import contextlib
import os
import sys
from collections.abc import Iterator

from ._runtime import process_id

_OPENSSL_LOCK_TIMEOUT = 5.0  # seconds; breaks a deadlock with the fork hooks of other modules

_openssl_locks: dict[object, _thread.RLock] = {}


@contextlib.contextmanager
def openssl_lock() -> Iterator[None]:
    """Hold the lock that os.fork acquires, unless the wait times out. The caller must not wait for the network."""
    try:
        _lock_openssl()
        yield
    finally:
        _unlock_openssl()


def _lock_of_process() -> _thread.RLock:
    # A forked child and an exiting interpreter get a new lock, because the thread that holds the old one may be gone.
    return _openssl_locks.setdefault((process_id(), sys.is_finalizing()), _thread.RLock())


def _lock_openssl() -> None:
    _lock_of_process().acquire(timeout=_OPENSSL_LOCK_TIMEOUT)


def _unlock_openssl() -> None:
    with contextlib.suppress(RuntimeError):  # The wait for the lock timed out or was interrupted.
        _lock_of_process().release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_lock_openssl, after_in_parent=_unlock_openssl)
