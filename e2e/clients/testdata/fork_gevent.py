"""A native thread opens a TLS connection while a program that gevent has patched forks. The argument is the CA file."""

import faulthandler
import importlib
import os
import sys
from _thread import allocate_lock, start_new_thread  # These names keep the functions that gevent replaces.
from os import waitpid
from time import sleep

faulthandler.dump_traceback_later(40, exit=True)
importlib.import_module("gevent.monkey").patch_all()
importlib.import_module("gevent").get_hub()
written = allocate_lock()
written.acquire()


def write() -> None:
    try:
        mosaik.connect(ca_file=sys.argv[1]).map("texts").put("gevent", "written")
    finally:
        written.release()


def start_writer() -> None:
    start_new_thread(write, ())
    sleep(0.5)  # The writer reaches the client's lock, which this fork holds.


os.register_at_fork(before=start_writer)  # It runs after the hook that the client registers.
mosaik = importlib.import_module("mosaik")
texts = mosaik.connect(ca_file=sys.argv[1]).map("texts")
if not (child := os.fork()):
    os._exit(0)
written.acquire()  # This blocks gevent's event loop, which a lock of gevent would need to wake the writer.
waitpid(child, 0)  # gevent's version hangs if the child has exited before fork returns.
assert texts.get("gevent") == "written"
