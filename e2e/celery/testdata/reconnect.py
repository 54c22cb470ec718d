"""Checks that the tasks of an earlier connection keep their slots, so that a worker acknowledges no waiting task."""

from pathlib import Path

from shop import app, early, start_after
from support import TIMEOUT, equal, messages, records, start_worker, stop, wait_for

inspect = app.control.inspect(["main@test"], timeout=TIMEOUT)
worker = start_worker("main", "threads", "--without-mingle")
running = [start_after.delay("done") for _ in range(3)]
wait_for(lambda: len(records("blocked")) == 3)
app.control.broadcast("reconnect")
wait_for(lambda: records("disconnected"))

waiting = early.delay(1)
wait_for(lambda: records("received", id=waiting.id))
for _ in range(3):  # An acknowledgement needs fewer requests than these round trips.
    assert inspect.ping()
equal([waiting.id in job["value"] for job in messages()], [True])

Path("done").touch()
for result in [*running, waiting]:
    result.get(TIMEOUT)
    equal(len(records("run", id=result.id)), 1)
stop(worker)
