"""The scenarios of dns_test.go: dns.py TRUST SCENARIO ARGUMENT."""

import socket
import ssl
import sys
import time
from typing import Any

import mosaik
from support import equal, fails, wait_until

trust, scenario, argument = sys.argv[1:]


class NameServer:
    """Resolves all names to loopback while the state is "up". Other states are "silent", "fails" and "noname"."""

    def __init__(self) -> None:
        self.state, self.resolved, self._resolve = "up", set[str](), socket.getaddrinfo
        socket.getaddrinfo = self._getaddrinfo  # type: ignore[assignment]

    def _getaddrinfo(self, host: str, port: int, **options: Any) -> Any:
        if options.get("flags"):
            return self._resolve(host, port, **options)
        if self.state == "up":
            self.resolved.add(host)
            return self._resolve("127.0.0.1", port, **options)
        time.sleep(3600 if self.state == "silent" else 0.002)
        raise socket.gaierror(socket.EAI_NONAME if self.state == "noname" else socket.EAI_AGAIN, self.state)


def connect() -> mosaik.Network:
    tls = None
    if trust in ("none", "any-name"):
        tls = ssl.create_default_context(cafile=argument)
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE if trust == "none" else ssl.CERT_REQUIRED
    return mosaik.connect(timeout=20, tls=tls)


def failover() -> None:
    wait_until(lambda: len(server.resolved) == 2)
    print("resolved")
    input()
    for server.state in argument, "silent":
        equal(m.get("k"), {"network": "shop"})


def deleted() -> None:
    print("resolved")
    input()
    net._core._transport.timeout = 0.5
    for server.state in "noname", "silent":
        fails("unavailable", "none", "", lambda: m.get("k"))


server, net = NameServer(), connect()
m = net.map("m")
net.map("first").get("k")
{"failover": failover, "deleted": deleted}[scenario]()
