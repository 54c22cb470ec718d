"""Checks that a task has time to handle its soft time limit if an outage has postponed both of its limits."""

import time

from shop import clean_up_at_soft_limit
from support import TIMEOUT, ask, equal, records, start_worker, stop, wait_for

SOFT, HARD, CLEANUP = 1.5, 3, 0.5  # seconds

worker = start_worker("main", "prefork", "--without-mingle")
result = clean_up_at_soft_limit.apply_async([CLEANUP], soft_time_limit=SOFT, time_limit=HARD)
wait_for(lambda: records("blocked"))
ask("pause 0")
time.sleep(HARD + 0.5)
ask("resume 0")
equal(result.get(TIMEOUT), "clean")
stop(worker)
