"""The search for a server that has space for a write."""

import math
import time

from ._cluster import Cluster
from ._flight import Flight
from ._http import Server

_MIN_FULL_REJECTIONS = 4  # before a write concludes that all servers behind a single URL are full
_FULL_WAIT = 3.0  # seconds that a write looks for a server with space; they include a leader election
_FULL_AVOIDANCE = 10.0  # seconds for which later writes do not start at a full server


class SpaceSearch:
    """Remembers which servers have rejected one write because their disk or memory was full."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._full: list[Server] = []  # the server of each attempt that was rejected for lack of space
        self._deadline = math.inf  # after which such a rejection is final, unless the write is uncertain

    def record_full(self, server: Server) -> None:
        now = time.monotonic()
        server.full_until = now + _FULL_AVOIDANCE
        self._full.append(server)
        self._deadline = min(self._deadline, now + _FULL_WAIT + self._cluster.link.allowance())

    def may_find_space(self, flight: Flight) -> bool:
        """Report whether a write that a full server has rejected should be sent to another server."""
        if flight.may_be_applied():  # Only a server with space can report the outcome.
            return not flight.pinned
        if time.monotonic() >= self._deadline:
            return False
        count = len(self._cluster.servers)
        return len(set(self._full)) < count if count > 1 else len(self._full) < _MIN_FULL_REJECTIONS
