"""Sends requests with the protocol that the servers support, and polls for jobs and locks."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import time
from collections.abc import Awaitable
from typing import Any, Callable

from ._attempts import Affinity, Attempts, Backoff, Delivery, MustPinError, Request, Response
from ._cluster import FRESH_RESPONSE, Cluster
from ._encoding import parameters
from ._errors import Error, is_temporary
from ._keys import WriteKey
from ._limits import Limits, call_permits
from ._runtime import Flag, Stopwatch

MAX_WAIT = 25.0  # seconds that a single request waits; proxies close idle requests after 30 or 60
_PROBE_INTERVAL = 60.0  # seconds after which a client checks whether an earlier release has been upgraded
_WITHDRAW_TIMEOUT = 2.0  # seconds


class Transport:
    """Sends the requests of one client."""

    is_step = False

    def __init__(self, cluster: Cluster, expired: Callable[[], bool] | None = None) -> None:
        """A pool passes expired. Its requests time out when that returns true, and bypass the limits on calls."""
        self._expired = expired
        self.cluster, self.runtime, self.timeout = cluster, cluster.runtime, cluster.timeout

    def withdraw_timeout(self) -> float:
        """Return the seconds for each request that releases a grant after an interruption."""
        return _WITHDRAW_TIMEOUT + self.cluster.link.allowance()

    async def ask(self, request: Request) -> Any:
        """Send a request, and return the decoded body of its response."""
        return (await self.send(request)).value

    async def send(self, request: Request) -> Response:
        """Send a request, and retry it after temporary failures."""
        timeout = self.timeout if request.timeout is None else request.timeout
        start = time.monotonic()
        deadline = start + timeout
        if request.unlimited or request.stream or self._expired:
            return await self._send(request, deadline, None)
        limits, permits = self.cluster.limits(), call_permits(request.path, request.delivery is Delivery.PINNED)
        try:
            await limits.acquire(self.runtime, permits, request.call_timeout if request.call_timeout > 0 else timeout)
            remaining = request.call_timeout - (time.monotonic() - start)
            if remaining > 0 and any(permit.wakeup for permit in permits):
                request = dataclasses.replace(request, query={**request.query, **parameters(timeout=remaining)})
            return await self._send(request, deadline, limits)
        finally:
            for permit in permits:
                limits.release(permit)

    async def _send(self, request: Request, deadline: float, limits: Limits | None) -> Response:
        cluster, now = self.cluster, time.monotonic()
        probe_deadline = min(deadline, now + self.timeout)
        await self._check_path(request, probe_deadline, limits)
        repeatable = request.method == "GET" or request.delivery is Delivery.REPEATABLE
        if now >= cluster.probe_at and (request.heartbeat or not repeatable):
            await self._probe(request, probe_deadline, limits)
        if repeatable:
            return await Attempts(cluster, request, deadline, self._expired, limits).run()
        if request.delivery is Delivery.REPLICATED:
            if not cluster.legacy:
                with contextlib.suppress(MustPinError):
                    return await Attempts(cluster, request, deadline, self._expired, limits).run()
            request = dataclasses.replace(request, delivery=Delivery.PINNED)
        # This request cannot fail over once it is sent, so it must start at a server that is alive.
        has_others = len(cluster.servers) > 1 or cluster.servers[0].balanced
        if (
            has_others or request.delivery is Delivery.ONCE
        ) and time.monotonic() > cluster.responded_at + FRESH_RESPONSE:
            alive = await self._probe(request, probe_deadline, limits)
            request = dataclasses.replace(request, affinity=Affinity(alive))
        return await Attempts(cluster, request, deadline, self._expired, limits).run()

    async def _probe(self, request: Request, deadline: float, limits: Limits | None) -> int:
        """Find a server that responds, learn its features, and return its index, which a burst may not make current."""
        cluster, probe = self.cluster, Request("GET", "about", stop=request.stop)
        response = await Attempts(cluster, probe, deadline, self._expired, limits).run()
        about = response.value
        cluster.legacy = "replicated-idempotency" not in about.get("features", ())
        cluster.slots = "slots" in about.get("features", ())
        cluster.probe_at = math.inf if cluster.slots else time.monotonic() + _PROBE_INTERVAL
        return cluster.servers.index(response.exchange.server)

    async def _check_path(self, request: Request, deadline: float, limits: Limits | None) -> None:
        """Raise an Error if a proxy would change which collection or function the path addresses."""
        cluster, path = self.cluster, request.path
        if cluster.keeps_paths or not ("%2F" in path or {"", ".", ".."} & set(path.split("/"))):
            return
        try:  # This path does not exist. If a proxy decodes it, the server finds a route and rejects the request.
            probe = Request("GET", "maps%2Fprobe", {"limit": "0"}, stop=request.stop)
            await Attempts(cluster, probe, deadline, self._expired, limits).run()
        except Error as e:
            if e.status == 404:
                cluster.keeps_paths = True
                return
            if e.field != "limit":
                raise
        url = cluster.servers[cluster.current].url
        message = f"the proxy at {url} decodes paths, so the name in {path} would address something else"
        message += "; use a name without slashes, or see docs/operate/proxy.md"
        raise Error("invalid_argument", message, field="name")

    async def claim(
        self,
        path: str,
        query: dict[str, Any],
        until: float,
        release: Callable[[Any], Awaitable[object]],
        stop: Flag | None = None,
        headers: dict[str, str] | None = None,
        body: bytes = b"",
        on_progress: Callable[[bytearray], None] | None = None,
    ) -> tuple[Any, Stopwatch]:
        """Poll for a job or a lock until the time "until", and return the grant and the greatest age of its lease.

        If nothing is granted in time, return None for a job and raise "aborted" for a lock. If the wait is interrupted,
        a grant that was on its way is passed to release.
        """
        is_take = path.endswith("/take")  # Waiting for a lock takes several commands, which a slot cannot identify.
        # All polls have the same key, so a grant to an abandoned attempt is delivered by the next poll.
        key, age, backoff = WriteKey(is_take), Stopwatch(), Backoff()
        # Polls do not wait until one has found the collection, so that a later 404 counts as an outage.
        found = self.cluster.reached.has([path])
        affinity = Affinity()  # Only the server of an abandoned poll knows about a claim that is not committed yet.

        def poll(wait: float, timeout: float, stop: Flag | None) -> Request:
            limits = parameters(wait=wait, timeout=10)
            return Request(
                "POST",
                path,
                {**query, **limits},
                body,
                headers=headers or {},
                timeout=wait + timeout,
                extensible=timeout > 0,
                wait=wait or 0.001,
                heartbeat=True,
                key=key,
                stop=stop,
                affinity=affinity,
                on_progress=on_progress,
                unlimited=True,
            )

        try:
            while True:
                try:
                    wait = min(max(until - time.monotonic(), 0), MAX_WAIT * self.cluster.poll_stretch() if found else 0)
                    poll_age = Stopwatch()  # No attempt of this poll is sent earlier.
                    grant = await self.ask(poll(wait, self.timeout, stop))
                    if grant and (waited := grant.get("waited_ms")):
                        poll_age.postpone(waited / 1000)
                        return grant, poll_age
                    if grant is not None or time.monotonic() >= until:
                        return grant, age
                    found = True
                except Error as e:
                    found = found or e.code == "aborted"
                    if e.code == "aborted" and e._body.get("replicated"):  # The key is used up.
                        key.release()
                        key, age = WriteKey(is_take), Stopwatch()
                        continue
                    if time.monotonic() >= until or not (e.code == "aborted" or is_temporary(e)):
                        raise
                    if e.code != "aborted":
                        await self.runtime.wait_flag(stop or Flag(), backoff.delay(e))
        except (Error, GeneratorExit):
            raise
        except BaseException:
            if not self.cluster.legacy:  # An earlier release withdraws the grant when the connection closes.
                with contextlib.suppress(Error, MustPinError):
                    deadline = time.monotonic() + self.withdraw_timeout()
                    if grant := (await Attempts(self.cluster, poll(0, 0, None), deadline, self._expired).run()).value:
                        await release(grant)
            raise
        finally:
            key.release()


class ItemTransport(Transport):
    """Sends writes that take effect once for an item of a worker group or for a batch, which query identifies."""

    def __init__(self, cluster: Cluster, query: dict[str, str]) -> None:
        super().__init__(cluster)
        self._query = query

    async def send(self, request: Request) -> Response:
        if request.method != "GET":
            query = {**request.query, **self._query}
            request = dataclasses.replace(request, query=query, delivery=Delivery.REPEATABLE)
        return await super().send(request)
