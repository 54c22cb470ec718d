"""Where and when the next attempt of a request starts, and when the request ends."""

import time

from ._cluster import Cluster
from ._flight import Attempt
from ._http import Server
from ._link import MIN_RATE
from ._request import Request
from ._shutdown import Shutdown

_RESPONSE_MARGIN = 0.5  # seconds before the deadline at which a server stops waiting, so that its reason arrives


class Plan:
    """The next attempt and the deadline of one request. Responses, failures and silence change them."""

    final = False  # no further attempt can change the error
    rejected_token = ""  # since the latest attempt has started
    _extension = 0.0  # seconds that transfers have added to the default timeout
    _uploads_extend = True  # see revoke_extension

    def __init__(self, cluster: Cluster, request: Request, deadline: float, needs_space: bool) -> None:
        """needs_space makes the first attempt avoid the servers that were full recently."""
        self._cluster, self._request = cluster, request
        self.deadline = self._initial_deadline = deadline
        self.index = cluster.server_with_space() if needs_space else cluster.current  # of the next attempt's server
        if request.affinity and request.affinity.server is not None:
            self.index = request.affinity.server
        self.pin = cluster.servers[self.index].id  # the server process that a pinned request names
        self.started = self.next_at = time.monotonic()

    def repeat_at(self, server: Server) -> None:
        """Start the next attempt at once, at this server."""
        self.index, self.next_at = self._cluster.servers.index(server), time.monotonic()

    def pin_next_server(self) -> None:
        """Move a pinned request to the next server. That is safe only if no attempt can have been applied."""
        self.index = (self.index + 1) % len(self._cluster.servers)
        self.pin = self._cluster.servers[self.index].id

    def finish(self, wait: float) -> None:
        """Start no further attempts, and give those in flight some seconds to succeed."""
        self.final = True
        self.deadline = min(self.deadline, time.monotonic() + wait + self._cluster.link.allowance())

    def server_deadline(self) -> float:
        """Return when a server must stop waiting, so that its response arrives before the deadline."""
        cluster, request = self._cluster, self._request
        timeout = cluster.timeout if request.timeout is None else request.timeout
        return self.deadline - min(_RESPONSE_MARGIN + cluster.link.allowance(), timeout / 4)

    def transferred(self, attempt: Attempt, shutdown: Shutdown | None) -> None:
        """Restart the default timeout after progress, up to the time that the bodies need at the minimum rate."""
        cluster, request = self._cluster, self._request
        if not (attempt.upload_until or attempt.downloaded()):  # A heartbeat is no progress.
            return
        if shutdown:
            shutdown.progressed()
        if self.final or not (attempt.downloaded() or self._uploads_extend):
            return
        if attempt.downloaded():
            self.deadline = max(self.deadline, self.started + request.download_timeout)
        if cluster.default_timeout and (request.timeout is None or request.extensible):
            limit = self._initial_deadline + (len(request.body) + attempt.downloaded()) / MIN_RATE
            added = max(min(time.monotonic() + cluster.timeout, limit) - self.deadline, 0)
            self.deadline, self._extension = self.deadline + added, self._extension + added

    def revoke_extension(self) -> None:
        """Restore the deadline after a server has responded with a temporary error.

        A server that waits looks like a slow upload, so each repetition of a large request would extend the timeout.
        """
        if self._extension and not self.final:
            self.deadline, self._extension, self._uploads_extend = self.deadline - self._extension, 0, False
