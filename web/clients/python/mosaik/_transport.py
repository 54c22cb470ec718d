"""Sends requests, and polls for jobs and locks."""

import copy
import dataclasses
import functools
import time
from collections.abc import Awaitable, Callable
from typing import Any

from ._admission import Admission, Lane
from ._attempts import Attempts
from ._backoff import Backoff
from ._cluster import FRESH_RESPONSE, Cluster
from ._encoding import MAX_CACHED_PATHS, parameters
from ._errors import Error, TrimmedError, is_temporary, logger
from ._existence import Existence
from ._keys import WriteKey
from ._request import Affinity, Delivery, MustPinError, Request, Response
from ._runtime import Flag, Stopwatch
from ._shutdown import Shutdown
from ._waits import Wait

MAX_WAIT = 25.0  # seconds that a single request waits; proxies close idle requests after 30 or 60
# A waiter learns its place among the waiters of a lock when a poll ends, and needs it to fail over. So its first poll
# is short. A brief wait has a single poll, because a place that is not used again blocks the lock for a second.
_PLACE_WAIT, _BRIEF_WAIT = 0.25, 2.0  # seconds
_POLL_ARRIVAL_TIME = 0.1  # seconds by which a poll can reach a server later than a request on another connection
_WITHDRAW_TIMEOUT = 2.0  # seconds


class Transport:
    """Sends the requests of one client."""

    is_step = False

    def __init__(self, cluster: Cluster, shutdown: Shutdown | None = None) -> None:
        """A pool or a cursor passes its shutdown. Its workers bound its requests, so only its polls have limits."""
        self.shutdown = shutdown
        self.cluster, self.runtime, self.timeout = cluster, cluster.runtime, cluster.timeout
        self.encoder = cluster.encoder

    def with_shutdown(self, shutdown: Shutdown) -> Transport:
        transport = copy.copy(self)
        transport.shutdown = shutdown
        return transport

    def withdraw_timeout(self) -> float:
        """Return the seconds for each request that releases a grant after an interruption."""
        return _WITHDRAW_TIMEOUT + self.cluster.link.allowance()

    async def ask(self, request: Request) -> Any:
        """Send a request, and return the decoded body of its response."""
        return (await self.send(request)).value

    async def clean_up(self, request: Request) -> Any:
        """Send a request that ends a lease after an interruption. It has a short timeout, and cannot be canceled."""
        return await self.runtime.shield(self.ask(self._as_cleanup(request)))

    def _as_cleanup(self, request: Request) -> Request:
        return dataclasses.replace(request, timeout=self.withdraw_timeout(), lane=Lane.RELEASE, excludes_lag=True)

    async def send(self, request: Request) -> Response:
        """Send a request, and retry it after temporary failures."""
        timeout = self.timeout if request.timeout is None else request.timeout
        start, lane = time.monotonic(), self._lane(request)
        if lane is Lane.NONE:
            response = await self._send(request, start + timeout, None)
            if self.shutdown:
                self.shutdown.progressed()
            return response
        admission = Admission(self.cluster.limits(), self.runtime, lane, request.path, request.stop)
        try:
            if request.call_timeout > 0:
                await admission.enter(start, request.call_timeout)
                deadline, remaining = start + timeout, request.call_timeout - (time.monotonic() - start)
                if remaining > 0 and admission.was_queued:
                    request = dataclasses.replace(request, query={**request.query, **parameters(timeout=remaining)})
            else:
                deadline = await admission.enter(start, timeout)
            response = await self._send(request, deadline, admission)
            admission.restart_queue_timeout()
            return response
        except Error as e:
            if not is_temporary(e):
                admission.restart_queue_timeout()
            raise
        finally:
            admission.release()

    def _lane(self, request: Request) -> Lane:
        lane = request.lane
        if request.stream or (self.shutdown and lane is not Lane.POLL and lane is not Lane.CHECK):
            return Lane.NONE
        if lane is not Lane.CALL:
            return lane
        if request.delivery is Delivery.PINNED:
            return Lane.PINNED
        needs_no_quorum = request.query.get("strong") == "false" or request.path == "status"
        return Lane.STALE if needs_no_quorum else lane

    async def _send(self, request: Request, deadline: float, admission: Admission | None) -> Response:
        cluster, now = self.cluster, time.monotonic()
        probe_deadline = min(deadline, now + self.timeout)
        if not cluster.keeps_paths and _may_be_rewritten(request.path):
            await self._check_path(request, probe_deadline, admission)
        if request.method == "GET" or request.delivery is Delivery.REPEATABLE:
            return await Attempts(cluster, request, deadline, self.shutdown, admission).run()
        if request.delivery is Delivery.REPLICATED:
            try:
                return await Attempts(cluster, request, deadline, self.shutdown, admission).run()
            except MustPinError:
                request = dataclasses.replace(request, delivery=Delivery.PINNED)
        # This request cannot fail over once it is sent, so it must start at a server that is alive.
        has_others = len(cluster.servers) > 1 or cluster.servers[0].balanced
        if (
            has_others or request.delivery is Delivery.ONCE
        ) and time.monotonic() > cluster.responded_at + FRESH_RESPONSE:
            alive = await self._probe(request, probe_deadline, admission)
            request = dataclasses.replace(request, affinity=Affinity(alive))
        return await Attempts(cluster, request, deadline, self.shutdown, admission).run()

    async def _probe(self, request: Request, deadline: float, admission: Admission | None) -> int:
        """Find a server that responds, and return its index, which a burst may not make current."""
        cluster, probe = self.cluster, Request("GET", "about", stop=request.stop, quiet=request.quiet)
        response = await Attempts(cluster, probe, deadline, self.shutdown, admission, is_probe=True).run()
        return cluster.servers.index(response.exchange.server)

    async def _check_path(self, request: Request, deadline: float, admission: Admission | None) -> None:
        """Raise an Error if a proxy would change which collection or function the path addresses."""
        cluster, path = self.cluster, request.path
        try:  # This path does not exist. If a proxy decodes it, the server finds a route and rejects the request.
            probe = Request("GET", "maps%2Fprobe", {"limit": "0"}, stop=request.stop, quiet=request.quiet)
            await Attempts(cluster, probe, deadline, self.shutdown, admission, is_probe=True).run()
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

    def wait_for(self, path: str, key: object, until: float, stop: Flag | None = None) -> Wait:
        """Return the wait for the lock, the queue or the job that a path and an optional key address."""
        exclusive = not path.endswith(("/take", "/status"))
        return Wait(self.cluster.limits(), self.runtime, f"{path} {key}", exclusive, until, stop)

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
        existence: Existence | None = None,
    ) -> tuple[Any, Stopwatch]:
        """Poll for a job or a lock until the time "until", and return the grant and the greatest age of its lease.

        If nothing is granted in time, return None for a job and raise "aborted" for a lock. If the wait is interrupted,
        a grant that was on its way is passed to release. existence is for the consumers of a log.
        """
        is_take = path.endswith("/take")  # Waiting for a lock takes several commands, which a slot cannot identify.
        # All polls have the same key, so a grant to an abandoned attempt is delivered by the next poll.
        key, age, backoff = WriteKey(is_take), Stopwatch(), Backoff()
        # Polls do not wait until one has found the collection, so that a later 404 counts as an outage.
        found = self.cluster.reached.has([path])
        affinity = Affinity()  # Only the server of an abandoned poll knows about a claim that is not committed yet.

        is_lock, place = path.startswith(("locks/", "keyedlocks/")), None  # The place is among a lock's waiters.

        def poll(lane: Lane, wait: float, timeout: float, stop: Flag | None, **placement: object) -> Request:
            own = parameters(wait=wait, timeout=10, **placement)
            return Request(
                "POST",
                path,
                {**query, **own, **(existence.query() if existence else {})},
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
                lane=lane,
            )

        async def collect() -> bool:
            """Release the grant of the key, and report whether a later poll could still get one."""
            try:
                if grant := await self.ask(self._as_cleanup(poll(Lane.RELEASE, 0, 0, None))):
                    await release(grant)
            except Error as e:
                if isinstance(e, TrimmedError):  # The server reports each loss once.
                    logger.warning("a worker that was stopping has learned of lost items: %s", e)
                return e.code == "aborted" and not e._body.get("replicated")
            return not grant

        async def withdraw() -> None:
            try:
                if await collect():  # The abandoned poll has its own connection, so this request may have passed it.
                    await self.runtime.sleep(max(_POLL_ARRIVAL_TIME - (time.monotonic() - polled_at), 0))
                    await collect()
            finally:
                key.release()

        polled_at = time.monotonic()
        unanswered = False  # the latest poll may have been granted
        keeps_place = False  # the latest poll has announced the next one
        needs_place = is_lock
        try:
            with self.wait_for(path, query.get("key"), until, stop) as turns:
                while True:
                    try:
                        longest = MAX_WAIT * self.cluster.poll_stretch() if found else 0
                        if needs_place and until - time.monotonic() > _BRIEF_WAIT:
                            longest = min(longest, _PLACE_WAIT)
                        lane, wait = await turns.next_poll(longest, skip_line=unanswered or keeps_place)
                        keeps_place = is_lock and 0 < longest <= wait
                        poll_age, unanswered = Stopwatch(), True  # No attempt of this poll is sent earlier.
                        polled_at = poll_age.monotonic
                        grant = await self.ask(
                            poll(lane, wait, self.timeout, stop, keep_place=keeps_place, place=place)
                        )
                        if existence:
                            existence.confirmed = True
                        if grant and (waited := grant.get("waited_ms")):
                            poll_age.postpone(waited / 1000)
                            age = poll_age
                        if grant is not None or time.monotonic() >= until:
                            break
                        found, unanswered = True, False
                    except Error as e:
                        found, unanswered = found or e.code == "aborted", e.code != "aborted" and key.uncertain
                        place = e._body.get("place", place)
                        needs_place = needs_place and not (keeps_place and e.code == "aborted")
                        if existence and (e.code == "aborted" or e.status == 410):  # Another reader, or a loss.
                            existence.confirmed = True
                        if e.code == "aborted" and e._body.get("replicated"):  # The key is used up.
                            key.release()
                            key, age = WriteKey(is_take), Stopwatch()
                            continue
                        if time.monotonic() >= until or not (e.code == "aborted" or is_temporary(e)):
                            raise
                        if e.code != "aborted":
                            await self.runtime.wait_flag(stop or Flag(), backoff.delay(e))
        except BaseException as e:
            may_have_grant = key.sent and (unanswered or key.uncertain)
            if may_have_grant and not isinstance(e, (Error, GeneratorExit)):
                await self.runtime.shield(withdraw())
            else:
                key.release()
            raise
        key.release()
        return grant, age


@functools.lru_cache(MAX_CACHED_PATHS)
def _may_be_rewritten(path: str) -> bool:
    """Report whether a proxy that decodes and normalizes paths would change the segments of this one."""
    return "%2F" in path or not {"", ".", ".."}.isdisjoint(path.split("/"))
