"""The client of TestSlowLink and the tests of uploads: slowlink.py transfer|failover."""

import sys
from concurrent.futures import ThreadPoolExecutor

import mosaik
from support import equal, fails

LARGE = "x" * 600_000  # takes 5 s

if sys.argv[1] == "failover":
    mosaik.connect(timeout=30).map("texts").put("large", LARGE)
    sys.exit()

vars(mosaik)["_DEFAULT_TIMEOUT"] = 5.0
net = mosaik.connect()
texts = net.map("texts")
with net.lock("nightly", lease=6), ThreadPoolExecutor() as threads:
    upload, download = threads.submit(texts.put, "large", LARGE), threads.submit(texts.get, "stored")
    texts.put("small", "x")
    upload.result()
    equal(download.result(), LARGE)
fails("unavailable", "unknown", "", lambda: mosaik.connect(timeout=3).map("texts").put("late", LARGE))
