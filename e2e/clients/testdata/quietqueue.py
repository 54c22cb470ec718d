"""Runs one job, which reads the statistics; see TestLeaseOnQuietQueue."""

import mosaik

queue = mosaik.connect().queue("quiet")
print("waiting", flush=True)
job = queue.take(wait=60, lease=6)
assert job
with job:
    queue.stats()
