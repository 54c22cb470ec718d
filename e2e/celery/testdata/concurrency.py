"""Checks that a worker uses all slots of its pool, also after the pool has grown. The argument is the pool."""

import sys
from pathlib import Path

from shop import app, start_after
from support import TIMEOUT, equal, records, start_worker, stop, wait_for

worker = start_worker("main", sys.argv[1], "--without-mingle")
results = [start_after.delay("done") for _ in range(5)]
wait_for(lambda: len(records("blocked")) >= 3 and len(records("received")) == 5)
equal(len(records("blocked")), 3)
wait_for(app.control.ping)  # A green worker subscribes to control commands in the background.
app.control.pool_grow(2)
wait_for(lambda: len(records("blocked")) == 5)
Path("done").touch()
for result in results:
    result.get(TIMEOUT)
stop(worker)
