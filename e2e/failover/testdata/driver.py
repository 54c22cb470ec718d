"""Executes the requests of the failover test with the Python client. workload_test.go describes them."""

import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import mosaik

net = mosaik.connect(sys.argv[1])
registers, counters, jobs = net.map("registers"), net.map("counters"), net.queue("jobs")
leases = {}
output = threading.Lock()


def respond(**fields):
    with output:
        print(json.dumps(fields), flush=True)


def acquire(request):
    key = request["key"]
    lease = net.keyed_lock("accounts", key) if key else net.lock("leader")
    leases[request["id"]] = lease.__enter__()
    return lease.token


def push(request):
    jobs.push(request["value"])


operations = {
    "get": lambda r: registers.get(r["key"]),
    "put": lambda r: registers.put(r["key"], r["value"]).value,
    "swap": lambda r: int(registers.txn(expect={r["key"]: r["old"]}, put={r["key"]: r["value"]}).ok),
    "add": lambda r: counters.add(r["key"]),
    "count": lambda r: counters.get(r["key"]),
    "push": push,
    "acquire": acquire,
    "release": lambda r: leases.pop(r["value"]).__exit__(None, None, None),
}


def execute(request):
    try:
        respond(id=request["id"], value=operations[request["op"]](request) or 0)
    except Exception as error:
        respond(id=request["id"], error=repr(error))


def handle(job):
    respond(value=job.value)
    time.sleep(0.02)


threading.Thread(target=lambda: jobs.run_pool(handle, workers=4), daemon=True).start()
with ThreadPoolExecutor(16) as callers:
    for line in sys.stdin:
        callers.submit(execute, json.loads(line))
