"""Measures one Python system; see main.go. The worker processes import this module too."""

import contextlib
import os
import re
import statistics
import subprocess
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from typing import Any

SYSTEM, RUN, JOBS, SAMPLES = (
    os.environ["SYSTEM"],
    os.environ["RUN"],
    int(os.environ["JOBS"]),
    int(os.environ["SAMPLES"]),
)
REDIS, PAYLOAD = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}", "x" * 200
starts = os.open(RUN, os.O_CREAT | os.O_APPEND | os.O_WRONLY)
RECORD_SIZE = 21


def record(payload: str) -> int:
    os.write(starts, b"%020d\n" % time.monotonic_ns())
    return len(payload)


if SYSTEM in ("celery-mosaik", "celery-redis"):
    import celery

    if SYSTEM == "celery-redis":
        app = celery.Celery("driver", broker=REDIS, backend=REDIS)
    else:  # The scheme mosaik:// is registered only if the package is installed.
        app = celery.Celery("driver", backend="mosaik.celery:Backend")
        app.conf.broker_transport = "mosaik.celery:Transport"
    app.conf.update(task_acks_late=True, task_default_queue=RUN)
    plain, kept = app.task(name="plain", ignore_result=True)(record), app.task(name="kept")(record)

    def push() -> None:
        plain.delay(PAYLOAD)

    def call() -> Any:
        return kept.delay(PAYLOAD).get(timeout=60)

    def worker(_: str) -> list[str]:
        return ["-m", "celery", "-q", "-A", "driver", "worker", "-c", "8", "--without-mingle", "--without-gossip"]

elif SYSTEM == "dramatiq":
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker
    from dramatiq.results import Results
    from dramatiq.results.backends import RedisBackend

    broker = RedisBroker(url=REDIS, namespace=RUN)
    broker.add_middleware(Results(backend=RedisBackend(url=REDIS)))
    dramatiq.set_broker(broker)
    plain = dramatiq.actor(lambda payload: record(payload) and None, actor_name="plain")
    kept = dramatiq.actor(record, actor_name="kept", store_results=True)

    def push() -> None:
        plain.send(PAYLOAD)

    def call() -> Any:
        return kept.send(PAYLOAD).get_result(block=True, timeout=60_000)

    def worker(_: str) -> list[str]:
        return ["-m", "dramatiq", "driver", "-p", "1", "-t", "32", "--skip-logging"]

else:
    import mosaik

    net = mosaik.connect()
    plain, kept = net.queue("plain" + RUN), net.queue("kept" + RUN)

    def push() -> None:
        plain.push(PAYLOAD)

    def call() -> Any:
        return kept.result(kept.push(PAYLOAD), timeout=60)

    def worker(queue: str) -> list[str]:
        options = "processes=8" if SYSTEM == "processes" else "workers=32"
        return ["-c", f"import driver; driver.{queue}.run_pool(lambda job: driver.record(job.value), {options})"]


@contextlib.contextmanager
def running(queue: str, url: str = os.environ["MOSAIK_WEB_URL"]) -> Any:
    env = {**os.environ, "C_FORCE_ROOT": "1", "PYTHONWARNINGS": "ignore:You're running the worker with superuser"}
    env["MOSAIK_WEB_URL"] = url
    with subprocess.Popen([sys.executable, *worker(queue)], stdout=sys.stderr, env=env) as p:
        try:
            yield p
        finally:
            p.terminate()


def await_leader() -> None:
    """Wait until the first node leads all collections."""
    while True:
        with urllib.request.urlopen(os.environ["LEADER_URL"] + "/metrics") as response:
            if not re.search(rb"^mosaik_groups_leads{.*} 0$", response.read(), re.MULTILINE):
                return
        time.sleep(0.1)


def median_latency(samples: int, pause: float) -> float:
    """Return the median time from a push to its result, in milliseconds."""
    for _ in range(10):
        call()
    await_leader()
    latencies = []
    for _ in range(samples):
        time.sleep(pause)
        start = time.perf_counter()
        assert call() == len(PAYLOAD)
        latencies.append(time.perf_counter() - start)
    return 1000 * statistics.median(latencies)


def main() -> None:
    if SYSTEM in ("processes", "threads"):
        net.create_collection("queue", plain.name)
        net.create_collection("queue", kept.name, policy=mosaik.JobPolicy(result_ttl=600))
    push()
    with ThreadPoolExecutor(8) as producers:
        list(producers.map(lambda _: push(), range(JOBS - 1)))
    await_leader()
    with running("plain") as process:
        while os.path.getsize(RUN) < JOBS * RECORD_SIZE:
            assert process.poll() is None, "the worker has exited"
            time.sleep(0.1)
    with open(RUN) as file:
        times = sorted(map(int, file))
    assert len(times) == JOBS, f"{len(times)} handlers have run for {JOBS} jobs"
    times = times[JOBS // 10 :]
    with running("kept"):
        together, quiet = median_latency(SAMPLES, 0.005), median_latency(int(os.environ["QUIET"]), 11)
    with running("kept", os.environ["OTHER_FOLLOWER_URL"]):
        apart = median_latency(SAMPLES, 0.005)
    print((len(times) - 1) * 1e9 / (times[-1] - times[0]), together, apart, quiet)


if __name__ == "__main__":
    main()
