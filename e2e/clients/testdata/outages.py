"""The scenarios of outages_linux_test.go and availability_linux_test.go."""

import os
import sys
import time

import mosaik
from support import equal, fails, wait_until

scenario, name = sys.argv[1], sys.argv[2] + sys.argv[1]
urls = os.environ["MOSAIK_WEB_URL"].split(",")
net = mosaik.connect(timeout=20)
m = net.map("m")


def disk() -> None:
    token = mosaik.connect().map("m").put_leased(name + " lease", 1, 60)
    for i in range(1, 6):
        equal(m.add(name), i)
    fails("resource_exhausted", "none", "", lambda: mosaik.connect(urls[0]).map("m").add(name))
    print("written")
    input()
    m.extend_lease(token, 60)
    started = time.monotonic()
    equal(fails("resource_exhausted", "none", "", lambda: m.add(name)).status, 507)
    assert time.monotonic() < started + 15, "the write waited for its timeout"
    equal(m.get(name), 5)


def follow() -> None:
    ready = False
    events = m.follow(changes=scenario == "follow-changes")
    if scenario == "follow-stream":
        events = mosaik.connect().follow("maps/m", "streams/s")
    for event in events:
        ready = ready or event.kind == "ready"
        if ready:
            print(event.kind, *filter(None, [event.key]))
            if scenario == "follow-slow":
                time.sleep(0.02)


def detached() -> None:
    token = m.put_leased(name, "a", 2)
    other = mosaik.connect(urls[2]).map("m")
    other.extend_lease(token, 60)
    other.update_leased(token, "b")
    fails("invalid_argument", "none", "lease", lambda: m.extend_lease(token, 7200))
    fails("invalid_argument", "none", "lease", lambda: m.put_leased(name + " zero", 1, 0))
    fails("aborted", "none", "", lambda: m.put_leased(name, "c", 2))
    abandoned = m.put_leased(name + " abandoned", 1, 2)
    wait_until(lambda: m.get(name + " abandoned") is None)
    fails("aborted", "none", "", lambda: m.extend_lease(abandoned, 2))
    equal(m.get(name), "b")
    m.release_lease(token)
    equal(m.get(name), None)
    fails("aborted", "none", "", lambda: m.update_leased(token, "d"))
    fails("aborted", "none", "", lambda: m.release_lease(token))


{"disk": disk, "follow": follow, "detached": detached}[scenario.split("-")[0]]()
