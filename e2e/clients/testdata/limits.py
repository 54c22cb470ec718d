"""The client of the tests in limits_test.go: limits.py sizes|timeout|place."""

import sys

import mosaik
from support import equal, fails

LIMIT = 4 << 20

if sys.argv[1] == "sizes":
    net = mosaik.connect()
    texts, rest = net.map("texts"), "x" * (LIMIT - 256)
    texts.put("k", "a" + rest)
    texts.update("k", lambda old: "b" + old[1:])
    assert texts.get("k") == "b" + rest
    error = fails("resource_exhausted", "none", "", lambda: net.stream("unread").send("x" * (LIMIT + 4)))
    equal((error.status, f"{LIMIT} bytes: it has 41943" in str(error)), (413, True))
elif sys.argv[1] == "timeout":
    vars(mosaik)["_DEFAULT_TIMEOUT"] = 3.0
    try:
        mosaik.connect().map("texts").put("k", "x" * 200_000)
    except mosaik.Error as e:
        equal(e.code, "unavailable")
else:
    with mosaik.connect().lock("nightly"):
        pass
