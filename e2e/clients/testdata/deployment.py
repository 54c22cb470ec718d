"""The clients of deployment_test.go: deployment.py SCENARIO."""

import contextlib
import signal
import sys
import threading
import time

import mosaik
from support import equal, fails

net = mosaik.connect()


def fresh() -> None:
    """A collection that has never been written can be read and cleared, as the set-up of a test does."""
    equal([c.clear().value or 0 for c in (net.map("fresh"), net.queue("fresh"), net.set("fresh"))], [0, 0, 0])
    equal((net.map("fresh").delete("k").ok, net.map("fresh").get("k")), (False, None))


def objects() -> None:
    """A team without Go can store objects, and no first write makes a map reject ordinary numbers."""
    net.map("orders").put("1", {"sku": "a", "n": 2})
    net.queue("orders").push({"order": 1}, key="1")
    net.map("prices").put("a", 10)
    net.map("prices").put("b", 9.99)
    equal((net.map("orders").get("1"), net.queue("orders").get("1")), ({"sku": "a", "n": 2}, {"order": 1}))
    equal(dict(net.map("prices").items()), {"a": 10, "b": 9.99})


def numbers() -> None:
    """Values come back as they were written, or are rejected."""
    values = net.map("numbers")
    valid: list[object] = [1, 2**53 + 1, -(2**63), 10**30, 0.1, 1e308, 5e-324, True, None, "7", "😀\0\r\n\u2028", [{}]]
    for value in valid:
        values.put("k", value)
        got = values.get("k", "missing")
        equal((got, type(got)), (value, type(value)))
    for invalid in (float("nan"), "\ud83d", b"bytes"):
        with contextlib.suppress(ValueError, TypeError):
            values.put("k", invalid)
    equal(values.get("k"), [{}])


def interrupted() -> None:
    """After a signal handler has raised during a request, the next request gets its own response."""

    class Limit(BaseException):
        pass

    def limit(*_: object) -> None:
        raise Limit

    letters = net.map("letters")
    letters.txn(put={"a": "A", "b": "B"})
    signal.signal(signal.SIGALRM, limit)
    for i in range(60):
        with contextlib.suppress(Limit):
            signal.setitimer(signal.ITIMER_REAL, 0.0001 + i * 0.00005)
            while signal.getitimer(signal.ITIMER_REAL)[0]:
                letters.get("a")
        equal(letters.get("b"), "B")


def balanced() -> None:
    """Reads, jobs and locks work when consecutive requests reach different servers."""
    values, queue = net.map("balanced"), net.queue("balanced")
    for i in range(20):
        values.put("k", i)
        equal(values.get("k"), i)
    for i in range(5):
        queue.push(i)
    for i, job in zip(range(5), queue.jobs(), strict=False):
        with job:
            equal(job.value, i)
    equal(list(queue.items()), [])
    for _ in range(2):
        with net.lock("balanced", wait=0):
            pass


def poison() -> None:
    """A job that always fails waits between attempts, does not block other jobs, and ends as a dead letter."""
    queue, runs = net.queue("poison"), []
    queue.set_policy(mosaik.JobPolicy(max_attempts=2, backoff=1))
    queue.push("bad", key="bad")
    queue.push("good", key="good")
    for _, job in zip(range(3), queue.jobs(), strict=False):
        with contextlib.suppress(ValueError), job:
            runs.append((job.key, time.monotonic()))
            if job.value == "bad":
                raise ValueError("cannot be done")
    times = [at for key, at in runs if key == "bad"]
    assert times[1] - times[0] > 0.5, runs
    equal([(j["key"], j["last_error"]) for j in queue.items("failed")], [("bad", "ValueError: cannot be done")])


def idle() -> None:
    """A worker waits for longer than the proxy's idle timeout."""
    threading.Timer(3, lambda: net.queue("idle").push("late")).start()
    equal(next(net.queue("idle").jobs()).value, "late")


def subscriber() -> None:
    for event in net.map("m").follow():
        print(event.kind, event.key)


def worker() -> None:
    net.queue("q").push("text", key="first")
    for job in net.queue("q").jobs():
        with job:
            pass
        print("run", job.key)


def hold() -> None:
    """Holds a job and a lock while the server restarts. Leaving the blocks raises if either was lost."""
    queue = net.queue("q")
    queue.push("invoice")
    with net.lock("cron"), next(queue.jobs()):
        print("holding")
        input()
    equal(list(queue.items()), [])


def contend() -> None:
    equal(net.queue("q").take(), None)
    fails("aborted", "none", "", net.lock("cron", wait=0).__enter__)


globals()[sys.argv[1]]()
