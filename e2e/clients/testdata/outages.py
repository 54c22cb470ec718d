"""The scenarios of outages_linux_test.go and availability_linux_test.go."""

import os
import socket
import sys
import time
from typing import Any
from unittest import mock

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


class NameServer:
    """Resolves all names to loopback while the state is "up". Other states are "silent" and the errors of a lookup."""

    def __init__(self) -> None:
        self.state, self._resolve = "up", socket.getaddrinfo
        socket.getaddrinfo = self._getaddrinfo  # type: ignore[assignment]

    def _getaddrinfo(self, host: str, port: int, **options: Any) -> Any:
        if options.get("flags"):
            return self._resolve(host, port, **options)
        if self.state == "up":
            return self._resolve("127.0.0.1", port, **options)
        time.sleep(3600 if self.state == "silent" else 0.002)
        raise socket.gaierror(getattr(socket, self.state), self.state)


def dns() -> None:
    server = NameServer()
    equal(m.add(name), 1)
    print("resolved")
    input()
    server.state = "silent" if scenario == "dns-silent" else "EAI_NONAME" if scenario == "dns-noname" else "EAI_AGAIN"
    equal(m.add(name), 2)
    server.state = "silent"
    net.close()  # The next request needs a new connection.
    equal(m.add(name), 3)


@mock.patch("mosaik._SLOW_LOOKUP", 10)  # A lookup that a busy host delays would count as an outage.
def deleted() -> None:
    server = NameServer()
    equal(m.add(name), 1)
    if scenario == "deleted-outage":
        server.state = "EAI_AGAIN"
        net.close()  # The next request needs a new connection.
        equal(m.add(name), 2)
    print("written")
    input()
    net._core._transport.timeout = 2
    for server.state in "EAI_NONAME", "EAI_AGAIN":
        assert "belongs to the network" in str(fails("unavailable", "none", "", lambda: m.add(name)))


def reader() -> None:
    """A client that has only read knows its network too."""
    server = NameServer()
    equal(m.get(name), None)
    print("resolved")
    input()
    server.state = "EAI_NONAME"
    equal(m.get(name), None)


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


{"disk": disk, "follow": follow, "dns": dns, "reader": reader, "deleted": deleted, "detached": detached}[
    scenario.split("-")[0]
]()
