"""Tests of handlers that misbehave: pools.py SCENARIO. The module is also the handler of "python -m mosaik worker"."""

import asyncio
import contextlib
import ctypes
import multiprocessing
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import mosaik
from support import equal, wait_until

net = mosaik.connect()


def handle(job: mosaik.Job) -> object:
    """Record the process, and do what the job's value says."""
    with open("runs", "a") as file:
        file.write(f"{job.value} {os.getpid()}\n")
    if job.value == "exit":
        sys.exit(2)
    elif job.value == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    elif job.value == "hang":
        reader, _writer = socket.socketpair()
        reader.recv(1)
    elif job.value == "gil":
        ctypes.PyDLL(None).sleep(4)
    elif job.value == "forever":
        pathlib.Path("grandchild").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
        ctypes.PyDLL(None).sleep(600)
    elif job.value == "children":
        with multiprocessing.get_context("fork").Pool(1) as pool, contextlib.suppress(multiprocessing.TimeoutError):
            pool.apply_async(time.sleep, (600,)).get(timeout=0.2)
    elif job.value == "permanent":
        raise mosaik.PermanentError("no such user")
    elif job.value == "settle":
        job.done()
    elif job.value == "chain":
        job.done_and_enqueue(mosaik.JobSpec("answer", key="next"), result="chained")
    elif job.value == "answer":
        return [job.key, 10**30]
    return {"not", "JSON"}


async def handle_async(job: Any) -> None:
    await asyncio.sleep(0)
    handle(job)


def runs(value: str) -> list[int]:
    """Return the pid of each run."""
    lines = pathlib.Path("runs").read_text().splitlines() if os.path.exists("runs") else []
    return [int(line.split()[1]) for line in lines if line.split()[0] == value]


def has_ended(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except OSError:
        return True


def new_queue(*values: str, max_attempts: int = 1) -> mosaik.Queue:
    name = f"py-{sys.argv[1]}"
    net.create_collection("queue", name, policy=mosaik.JobPolicy(max_attempts=max_attempts, backoff=0.01))
    for i, value in enumerate(values):
        net.queue(name).push(value, key=f"{value}{i or ''}")
    return net.queue(name)


def dead_letters(queue: mosaik.Queue) -> dict[str, str]:
    """Wait until all other jobs are completed, and return the last errors."""
    wait_until(lambda: all(job["state"] == "failed" for job in queue.items()))
    return {job["value"]: job["last_error"] for job in queue.items()}


def run_until_empty(queue: mosaik.Queue, **options: Any) -> dict[str, str]:
    """Run a pool in the main thread, where it handles signals."""
    errors: dict[str, str] = {}

    def watch() -> None:
        try:
            errors.update(dead_letters(queue))
        finally:
            os.kill(os.getpid(), signal.SIGTERM)

    threading.Timer(0.5, watch).start()
    queue.run_pool(handle, **options)
    return errors


@contextlib.contextmanager
def worker(*arguments: str, **env: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-m", "mosaik", "worker", *arguments], env={**os.environ, **env}) as process:
        try:
            yield process
        finally:
            process.kill()


def threads() -> None:
    queue = new_queue("exit", "children", "good")
    run_until_empty(queue, workers=2)  # These jobs could exceed a timeout on a busy host.
    queue.push("hang")
    queue.push("good")
    errors = run_until_empty(queue, workers=2, timeout=2)
    overdue = "TimeoutError: the handler ignored its timeout of 2 s and is still running"
    equal(errors, {"exit": "RuntimeError: the handler called sys.exit(2)", "hang": overdue})


def processes() -> None:
    queue = new_queue("exit", "crash", "gil", "children", "permanent", "settle", "good")
    run_until_empty(queue, processes=3, lease=3, timeout=3600)  # A short timeout could expire on a busy host.
    queue.push("hang")
    queue.push("hang")  # It needs a replacement for the killed child.
    errors = run_until_empty(queue, processes=1, timeout=1)
    assert "killed by SIGKILL" in errors.pop("crash")
    want = {
        "exit": "RuntimeError: the handler called sys.exit(2)",
        "hang": "TimeoutError: the attempt exceeded its timeout of 1 s",
        "permanent": "mosaik.PermanentError: no such user",
    }
    equal((errors, len(runs("gil")), queue.stats()["completed"]), (want, 1, 4))
    assert all(map(has_ended, runs("hang") + runs("good")))


def recycling() -> None:
    equal(run_until_empty(new_queue(*["good"] * 6), processes=1, max_jobs_per_child=2), {})
    equal([runs("good").count(pid) for pid in runs("good")], [2] * 6)


def backlog() -> None:
    queue = new_queue(*["good"] * 200)
    equal((run_until_empty(queue, workers=20), len(runs("good")), queue.stats()["completed"]), ({}, 200, 200))


def results() -> None:
    queue = new_queue()
    queue.set_policy(mosaik.JobPolicy(result_ttl=600))
    keys = [queue.push(value) for value in ("chain", "good", *["answer"] * 10)]
    assert "cannot encode" in run_until_empty(queue, processes=2)["good"]
    equal(queue.result(keys[0]), "chained")
    for key in ("next", *keys[2:]):
        equal(queue.result(key), [key, 10**30])


def command() -> None:
    queue = new_queue("permanent", "exit", "hang")
    with worker("pools:handle_async", "--queue", queue.name, "--processes", "1", "--grace-period", "4s") as process:
        wait_until(lambda: runs("hang"))
        process.terminate()
        equal(process.wait(10), 0)
    equal([(job["state"], job.get("attempts", 0)) for job in queue.items() if job["value"] == "hang"], [("ready", 0)])
    equal(queue.stats()["failed"], 2)

    net.create_collection("log", "py-command")
    net.log("py-command").append("forever")
    with worker("pools:handle", "--log", "py-command", "--group", "g"):
        wait_until(lambda: os.path.exists("grandchild") and os.path.getsize("grandchild"))
    wait_until(lambda: has_ended(runs("forever")[0]) and has_ended(int(pathlib.Path("grandchild").read_text())))

    with worker("pools:missing", "--queue", "q") as process:
        equal(process.wait(30), 2)


def silence() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        with worker("pools:handle", "--queue", "q", "--grace-period", "1", "--url", url) as process, server.accept()[0]:
            process.terminate()
            equal(process.wait(5), 0)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
