"""Forks while a TLS request and a fork hook need the same lock: fork_hooks.py CA_FILE ORDER.

ORDER is "first" if that hook runs before the client's hook, and otherwise "last".
"""

import faulthandler
import importlib
import os
import ssl
import sys
import threading
from typing import Any

faulthandler.dump_traceback_later(40, exit=True)
hook_runs_first = sys.argv[2] == "first"
module_lock = threading.Lock()  # stands in for the lock of a module such as logging
requesting, forking = threading.Event(), threading.Event()


def before_fork() -> None:
    if not hook_runs_first:
        forking.set()
    module_lock.acquire()
    forking.set()


# Hooks run in the reverse order of their registration.
if hook_runs_first:
    importlib.import_module("mosaik")
os.register_at_fork(before=before_fork, after_in_parent=module_lock.release)
mosaik: Any = importlib.import_module("mosaik")
mosaik._OPENSSL_LOCK_TIMEOUT = 0.2  # Each step of the handshake waits this long.


class LockingSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        requesting.set()
        forking.wait()
        with module_lock:
            super().do_handshake(block)


def write_with_lock_in_handshake() -> None:
    tls.sslsocket_class = LockingSocket
    texts.put(sys.argv[2], "written")


def write_under_lock() -> None:
    with module_lock:
        requesting.set()
        forking.wait()
        texts.put(sys.argv[2], "written")


tls = ssl.create_default_context(cafile=sys.argv[1])
texts = mosaik.connect(tls=tls).map("texts")
writer = threading.Thread(target=write_with_lock_in_handshake if hook_runs_first else write_under_lock)
writer.start()
requesting.wait()
if not (child := os.fork()):
    os._exit(0)
os.waitpid(child, 0)
writer.join()
assert texts.get(sys.argv[2]) == "written"
