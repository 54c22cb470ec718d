"""Tests of the outcomes of handlers and of the life of child processes: handlers.py SCENARIO."""

import asyncio
import atexit
import concurrent.futures
import functools
import http.server
import json
import logging.handlers
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import mosaik
from support import equal, wait_until

if TYPE_CHECKING:
    from decimal import Decimal

net = mosaik.connect()
internals: Any = mosaik  # The single file also has the private names.


def new_queue(name: str, *keys: str, attempts: int = 1) -> mosaik.Queue:
    net.create_collection("queue", name, policy=mosaik.JobPolicy(max_attempts=attempts, backoff=0.01, result_ttl=600))
    for key in keys:
        net.queue(name).push(key, key=key)
    return net.queue(name)


def finished(queue: mosaik.Queue) -> Any:
    """Return a stop event that is set when only dead letters remain."""
    return SimpleNamespace(is_set=lambda: all(job["state"] == "failed" for job in queue.items()))


def raises(kind: type[BaseException], text: str, function: Callable[..., object], *args: Any, **options: Any) -> None:
    try:
        function(*args, **options)
    except kind as e:
        assert text in str(e), e
    else:
        raise AssertionError(f"no error, want {text}")


def generator(job: object) -> Any:
    yield job


def needs_amount(job: object, amount: Decimal) -> None:
    """Its annotation cannot be evaluated when the program runs."""


class Sender:
    async def __call__(self, job: Any) -> object:
        return job.key


def rejected() -> None:
    queue = new_queue("rejected", "a")
    raises(TypeError, "generator", queue.run_pool, functools.partial(generator))
    raises(TypeError, "generator", net.serve, "f", generator)
    raises(TypeError, "connect_async", queue.run_pool, Sender())
    raises(TypeError, "one argument", queue.run_pool, Sender)
    raises(TypeError, "one argument", queue.run_pool, needs_amount)
    raises(TypeError, "must be a function", queue.run_pool, "tasks:send")
    raises(TypeError, "concurrency", queue.run_pool, id, concurrency=8)
    raises(ValueError, "requires processes", queue.run_pool, id, on_child_exit=print)
    raises(OSError, "ZeroDivisionError", queue.run_pool, id, processes=1, on_child_start=lambda: 1 / 0)
    for arguments in ("builtins:id --queue a --queue b", "handlers:generator --queue a"):
        raises(SystemExit, "2", internals.run_command, ["worker", *arguments.split()])

    job = queue.take(30)
    assert job and job.attempt == 1
    net.create_collection("log", "rejected")
    log = net.log("rejected")
    log.append(1)
    raises(TypeError, "second argument", job.step, "name", log)
    raises(TypeError, "second argument", log.cursor("c").run, lambda batch: batch.step("name", log))
    raises(TypeError, "without running it", log.cursor("d").run, generator)
    for target in (None, net, net.map, net.lock("l"), log.workers("g")):
        raises(TypeError, "a collection or a log", job.step, target, "name")

    cpus = os.sched_getaffinity(0)
    os.makedirs("proc/self")
    os.makedirs("sys/fs/cgroup/pod/worker")
    Path("proc/self/cgroup").write_text("0::/pod/worker\n")
    for quota, want in (("50000", 1), ("100001", min(len(cpus), 2)), ("max", len(cpus))):
        Path("sys/fs/cgroup/pod/cpu.max").write_text(quota + " 100000\n")
        equal(internals._usable_cpus(Path()), want)
    os.sched_setaffinity(0, [min(cpus)])
    equal(internals._usable_cpus(), 1)


class Unreadable(dict[str, int]):
    def items(self) -> Any:
        raise KeyError("detached")


class ResponseError(Exception):
    def __getattr__(self, name: str) -> object:
        raise KeyError(name)


def recurse(depth: int) -> None:
    if depth:
        recurse(depth - 1)
    raise ValueError("two\nlines " + "é" * 200)  # innermost


def outcomes() -> None:
    def throw(error: BaseException) -> None:
        raise error

    cases: dict[str, Callable[[], object]] = {  # by a part of the summary
        "cancel": lambda: throw(asyncio.CancelledError()),
        "keyboardinterrupt": lambda: throw(KeyboardInterrupt()),
        "generatorexit": lambda: throw(GeneratorExit()),
        "responseerror": lambda: throw(ResponseError()),
        "finite number": lambda: throw(mosaik.Snooze(float("inf"))),
        "too large": lambda: throw(mosaik.Snooze(1e30)),
        "no such user": lambda: throw(mosaik.PermanentError("no such user")),
        "without running it": lambda: generator(1),
        "cannot encode": lambda: Unreadable(a=1),
        "two\nlines": lambda: recurse(50),
    }

    def handle(job: Any) -> object:
        return Sender()(job) if job.key == "good" else cases[job.key]()

    async def handle_async(job: Any) -> object:
        return handle(job)

    signal.signal(signal.SIGINT, signal.SIG_DFL)  # KeyboardInterrupt can then only come from a handler.
    logging.basicConfig(filename="errors", level=logging.ERROR, format="@error %(message)s")
    for i, processes in enumerate((None, 1, None, 1)):
        queue = new_queue(f"outcomes-{i}", *cases, "good")
        os.truncate("errors", 0)
        if i < 2:
            queue.run_pool(handle, processes=processes, stop=finished(queue))
        else:
            source = mosaik.connect_async().queue(queue.name)
            asyncio.run(source.run_pool(handle_async, processes=processes, stop=finished(queue)))
        equal(queue.result("good"), "good")
        for key in cases:
            assert key in queue.status(key)["last_error"].lower(), (i, queue.status(key))
        status = queue.status("two\nlines")
        assert status["traceback"].endswith("# innermost") and status["last_error"].endswith("é" * 200), status
        equal(Path("errors").read_text().count("@error"), len(cases))


def lifecycle() -> None:
    log, file = logging.Logger("audit"), open("buffered", "a")  # noqa: SIM115
    log.addHandler(logging.handlers.MemoryHandler(100, target=logging.FileHandler("audit")))
    database = SimpleNamespace(vendor="postgresql", connection="inherited")
    libraries: dict[str, Any] = {
        "django.conf": SimpleNamespace(settings=SimpleNamespace(configured=True)),
        "django.db": SimpleNamespace(
            connections=SimpleNamespace(all=lambda **_: [database]), close_old_connections=lambda: log.info("close")
        ),
        "sentry_sdk": SimpleNamespace(flush=lambda: log.info("sentry")),
    }
    sys.modules.update(libraries)
    atexit.register(log.info, "inherited")
    log.info("parent")
    file.write("parent ")

    async def start() -> None:
        log.info("start")
        atexit.register(log.info, "atexit")

    def handle(job: mosaik.Job) -> None:
        equal(database.connection, None)
        log.info(job.key)
        file.write(job.key)

    queue = new_queue("lifecycle", "a", "b", "c")
    hooks: dict[str, Any] = {"on_child_start": start, "on_child_exit": lambda: log.info("exit")}
    queue.run_pool(handle, processes=1, max_jobs_per_child=2, stop=finished(queue), **hooks)
    want = "parent start close a close close b close exit atexit sentry start close c close exit atexit sentry"
    equal((Path("audit").read_text().split(), Path("buffered").read_text()), (want.split(), "parent abc"))

    queue.push("d")
    queue.run_pool(id, processes=1, grace_period=600, stop=finished(queue), on_child_exit=lambda: time.sleep(600))


def executors() -> None:
    """A child does not wait for the executor threads of its parent."""
    queue = new_queue("executors", "a")
    with open("buffered", "a") as file, concurrent.futures.ThreadPoolExecutor(1) as threads:
        threads.submit(queue.run_pool, lambda job: file.write(job.key), processes=1, stop=finished(queue)).result()
    equal(Path("buffered").read_text(), "a")

    state = SimpleNamespace(single_thread_executor=concurrent.futures.ThreadPoolExecutor(1))
    state.single_thread_executor.submit(int).result()
    libraries: dict[str, Any] = {
        "django.conf": SimpleNamespace(settings=SimpleNamespace(configured=True)),
        "django.db": SimpleNamespace(connections=SimpleNamespace(all=lambda **_: []), close_old_connections=int),
        "asgiref.sync": SimpleNamespace(
            SyncToAsync=state,
            sync_to_async=lambda f: lambda: asyncio.wrap_future(state.single_thread_executor.submit(f)),
        ),
    }
    sys.modules.update(libraries)
    queue.push("", key="b")
    asyncio.run(mosaik.connect_async().queue(queue.name).run_pool(Sender(), processes=1, stop=finished(queue)))
    equal(queue.result("b"), "b")


def library() -> None:
    """The frames of a library do not displace the application's frame."""
    module: dict[str, Any] = {}
    exec(compile("def query(n): return query(n - 1) if n else 1 / 0", "/site-packages/orm.py", "exec"), module)
    queue = new_queue("library", "a")

    def save_order(job: mosaik.Job) -> None:
        module["query"](50)

    stop: Any = SimpleNamespace(is_set=lambda: queue.status("a")["state"] == "failed")
    queue.run_pool(save_order, stop=stop)
    error = queue.status("a")["traceback"]
    assert "in save_order" in error and error.endswith("in query"), error


def descendants() -> None:
    """The end of a child kills its daemon, but not the daemon of another child."""

    def is_running(key: str) -> bool:
        return os.path.exists(f"/proc/{int(Path(key).read_text())}")

    def handle(job: mosaik.Job) -> None:
        subprocess.run(f"sleep 60 & echo $! >{job.key}", shell=True, start_new_session=True)
        if job.key == "crash":
            os._exit(3)
        queue.push("", key="crash")
        wait_until(lambda: queue.status("crash")["state"] == "failed")
        Path("seen").write_text(f"{is_running('crash')} {is_running('hang')}")
        time.sleep(600)

    queue = new_queue("descendants", "hang")
    stop: Any = SimpleNamespace(is_set=lambda: os.path.exists("seen") and os.path.getsize("seen"))
    queue.run_pool(handle, processes=2, grace_period=0, stop=stop)
    equal((Path("seen").read_text(), is_running("hang")), ("False True", False))
    assert queue.status("crash")["last_error"].endswith("exited with code 3")


def late() -> None:
    """A success after the timeout completes the next attempt or a running one, but not a replacement."""

    def run(name: str, workers: int, want: str) -> None:
        queue, retried = new_queue("late-" + name, "a", attempts=100), threading.Event()

        def handle(job: mosaik.Job) -> object:
            if job.value == "new":
                assert job.attempt > 1
            elif job.attempt > 1:
                retried.set()
                job.lost.wait(5)
                raise RuntimeError("only the first attempt succeeds")
            else:
                wait_until(retried.is_set if workers > 1 else lambda: queue.status("a").get("last_error"))
                if name == "replaced":
                    queue.push("new", key="a")
            return job.value

        queue.run_pool(handle, workers=workers, timeout=0.1, stop=finished(queue))
        equal(queue.result("a"), want)

    def reuse_result() -> None:
        queue, shared = new_queue("late-shared", "a", attempts=100), {}

        def handle(job: mosaik.Job) -> object:
            if job.key == "a":
                queue.push("b", key="b", priority=1)  # It runs before the next attempt.
                wait_until(lambda: queue.status("a").get("last_error"))
            shared["key"] = job.key
            return shared

        queue.run_pool(handle, timeout=0.1, stop=finished(queue))
        equal(queue.result("a"), {"key": "a"})

    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        reused = threads.submit(reuse_result)
        list(threads.map(run, ("next", "running", "replaced"), (1, 2, 1), ("a", "a", "new")))
        reused.result()


def silence() -> None:
    """The server grants work, and never responds to its outcome."""
    workers, stop = set(), threading.Event()

    class Server(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if "/queues/" in self.path and ("/take" in self.path or "/batch" in self.path):
                workers.add(self.headers["Mosaik-Worker"])
            if "/take" not in self.path and "/about" not in self.path:
                stop.set()
                time.sleep(600)
            grant = {"id": "1", "attempt": 1, "lease_ms": 600_000, "ready": int("backlog" in self.path)}
            body = json.dumps({"features": ["replicated-idempotency"], **grant})
            self.wfile.write(
                f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
            )

        do_POST = do_GET

    def run(start: Callable[..., Any]) -> None:
        nonlocal stop
        stop, started = threading.Event(), time.monotonic()
        if running := start(id, grace_period=1, stop=stop):
            asyncio.run(running)
        assert time.monotonic() < started + 20

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Server)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    run(mosaik.connect(url, timeout=600).queue("backlog").run_pool)
    run(mosaik.connect_async(url, timeout=600).queue("q").run_pool)
    run(functools.partial(mosaik.connect(url, timeout=600).serve, "f"))
    equal(workers, {f"{socket.gethostname()}:{os.getpid()}"})


if __name__ == "__main__":
    globals()[sys.argv[1]]()
