"""Delays a fork while a thread may hold one of OpenSSL's global locks. The child would wait for that lock forever.

OpenSSL takes these locks to load certificates, in a handshake, and for the session tickets before the first response.
"""

from __future__ import annotations

import os
import sys
import threading

from ._runtime import process_id

_openssl_locks: dict[object, threading.RLock] = {}


def openssl_lock() -> threading.RLock:
    """Return the lock that excludes forks. Its holder must not wait for the network."""
    # A forked child and an exiting interpreter get a new lock, because the thread that holds the old one may be gone.
    return _openssl_locks.setdefault((process_id(), sys.is_finalizing()), threading.RLock())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=lambda: openssl_lock().acquire(), after_in_parent=lambda: openssl_lock().release())
