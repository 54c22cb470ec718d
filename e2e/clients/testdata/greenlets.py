"""The cases of TestForkUnderGevent: greenlets.py CASE."""

import importlib

importlib.import_module("gevent.monkey").patch_all()

import os  # noqa: E402
import sys  # noqa: E402
import threading  # noqa: E402
import time  # noqa: E402
from collections.abc import Callable  # noqa: E402
from pathlib import Path  # noqa: E402

import mosaik  # noqa: E402
from support import equal, wait_until  # noqa: E402

name, net, parent, stop = sys.argv[1], mosaik.connect(), os.getpid(), threading.Event()
for kind in "log", "queue", "lock":
    net.create_collection(kind, f"{name}-{kind}")
log, queue, lock = net.log(f"{name}-log"), net.queue(f"{name}-queue"), net.lock(f"{name}-lock")
ledger = Path("ledger")
ledger.touch()


def note(event: object) -> None:
    with ledger.open("a") as file:
        file.write(f"{'parent' if os.getpid() == parent else 'child'} {event}\n")


def notes() -> list[str]:
    return sorted(ledger.read_text().splitlines())


def start(*targets: Callable[[], object]) -> list[threading.Thread]:
    threads = [threading.Thread(target=target, daemon=True) for target in targets]
    for thread in threads:
        thread.start()
    return threads


def call(function: str, argument: object = None) -> object:
    """Call a function once a worker serves it."""
    while True:
        try:
            return net.call(function, argument)
        except mosaik.Error as e:
            if e.effect != "none":
                raise
            time.sleep(0.05)


def fork_worker() -> int:
    """Fork a child that uses the client until the parent has finished, like a worker of gunicorn --preload."""
    if not (child := os.fork()):
        wait_until(lambda: log.info() and Path("finished").exists())
        sys.exit()
    return child


def finish(children: list[int]) -> None:
    Path("finished").touch()
    for child in children:
        equal(os.waitpid(child, 0)[1], 0)


def consumers() -> None:
    """Busy and idle consumers start again in each child, and each item runs in only one process."""
    running: set[str] = set()

    def handle(consumer: str, key: object) -> None:
        running.add(consumer)
        wait_until(Path("forked").exists)
        note(f"{consumer} {key}")

    log.append_batch(range(100))
    threads = start(
        lambda: log.workers("g").run_pool(lambda job: handle("group", job.value), workers=8, stop=stop),
        lambda: log.cursor("c").run(lambda batch: handle("cursor", batch[0].value), batch_size=10, stop=stop),
        lambda: queue.run_pool(lambda job: handle("queue", job.value), workers=2, stop=stop),
        lambda: net.serve("echo", lambda argument: handle("function", argument), stop=stop),
    )
    wait_until(lambda: len(running) == 2)
    children = [fork_worker()]
    Path("forked").touch()
    wait_until(lambda: len(notes()) > 20)
    children.append(fork_worker())  # Batches are in flight now.
    for i in range(5):
        queue.push(i)
        call("echo", i)
    counts = {"group": range(100), "cursor": range(0, 100, 10), "queue": range(5), "function": range(5)}
    want = sorted(f"{consumer} {i}" for consumer, keys in counts.items() for i in keys)
    wait_until(lambda: len(notes()) >= len(want))
    stop.set()
    for thread in threads:
        thread.join()
    log.append(100)  # Only the children are left to process these.
    queue.push(100)
    call("echo", 100)
    want += [f"{consumer} 100" for consumer in counts]
    wait_until(lambda: len(notes()) >= len(want))
    finish(children)
    equal(sorted(line.partition(" ")[2] for line in notes()), sorted(want))


def waiters() -> None:
    """Only the parent gets the lock and the job that it was waiting for. Both processes get the items of a tail."""

    def wait_for(get: Callable[[], object]) -> None:
        try:
            note(get())
        except mosaik.Error as e:
            note(e.code)

    def acquire() -> str:
        with lock:
            return "lock"

    with net.lock(lock.name):
        start(
            lambda: wait_for(acquire),
            lambda: wait_for(lambda: next(queue.jobs()).value),
            lambda: wait_for(lambda: next(log.tail()).value),
        )
        time.sleep(0.5)  # The calls are in flight then, but the outcome is the same if they are still connecting.
        child = fork_worker()
    queue.push("job")
    log.append("item")
    wait_until(lambda: len(notes()) == 6)
    finish([child])
    equal(notes(), ["child canceled", "child canceled", "child item", "parent item", "parent job", "parent lock"])


def forking_handlers() -> None:
    """The child of a handler ends with that handler, and leaves the outcome to the parent."""

    def handle(_: object) -> str:
        for leave in str, sys.exit:
            if not (child := os.fork()):
                time.sleep(0.2)  # The copies of the other greenlets get time to run.
                # gevent's waitpid hangs if the child has exited before fork returns.
                wait_until(Path(f"forked-{os.getpid()}").exists)
                return str(leave())
            Path(f"forked-{child}").touch()
            equal(os.waitpid(child, 0)[1], 0)
        note("handled")
        stop.set()
        return "parent"

    log.append(1)
    log.cursor("c").run(handle, stop=stop)
    stop.clear()
    log.workers("g").run_pool(handle, stop=stop)
    stop.clear()
    start(lambda: note(call("fork")))
    net.serve("fork", handle, stop=stop)
    wait_until(lambda: len(notes()) == 4)
    equal(notes(), ["parent handled"] * 3 + ["parent parent"])


globals()[name]()
