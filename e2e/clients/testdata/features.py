"""The blocking client of features_test.go: features.py SCENARIO."""

import datetime
import functools
import os
import pickle
import signal as signals
import sys
import threading
from typing import Any

import mosaik
from support import equal, fails, wait_until

net = mosaik.connect()


def collections() -> None:
    equal(net.create_collection("map", "py", quota=1 << 20).quota, 1 << 20)
    net.create_collection("map", "py", quota=1 << 20)
    fails("already_exists", "none", "", lambda: net.create_collection("map", "py", quota=1 << 21))
    equal(net.configure_collection("map", "py", quota=1 << 21).quota, 1 << 21)
    equal([(c.kind, c.quota) for c in net.list_collections() if c.name == "py"], [("map", 1 << 21)])

    accounts = net.map("py")
    equal(accounts.txn(absent=["ann"], put={"ann": 10**30, "bob": {"n": [None]}}).ok, True)
    conflict = accounts.txn(expect={"bob": {"n": [None]}, "ann": 1}, delete=["bob"])
    equal((conflict.ok, conflict.value), (False, "ann"))
    equal(accounts.txn(expect={"ann": 10**30}, put={"eve": None}, delete=["bob"]).ok, True)
    equal(dict(accounts.items()), {"ann": 10**30, "eve": None})
    equal((accounts.get("eve", "missing"), accounts.get("bob", "missing")), (None, "missing"))
    equal((net.delete_collection("map", "py"), net.delete_collection("map", "py")), (True, False))

    net.create_collection("keyedlock", "py")
    with net.keyed_lock("py", "a/1", wait=0) as first, net.keyed_lock("py", "", wait=0):
        error = fails("aborted", "none", "", net.keyed_lock("py", "a/1", wait=0).__enter__)
    with net.keyed_lock("py", "a/1", wait=0) as second:
        assert second.token > first.token

    for original in (error, mosaik.TrimmedError("text", 3, 4), mosaik.Snooze(5), mosaik.PermanentError("text")):
        copy = pickle.loads(pickle.dumps(original))
        equal((type(copy), str(copy), vars(copy)), (type(original), str(original), vars(original)))


def pool() -> None:
    policy = mosaik.JobPolicy(max_attempts=2, backoff=0.05)
    net.create_collection("queue", "py-pool", policy=policy)
    queue, stop, barrier = net.queue("py-pool"), threading.Event(), threading.Barrier(6)
    equal((queue.policy().max_attempts, queue.policy().backoff), (2, 0.05))
    runs: list[tuple[str, int]] = []

    def handle(job: mosaik.Job) -> None:
        runs.append((job.key, job.attempt))
        if job.value == "concurrent":
            barrier.wait(30)
        elif job.key == "flaky" and job.attempt == 1:
            raise ValueError("once")
        elif job.key == "permanent":
            raise mosaik.PermanentError("no such user")
        elif job.key == "snooze" and runs.count(("snooze", 1)) == 1:
            raise mosaik.Snooze(0.05)
        elif job.key in ("slow", "stuck"):
            job.canceled.wait()
            raise TimeoutError("canceled")

    def run(**options: Any) -> threading.Thread:
        stop.clear()
        thread = threading.Thread(target=queue.run_pool, args=[handle], kwargs={"stop": stop, **options}, daemon=True)
        thread.start()
        return thread

    def run_until_empty(**options: Any) -> None:
        thread = run(**options)
        wait_until(lambda: all(job["state"] == "failed" for job in queue.items()))
        stop.set()
        thread.join()

    for i in range(6):
        queue.push("concurrent", key=str(i))
    for key in ("flaky", "permanent", "snooze"):
        equal((queue.push_unique("", key), queue.push_unique("", key)), (True, False))
    run_until_empty(workers=6)
    queue.push("", key="slow")  # Only this job runs with a timeout, which the others could exceed on a busy host.
    run_until_empty(timeout=0.2)
    attempts = [("flaky", 1), ("flaky", 2), ("permanent", 1), ("slow", 1), ("slow", 2), ("snooze", 1), ("snooze", 1)]
    equal(sorted(runs), [(str(i), 1) for i in range(6)] + attempts)
    equal((queue.stats()["failed"], queue.delete("slow").ok, queue.retry_failed()), (2, True, 1))
    queue.clear()

    # A handler that is canceled after the grace period uses no attempt.
    queue.push("", key="stuck")
    thread = run(grace_period=0.1)
    wait_until(lambda: ("stuck", 1) in runs)
    stop.set()
    thread.join()
    equal([(job["state"], job.get("attempts", 0)) for job in queue.items()], [("ready", 0)])

    fails("not_found", "none", "", lambda: net.queue("missing").run_pool(handle, workers=2))
    net.delete_collection("queue", "py-pool")  # A deletion is not an outage.
    fails("not_found", "none", "", lambda: queue.run_pool(handle))


def signal() -> None:
    def handle(job: mosaik.Job) -> None:
        print("run", job.key)
        wait_until(lambda: signals.getsignal(signals.SIGTERM) == signals.SIG_DFL)
        print("draining")
        input()

    net.queue("jobs").run_pool(handle)


def retention() -> None:
    net.create_collection("log", "py-bounded")
    events, item = net.log("py-bounded"), {"account": "a", "text": "x" * 1000}
    events.set_retention(keep_bytes=2500, keep_unread=True)
    events.set_retention(keep_bytes=1, keep_for=3600, initial=True)
    equal([events.info()[name] for name in ("keep_bytes", "keep_for_ms", "keep_unread")], [2500, 3_600_000, True])
    workers = events.workers("billing", order_by="account", start=1, stop_at_dead_letter=True)
    equal(workers.seek("oldest"), {"skipped": 0, "repeated": 0})
    equal(workers.info()["stop_at_dead_letter"], True)
    equal([events.append_if(1, [item, item]), events.append_if(1, [item])], [mosaik.Span(1, 2), None])
    try:
        events.append(item)
        raise AssertionError("the full log has accepted an item")
    except mosaik.LogFullError as e:
        equal((e.effect, "billing" in e.message), ("none", True))
    events.trim(2)
    equal((events.append(item), events.info()["oldest"]), (mosaik.Span(3, 3), 2))


def trimmed() -> None:
    net.create_collection("log", "py-trimmed")
    events = net.log("py-trimmed")
    events.append_batch(range(1, 41))
    for name in ("strict", "skipping"):
        events.workers(name).seek("oldest")
    events.trim(3)
    seen, stop = [], threading.Event()

    def handle(job: mosaik.Job) -> None:
        seen.append(job.key)
        if job.key == 5:  # The pool has a backlog, so a batch reports this loss.
            events.trim(30)
        if job.key == 40:
            stop.set()

    for oldest in (3, 30):
        try:
            events.workers("strict").run_pool(handle, stop=stop)
            raise AssertionError(f"the pool has skipped to offset {oldest}")
        except mosaik.TrimmedError as e:
            equal(e.oldest, oldest)
    events.workers("skipping", skip_trimmed=True).run_pool(handle, stop=stop)
    equal(seen, [3, 4, 5, *range(30, 41)])


def stopping() -> None:
    """A pool fails if its group cannot stop at dead letters."""
    net.create_collection("log", "py-stopping")
    events = net.log("py-stopping")
    events.append_batch([{"account": "a"}] * 2)
    job = events.workers("ledger", order_by="account").take()
    assert job
    job.fail("malformed", permanent=True)
    workers = events.workers("ledger", order_by="account", stop_at_dead_letter=True)
    stop = threading.Event()
    error = fails("failed_precondition", "none", "", lambda: workers.run_pool(lambda _: stop.set(), stop=stop))
    assert "retry or purge" in str(error)


def deleted() -> None:
    net.create_collection("log", "py-deleted")
    events = net.log("py-deleted")
    events.append_batch([1, 2, 3])
    workers, cursor, seen = events.workers("mail"), events.cursor("mail"), []

    def loop(handle: Any) -> None:
        for job in workers.jobs():
            handle(job)

    def takes(handle: Any) -> None:
        while True:
            handle(workers.take())

    def handle(consumer: Any, _work: Any) -> None:
        seen.append(1)
        assert len(seen) == 1, "the deleted consumer has returned"
        consumer.delete()

    for consumer, run in (
        (workers, workers.run_pool),
        (workers, loop),
        (events.workers("mail"), takes),
        (cursor, cursor.run),
    ):
        seen.clear()
        try:
            run(functools.partial(handle, consumer))
        except mosaik.Error as e:
            equal((e.code, "was deleted" in e.message), ("not_found", True))
        equal((seen, events.info()["workers"], events.info()["cursors"]), ([1], [], []))


def log() -> None:
    equal(net.create_collection("log", "py-log", keep_for=3600).keep_for, 3600)
    events = net.log("py-log")
    equal(events.append({"account": "a", "n": 10**30}), mosaik.Span(1, 1))
    batch = [{"account": "ab"[n % 2], "n": n} for n in range(2, 8)]
    for _ in range(2):
        equal(events.append_batch(batch, source="import", sequence=0), mosaik.Span(2, 7))
    equal((events.sequence("import"), events.sequence("other"), events.info()["next"]), (0, None, 8))
    items = list(events.read())
    equal([item.value["n"] for item in items], [10**30, *range(2, 8)])
    equal([item.offset for item in events.read(items[1].resume, 5)], [3, 4])
    equal(list(events.read(datetime.datetime.now() + datetime.timedelta(hours=1))), [])
    tail = events.tail(7)
    equal(next(tail), items[6])
    events.append({"account": "a", "n": 8})
    equal(next(tail).offset, 8)

    with events.cursor("billing") as cursor:
        fails("aborted", "none", "", events.cursor("billing", wait=0).__enter__)
        cursor.commit([item for _, item in zip(range(3), cursor.tail(), strict=False)][1])

    def read_until_fenced() -> None:
        with events.cursor("billing", wait=0) as cursor:
            item = next(cursor.tail())
            equal(item.offset, 3)
            cursor.seek("next")
            cursor.commit(item)

    fails("aborted", "none", "", read_until_fenced)
    equal((cursor.info()["lag"], cursor.delete()), (0, True))

    workers, stop, done = events.workers("mail", order_by="account"), threading.Event(), []

    def handle(job: mosaik.Job) -> None:
        done.append((job.value["account"], job.key))
        if len(done) == 8:
            stop.set()
        if job.key == 8:
            raise mosaik.PermanentError("no address")

    workers.run_pool(handle, workers=3, stop=stop)
    equal([offset for account, offset in done if account == "a"], [1, 2, 4, 6, 8])
    equal(([item["offset"] for item in workers.failed()], workers.retry(8), workers.purge_failed()), ([8], True, 0))

    configured, moved = events.workers("new", order_by="account", start=5), events.workers("moved", order_by="account")
    configured.set_policy(mosaik.JobPolicy(max_attempts=2))
    moved.seek(5)
    for group in configured, moved:
        equal((group.info()["order_by"], group.info()["offset"]), ("account", 5))

    fails("aborted", "none", "", lambda: events.append({}, source="gap", sequence=2, previous=1))
    net.create_collection("map", "py-sums")
    sums, stop, repeated = net.map("py-sums"), threading.Event(), []

    def settle(job: mosaik.Job) -> None:
        job.step(sums, "fee").add("fees", 5)
        job.step(sums, "count").update("count", lambda n: (n or 0) + 1)
        repeated.append(job.step(events, "copy").append({}).duplicate)
        if len(repeated) == 1:
            raise mosaik.Snooze(0)
        stop.set()

    events.workers("once", order_by="none").run_pool(settle, stop=stop)
    equal((repeated, sums.get("fees"), sums.get("count")), ([False, True], 5, 1))


def listings() -> None:
    """A loop that removes elements misses none, and a loop that loses its place fails."""
    count = 1020
    net.create_collection("queue", "py-listed")
    net.create_collection("list", "py-listed")
    queue, values = net.queue("py-listed"), net.list("py-listed")
    for i in range(count):
        queue.push(i, key=str(i))
        values.append(i)
    jobs, seen = queue.items(), []
    for job, value in zip(jobs, values.items(), strict=True):
        seen.append((job["value"], value))
        if len(seen) <= 10:
            queue.delete(job["key"])
            values.delete(0)
    equal(seen, [(i, i) for i in range(count)])
    listing = values.items()
    next(listing)
    values.clear()
    fails("aborted", "none", "", lambda: list(listing))


def serve() -> None:
    def reprice(quote: dict[str, Any]) -> object:
        if quote["Symbol"] == "missing":
            raise mosaik.Error("not_found", "missing symbol")
        if quote["Symbol"] == "crash":
            raise KeyError("crash")
        return {**quote, "Cents": float("nan") if quote["Symbol"] == "NaN" else quote["Cents"] + 1}

    net.serve("reprice", reprice)


def tls() -> None:
    url, ca_file = os.environ["MOSAIK_WEB_URL"], sys.argv[2]
    texts = mosaik.connect(ca_file=ca_file).map("texts")
    texts.put("large", "x" * 500_000)
    equal(len(texts.get("large")), 500_000)
    equal(next(event for event in texts.follow() if event.kind == "put").key, "large")
    for untrusted in (net, mosaik.connect(url.replace("127.0.0.1", "localhost"), ca_file=ca_file)):
        assert "certificate" in str(fails("unavailable", "none", "", untrusted.map("texts").clear))


globals()[sys.argv[1]]()
