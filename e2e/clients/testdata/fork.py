"""Forks while it uses the client, against the network of TestFork."""

import os
import sys

import mosaik


def wait_for(child: int) -> None:
    assert os.waitpid(child, 0)[1] == 0, "the child has failed"


def local_ports() -> list[int]:
    """Return the local ports of the connections that a request leaves in the pool."""
    texts.get("a")
    return [connection.getsockname()[1] for _, connection in net._core._transport.cluster.servers[0]._idle]


net = mosaik.connect(timeout=10)
texts, jobs = net.map("texts"), net.queue("jobs")
texts.put("a", "1")

# A child opens its own connection, and the parent's stays usable.
ports = local_ports()
if not (child := os.fork()):
    assert not set(local_ports()) & set(ports)
    sys.exit()
wait_for(child)
assert local_ports() == ports

# Both processes get all events of a subscription that started before the fork.
events = texts.follow()
while next(events).kind != "ready":
    pass
if not (child := os.fork()):
    texts.put("b", "2")
    assert next(events).key == "b"
    sys.exit()
wait_for(child)
texts.put("c", "3")
assert next(events).key == "b"

# A child cannot resume the response of a function.
items = net.call_stream("count", 3)
assert next(items) == 0
if not (child := os.fork()):
    try:
        next(items)
    except mosaik.Error:
        sys.exit()
    sys.exit("the child has read from its parent's connection")
wait_for(child)
assert list(items) == [1, 2]

# A child that leaves the blocks does not release the lock or return the job.
jobs.push("mail")
with net.lock("nightly", wait=10), next(jobs.jobs()):
    if not (child := os.fork()):
        sys.exit()
    wait_for(child)
    assert jobs.take() is None

# A child can work on a job that its parent has taken.
jobs.push("mail")
job = next(jobs.jobs())
if not (child := os.fork()):
    with job:
        pass
    sys.exit()
wait_for(child)
assert not list(jobs.items())
