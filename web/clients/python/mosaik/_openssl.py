"""Delays a fork while a thread may hold one of OpenSSL's global locks. Otherwise, the child could wait for it forever.

OpenSSL takes these locks when it loads certificates, performs a handshake, or processes session tickets.
"""

from __future__ import annotations

import _thread  # gevent replaces threading.RLock with a lock that can hang native threads.
import contextlib
import os
import sys

from ._runtime import process_id

_MAX_FORK_DELAY = 5.0  # seconds; ends a deadlock with the fork hooks of other modules

_openssl_locks: dict[object, _thread.RLock] = {}


def openssl_lock() -> _thread.RLock:
    """Return the lock that os.fork acquires. Its holder must not wait for the network."""
    # A forked child and an exiting interpreter get a new lock, because the thread that holds the old one may be gone.
    return _openssl_locks.setdefault((process_id(), sys.is_finalizing()), _thread.RLock())


def _lock_openssl() -> None:
    openssl_lock().acquire(timeout=_MAX_FORK_DELAY)


def _unlock_openssl() -> None:
    with contextlib.suppress(RuntimeError):  # The wait for the lock timed out or was interrupted.
        openssl_lock().release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_lock_openssl, after_in_parent=_unlock_openssl)
