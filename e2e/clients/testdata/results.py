"""Checks results, follow-up jobs, schedules and the administration of a queue."""

import json
import threading

import mosaik

queue = mosaik.connect().queue("jobs")
trace = {
    "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    "tracestate": "a=1",
    "baggage": "b=2",
}
deep = json.loads("[" * 200 + "]" * 200)


def handle(job: mosaik.Job) -> object:
    if job.value == "chain":
        job.done_and_enqueue(mosaik.JobSpec("last", key="next"), result="chained")
    if job.value == "last" and job.trace != trace:
        raise mosaik.PermanentError(f"the follow-up job has the trace {job.trace}")
    return {"object": object(), "large": "x" * 5_000_000, "deep": deep}.get(job.value, [job.value])


def error_of(key: str) -> mosaik.Error:
    try:
        queue.result(key, timeout=0.05 if key == "waiting" else 30)
    except mosaik.Error as e:
        return e
    raise AssertionError(f"{key} has a result")


stop = threading.Event()
pool = threading.Thread(target=lambda: queue.run_pool(handle, stop=stop), daemon=True)
pool.start()
queue.set_policy(mosaik.JobPolicy(result_ttl=60))
assert queue.policy().result_ttl == 60
assert queue.result(queue.push("a"), timeout=30) == ["a"]
assert (queue.result(queue.push("chain", trace=trace)), queue.result("next")) == ("chained", ["last"])
for value in ("object", "large", "deep"):
    error = error_of(queue.push(value))
    assert isinstance(error, mosaik.JobFailedError) and "result" in error.last_error, error
assert error_of("missing").code == "not_found"

queue.pause()
queue.push("", key="waiting")
assert (error_of("waiting").code, queue.status("waiting")["state"]) == ("deadline_exceeded", "ready")
assert (queue.delete_many(["waiting"]), queue.retry_many(["missing"]), queue.purge("failed")) == (1, 0, 3)
queue.resume()

queue.set_schedule("night", "report", cron="0 3 * * *", time_zone="UTC")
assert queue.schedules()[0]["next"].endswith("T03:00:00Z")
assert queue.pause_schedule("night") and queue.resume_schedule("night") and queue.delete_schedule("night")

for _ in range(2):
    queue.clear(forget_completed=True)
    assert queue.push_unique("b", key="once", unique_for=3600) and queue.result("once") == ["b"]
stop.set()
pool.join()
print("ok")
