"""Overwrites a key and completes jobs, in a parent and its forked child."""

import os

import mosaik

net = mosaik.connect()
texts, jobs = net.map("texts"), net.queue("jobs")
texts.put("shared", "")  # The child inherits this slot.
child = os.fork()
for _ in range(30):
    value = os.urandom(5000).hex()
    mosaik.connect().map("texts").put(str(child), value)
    assert texts.get(str(child)) == value
    jobs.push(value)
    job = jobs.take(wait=30)
    assert job
    job.done()
if child:
    assert os.waitpid(child, 0)[1] == 0
