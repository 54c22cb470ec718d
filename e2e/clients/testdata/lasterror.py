"""Checks the last error of jobs and log items. With the argument "traceback", it also checks that field."""

import sys
import threading

import mosaik
from support import equal, wait_until

part = sys.argv[1]
messages = ["primary", "two\n\n  lines", "x" * 1000, "exit 1\n    at main (tool.js:1:2)"]
net = mosaik.connect()
net.create_collection("queue", part)
net.create_collection("log", part + "-log")
queue, log = net.queue(part), net.log(part + "-log")
workers = log.workers("workers")
retries: list[mosaik.Job] = []


def charge(job: mosaik.Job) -> None:
    if job.attempt == 2:
        retries.append(job)
    raise TimeoutError(job.value)


stop = threading.Event()
keys = [queue.push(message) for message in messages]
log.append_batch(messages)
pools = []
for source in (queue, workers):
    source.set_policy(mosaik.JobPolicy(max_attempts=2, backoff=0.01))
    pools.append(threading.Thread(target=source.run_pool, args=(charge,), kwargs={"stop": stop}, daemon=True))
    pools[-1].start()
wait_until(lambda: len([*queue.items("failed"), *workers.failed()]) == 2 * len(messages))
stop.set()
for pool in pools:
    pool.join()

reports = [*queue.items("failed"), *workers.failed(), *map(vars, retries)]
for i, key in enumerate(keys):
    try:
        queue.result(key)
    except mosaik.JobFailedError as e:
        reports.append({**vars(e), "value": messages[i]})
equal(len(reports), 5 * len(messages))
for report in reports:
    equal(report["last_error"], "TimeoutError: " + report["value"])
    if part == "traceback" and len(report["value"]) < 1000:
        assert "in charge" in report["traceback"], report
