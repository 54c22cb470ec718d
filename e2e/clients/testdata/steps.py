"""The steps of features_test.go and steps_test.go: steps.py SCENARIO."""

import asyncio
import concurrent.futures
import contextlib
import copy
import sys
import threading
import uuid
from typing import Any

import mosaik
from support import equal, fails, wait_until

net, name = mosaik.connect(), "py steps " + sys.argv[1]
queue, log, sums = net.queue(name + " q"), net.log(name + " l"), net.map(name + " m")


def create() -> None:
    for kind in ("queue", "log", "map"):
        net.create_collection(kind, f"{name} {kind[0]}")


def open_account(old: object) -> int:
    equal(old, None)
    return 7


def bill(job: mosaik.Job) -> None:
    """The first attempt ignores the reuse of a step, and the second must get the same outcomes."""
    key = job.id()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        number = threads.submit(lambda: job.step(sums, "number").add("invoice")).result()
    paid = job.step(sums, "pay").txn(expect={key: 7}, add={"paid": 1})
    opened = job.step(sums, "open").update(key, open_account)
    count = job.step(sums, "count").update("count", lambda n: (n or 0) + 1)
    equal((number, paid.ok, opened, count), (job.value, False, 7, job.value))
    if job.attempt == 1:
        with contextlib.suppress(mosaik.StepReusedError):
            job.step(sums, "pay").add("paid")
    else:
        assert "already used the step 'pay'" in job.last_error, job.last_error
        sums.put("billed", job.value)


class Billed:
    """Stops a pool after an invoice."""

    def __init__(self, number: int) -> None:
        self.number = number

    def is_set(self) -> bool:
        return bool(sums.get("billed") == self.number)


def jobs() -> None:
    create()
    workers = log.workers("w")
    for source in (queue, workers):
        source.set_policy(mosaik.JobPolicy(max_attempts=2, backoff=0.001))
    for number, processes in ((1, 1), (2, None)):
        queue.push(number, "same")
        queue.run_pool(bill, stop=Billed(number), processes=processes)
    log.append_batch([3, 4])

    def take() -> mosaik.Job:
        job = workers.take(30)
        assert job
        return job

    def once(handler: Any) -> None:
        with take() as job:
            handler(job)

    with take() as first:
        first.step(sums, "a").add("items")
    fails("failed_precondition", "none", "", lambda: first.step(sums, "late").add("items"))
    fails("invalid_argument", "none", "", lambda: once(lambda job: [job.step(sums, "t").add(k) for k in "ab"]))
    once(lambda job: job.step(sums, "a").add("items"))
    workers.seek(1)
    error = fails("aborted", "none", "", lambda: once(lambda job: job.step(sums, "a").add("items")))
    assert isinstance(error, mosaik.AlreadyFinishedError)
    wait_until(lambda: [item["attempts"] for item in workers.failed()] == [1])
    equal([sums.get(key) for key in ("invoice", "count", "paid", "items")], [2, 2, None, 2])


def stage() -> None:
    create()
    cursor, stop, seen = log.cursor("c"), threading.Event(), []
    log.append_batch(range(12))

    def crash(batch: mosaik.Batch) -> None:
        seen.append((batch[0].offset, len(copy.deepcopy(batch))))
        if len(seen) == 1:
            cursor.seek(1)  # The step finds that the cursor is lost.
        for _ in range(1 if batch[0].offset == 1 else 2):
            with contextlib.suppress(mosaik.StepReusedError):
                batch.step(sums, "sum").add("sum", len(batch))

    def too_large(batch: mosaik.Batch) -> None:
        batch.step(sums, "sum").add("sum", len(batch))
        raise mosaik.Error("resource_exhausted", "too large", status=413)

    def finish(batch: mosaik.Batch) -> None:
        with contextlib.suppress(mosaik.AlreadyFinishedError):
            batch.step(sums, "sum").add("sum", len(batch))
        if batch[-1].offset == 12:
            stop.set()

    for size in (5, 2, 100):
        with contextlib.suppress(mosaik.StepReusedError):
            cursor.run(crash, batch_size=size)
    equal(seen, [(1, 5)] * 2 + [(6, 5)] * 3)
    assert "6 to 10 cannot be split" in fails("resource_exhausted", "none", "", lambda: cursor.run(too_large)).message
    cursor.seek(1)
    assert isinstance(fails("aborted", "none", "", lambda: cursor.run(crash)), mosaik.AlreadyFinishedError)
    equal(seen[5:], [(1, 5)])
    cursor.run(finish, batch_size=3, stop=stop)
    equal(sums.get("sum"), 12)


def aio() -> None:
    async def main() -> None:
        client, stop, seen = mosaik.connect_async(), asyncio.Event(), []

        async def handle(job: mosaik.AsyncJob) -> None:
            writes = [job.step(client.map(sums.name), step).add("n") for step in "ab"]
            seen.append([await job.id(), *await asyncio.gather(*writes)])
            if len(seen) == 1:
                raise mosaik.Snooze(0)
            stop.set()

        await client.log(log.name).workers("w").run_pool(handle, stop=stop)
        equal(seen[0], seen[1])

    create()
    log.append(1)
    asyncio.run(main())
    equal(sums.get("n"), 2)


def change(job: mosaik.Job) -> None:
    """The retry differs from the first attempt in the way that the job's value names."""
    step, first = job.step(sums, "write"), job.attempt == 1
    with contextlib.suppress(mosaik.StepReusedError):
        if job.value == "method" and not first:
            step.put(job.key, 1)
        else:
            step.add(job.key if first or job.value != "keys" else "other", job.attempt)
        if job.value == "twice" and not first:
            step.add(job.key, job.attempt)
    if first:
        raise RuntimeError("crash")


class Drained:
    """Stops a pool when only dead letters are left."""

    def is_set(self) -> bool:
        return all(job["state"] == "failed" for job in queue.items())


def changed() -> None:
    create()
    queue.set_policy(mosaik.JobPolicy(max_attempts=3, backoff=0.001))
    for processes in (None, 1):
        for kind in ("values", "keys", "method", "twice"):
            queue.push(kind, kind)
        queue.run_pool(change, stop=Drained(), processes=processes)
        equal({job["key"]: job["attempts"] for job in queue.items()}, {"keys": 2, "method": 2, "twice": 3})
    equal([sums.get(key) for key in ("values", "keys", "method", "twice", "other")], [2, 2, 2, 2, None])

    def write(batch: mosaik.Batch) -> None:
        batch.step(sums, "write").add(str(uuid.uuid4()))
        raise KeyError

    log.append(1)
    for error in (KeyError, mosaik.StepReusedError):
        with contextlib.suppress(error):
            log.cursor("c").run(write)


def hedged() -> None:
    equal([log.append(1, source="s", sequence=1).duplicate for _ in range(2)], [False, True])


globals()[sys.argv[1]]()
