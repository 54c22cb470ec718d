"""Forks while another thread is in a TLS handshake. The argument is the CA file."""

import os
import ssl
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import mosaik

library_lock = threading.Lock()  # stands in for OpenSSL's locks, which are held too briefly to test
locked, forked = threading.Event(), threading.Event()


class SlowSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        with library_lock:
            if not locked.is_set():
                locked.set()
                forked.wait(0.5)  # times out if the fork waits for this call
            super().do_handshake(block)


tls = ssl.create_default_context(cafile=sys.argv[1])
tls.sslsocket_class = SlowSocket
texts = mosaik.connect(tls=tls).map("texts")


def write_in_child() -> None:
    assert not library_lock.locked(), "the child has inherited a held lock"
    writer = threading.Thread(target=texts.put, args=("child", "2"))
    writer.start()
    writer.join()
    os._exit(0)


with ThreadPoolExecutor() as executor:
    write = executor.submit(texts.put, "parent", "1")
    locked.wait()
    if not (child := os.fork()):
        write_in_child()
    forked.set()
    write.result()
assert os.waitpid(child, 0)[1] == 0, "the child has failed"
assert texts.get("child") == "2"
