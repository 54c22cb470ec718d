"""Exercises the whole API of mosaik.py against the network of TestClients."""

import os
import threading
import urllib.request
from unittest import mock

import mosaik
from support import equal, fails

net = mosaik.connect()
texts = net.map("texts")
for key in ("a b", "ä/ö", "..", "", '"quoted"', "7", "%2F", "🙂"):
    for value in ("", "line\nline", "\\ \" '", "🙂 <b>", "x" * 100_000):
        texts.put(key, value)
        equal(texts.get(key), value)
    equal(next(texts.follow_key(key)).kind, "reset")
equal(len(list(texts.items())), 8)
equal([k for k, _ in texts.items(prefix="ä")], ["ä/ö"])
texts.put("7", "seven")
equal(texts.get_many([7, "absent", "", "7"], "none"), ["seven", "none", "x" * 100_000, "seven"])
equal(texts.get_many([]), [])
fails("invalid_argument", "none", "keys", lambda: texts.get_many(["k" * 110] * 10_000))
under = texts.follow_prefix("ä/")
equal([next(under).key for _ in range(3)], [None, "ä/ö", None])
equal([texts.delete_prefix(prefix).value for prefix in ("%", "ä/", "ä/")], [1, 1, 0])
deleted = next(under)
equal((deleted.kind, deleted.key), ("deleted", "ä/ö"))
del under
fails("invalid_argument", "none", "prefix", lambda: texts.delete_prefix(""))
equal(texts.delete("7").ok, True)
equal(texts.get("7"), None)
equal(texts.get("7", "none"), "none")
fails("invalid_argument", "none", "", lambda: texts.put("a b", {"no": "text"}))
fails("not_found", "none", "", lambda: net.map("tests").get("a"))

numbers = net.map("numbers")
numbers.put(1, 2**53 + 1)
equal(numbers.get(1), 2**53 + 1)
equal(numbers.add(1, -1), 2**53)
threads = [threading.Thread(target=lambda: numbers.update(2, lambda n: (n or 0) + 1)) for _ in range(8)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
equal(numbers.get(2, strong=True), 8)


# An update that has its turn after a conflict does not block the others for as long as its function runs.
def interfere(n: int) -> int:
    if n < 10:
        numbers.update(2, lambda n: n + 1)
    return 2 * n


with mock.patch("mosaik._MAX_TURN_WAIT", 0.01):
    equal(numbers.update(2, interfere), 20)

prices = net.cell("price")
prices.put({"Symbol": "ETH", "Cents": 183400})
equal(prices.get()["Cents"], 183400)
fails("invalid_argument", "none", "Cents", lambda: prices.put({"Symbol": "ETH", "Cents": "many"}))

names = net.set("names")
equal((names.add("ann"), names.add("ann"), names.has("ann"), names.has("bob")), (True, False, True, False))
equal((list(names.items()), names.remove("ann")), (["ann"], True))

lines = net.list("lines")
for line in ("b", "c"):
    lines.append(line)
lines.insert(0, "a")
lines.put(2, "d")
equal(
    (list(lines.items()), lines.get(1), lines.get(7), lines.pop().value, lines.pop(last=True).value),
    (["a", "b", "d"], "b", None, "a", "d"),
)
fails("invalid_argument", "none", "position", lambda: lines.insert("clear", "x"))  # type: ignore[arg-type]
equal(lines.clear().value, 1)

equal(net.call("double", 21), 42)
equal(list(net.call_stream("count", 3)), [0, 1, 2])
net.stream("notes").send({"text": "hello"})
fails("out_of_range", "applied", "", lambda: net.call("double", -1))

jobs = net.queue("jobs")
equal(jobs.take(), None)
key = jobs.push("later", priority=1)
jobs.push("first", key="k", priority=2)
found = jobs.jobs(lease=20)
for want in ("first", "later"):
    job = next(found)
    with job:
        equal(job.value, want)
try:
    jobs.push("again", key="k")
    with next(found):
        raise KeyError
except KeyError:
    pass
with next(found) as job:
    equal((job.value, job.attempt), ("again", 2))
equal(list(jobs.items()), [])

with net.lock("nightly", wait=5, lease=20) as held:
    equal(held.token > 0 and not held.lost.is_set(), True)
    fails("aborted", "none", "", lambda: net.lock("nightly", wait=0).__enter__())
with net.lock("nightly", wait=5) as later:
    equal(later.token > held.token, True)


# A lock that was lost raises at the end of its block, unless the block itself has raised.
def lose(error: object = None) -> None:
    with net.lock("nightly", wait=5) as lock:
        urllib.request.urlopen(f"{os.environ['MOSAIK_WEB_URL']}/api/{lock._core._claim.path}/release", b"")
        if error:
            raise mosaik.Error("own", "from the block")


fails("aborted", "unknown", "", lose)
fails("own", "none", "", lambda: lose(True))

# The test adds to a number 20 times, and restarts the server meanwhile.
print("restart", flush=True)
seen = []
for event in numbers.follow():
    if event.kind == "put" and event.key == 3:
        seen.append(event.new)
        if event.new == 20:
            break
equal(seen, list(range(seen[0], 21)))
equal(numbers.add(3), 21)  # No write was in flight when the server stopped.

# Each lock starts its renewals at once. A later start would compete with the busy threads of the program.
with (
    mock.patch("mosaik.POLL_INTERVAL", 600),
    mock.patch("mosaik._start_thread", wraps=vars(mosaik)["_start_thread"]) as start,
):
    for _ in range(20):
        with net.lock("nightly", lease=3600):
            pass
assert start.call_count >= 20, start.call_count
print("ok", flush=True)
