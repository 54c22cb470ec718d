"""The attempts of one request: retries, hedging and failover.

A frozen or partitioned server looks like a slow one. So when an attempt stays silent, the request is also sent
to the next server, and the first response wins. This is called hedging. It needs no health checks, and it therefore
also works behind a load balancer, where the client cannot choose the server.

Attempts runs the loop, and decides when silence calls for a hedge. Flight tracks what may have been applied, and Plan
holds the next attempt and the deadline. Retries changes that plan after a failure, and HedgePermits limits the hedges.
"""

import math
import time

from ._admission import Admission
from ._cluster import Cluster
from ._encoding import duration_string, query_string
from ._errors import Error
from ._flight import MAX_IN_FLIGHT, Attempt, Flight
from ._hedges import MAX_HEDGE_INTERVAL, HedgePermits
from ._http import Server
from ._link import HEARTBEAT, MAX_SILENCE, MIN_RATE, SMALL_BODY
from ._plan import Plan
from ._request import Delivery, Request, Response, StoppedError
from ._responses import no_response, parse_response
from ._retries import Retries
from ._runtime import POLL_INTERVAL, Flag, LagMeter, Stopwatch
from ._shutdown import Shutdown
from ._uploads import probe_upload

_FAST_HEDGES = 8  # attempts that start at the hedge delay; later ones start at doubling intervals
_MAX_SOCKET_WAIT = 3600.0  # seconds; wait_sockets needs a finite timeout
_DUPLICATE_WAIT = 1.0  # seconds that a duplicate waits for the other attempts, one of which may be the original


class Attempts:
    """Sends attempts of a request until one gets a final response or the deadline passes."""

    # Most requests succeed at their first attempt and never change this state, so the class has its initial values.
    _retries: Retries | None = None
    _permits: HedgePermits | None = None
    _lag: LagMeter | None = None
    _stop_probes: Flag | None = None  # None until an upload is probed
    _active_at = 0.0  # when an attempt last received a heartbeat or a part of a successful response
    _hedges = 0  # since then
    _duplicate: Response | None = None  # the result, unless an attempt in flight has applied the write

    def __init__(
        self,
        cluster: Cluster,
        request: Request,
        deadline: float,
        shutdown: Shutdown | None = None,
        admission: Admission | None = None,
        is_probe: bool = False,
    ) -> None:
        """shutdown is polled, and ends the request like its deadline. With an admission, further hedges need permits.

        A probe uses the admission of another request, so it never yields those permits.
        """
        self._shutdown, self._admission, self._is_probe = shutdown, admission, is_probe
        self._cluster, self._request = cluster, request
        self._flight = flight = Flight(cluster, request)
        self._hedgeable = not flight.pinned and flight.delivery is not Delivery.ONCE  # any server can handle an attempt
        self._heartbeat = request.heartbeat or flight.pinned
        self._is_poll = self._heartbeat and request.wait != 0 and not flight.pinned
        self._interval = HEARTBEAT * cluster.poll_stretch() if self._is_poll else HEARTBEAT  # between heartbeats
        # A write that cannot be hedged must start at a live server.
        self._plan = Plan(cluster, request, deadline, flight.write and self._hedgeable)

    async def run(self) -> Response:
        cluster, request, flight, plan = self._cluster, self._request, self._flight, self._plan
        in_flight = flight.attempts
        has_checks = request.stop or request.excludes_lag or self._shutdown  # They cannot interrupt a wait.
        try:
            if self._is_poll:
                cluster.polls.add(self)
            while True:
                if has_checks:
                    self._check_stop()
                if self._permits:
                    self._permits.release(len(in_flight))
                now = time.monotonic()
                upload_until = self._watch_upload(now) if in_flight and in_flight[-1].upload_until else 0
                next_at = upload_until if upload_until > plan.next_at else plan.next_at
                if plan.final or next_at > flight.retry_until or next_at > plan.deadline:
                    next_at = math.inf
                if request.server_timeout and max(now, next_at) >= plan.server_deadline():
                    next_at = math.inf
                if now >= next_at:
                    if not flight.count or await self._prepare_retry(now):
                        if cluster.token.needs_read(plan.rejected_token):
                            await cluster.token.read(cluster.runtime.suspends)
                        flight.check_process()
                        self._start()
                    continue
                until = plan.deadline
                if flight.pinned:
                    until = min(until, max(self._silence_limit(), upload_until))
                if now >= until or (next_at == math.inf and not in_flight):
                    raise self._get_retries().failure()
                interval = self._check_interval() if has_checks else _MAX_SOCKET_WAIT
                timeout = min(until - now, next_at - now, POLL_INTERVAL if upload_until else interval)
                waiting, wanted = {}, {}
                for attempt in in_flight:
                    fd = attempt.exchange.fileno()
                    waiting[fd], wanted[fd] = attempt, attempt.exchange.want
                ready = await cluster.runtime.wait_sockets(wanted, timeout)
                # A complete response takes precedence over a heartbeat of another attempt.
                for fd in ready:
                    if waiting[fd] in in_flight and (response := self._advance(waiting[fd])):
                        return response
                self._keep_responsive([waiting[fd] for fd in ready])
                self._postpone_hedge([waiting[fd] for fd in ready])
        except Error:
            if self._duplicate:
                return self._duplicate
            raise
        except BaseException:
            if request.affinity and in_flight:
                request.affinity.server = cluster.servers.index(in_flight[0].exchange.server)
            raise
        finally:
            if self._is_poll:
                cluster.polls.discard(self)
            if self._stop_probes:
                self._stop_probes.set()
            for attempt in in_flight:
                attempt.exchange.close()
            if self._permits:
                self._permits.release(0)
            if flight.key is not request.key:
                flight.key.release()

    def _get_retries(self) -> Retries:
        if not self._retries:
            self._retries = Retries(self._cluster, self._request, self._flight, self._plan, self._get_permits())
        return self._retries

    def _get_permits(self) -> HedgePermits:
        if not self._permits:
            self._permits = HedgePermits(self._cluster, self._flight, self._plan, self._admission, self._is_probe)
        return self._permits

    def _check_stop(self) -> None:
        """Raise an exception if the stop flag or the shutdown ends the request."""
        request, shutdown = self._request, self._shutdown
        if request.excludes_lag or (shutdown and shutdown.started):
            self._exclude_lag()
        stopped = request.stop and request.stop.is_set()
        if stopped and (not self._flight.attempts or time.monotonic() >= self._plan.started + request.linger):
            raise StoppedError
        if shutdown and shutdown.expired():
            raise self._get_retries().failure()

    async def _prepare_retry(self, now: float) -> bool:
        """Get the permits for a retry or a hedge that is due, and return whether it can start at once."""
        if self._flight.may_have_lost_key(self._request.wait):
            self._plan.final = True
            return False
        if self._admission and self._admission.has_yielded and not self._is_probe:
            if not await self._admission.resume(self._plan.deadline):
                raise self._get_retries().failure()
            if self._lag:
                self._lag.skip()
            return False
        return not self._flight.attempts or self._get_permits().make_room(now)

    def _exclude_lag(self) -> None:
        """Postpone the time limits of the request and of the releases that are queued behind it."""
        self._lag = self._lag or LagMeter()
        if lag := self._lag.check():
            self._plan.started += lag
            self._plan.deadline += lag
            if self._admission:
                self._admission.restart_queue_timeout()

    def _check_interval(self) -> float:
        """Return the longest time between two checks of the stop conditions."""
        stop = self._request.stop
        if self._lag:
            return POLL_INTERVAL
        idle = self._heartbeat and self._flight.attempts and time.monotonic() > self._plan.started + HEARTBEAT
        if self._request.wait and idle and not (stop and stop.is_set()):
            # An idle long poll wakes up only for its heartbeats, but a pool's grace period may be shorter than those.
            return (HEARTBEAT if self._shutdown else self._interval) + POLL_INTERVAL
        return POLL_INTERVAL

    def _start(self) -> None:
        cluster, request, flight, plan = self._cluster, self._request, self._flight, self._plan
        server = cluster.servers[plan.index]
        if not flight.pinned:
            plan.index = (plan.index + 1) % len(cluster.servers)
        if flight.attempts:
            if len(flight.attempts) >= MAX_IN_FLIGHT:
                flight.abandon(flight.attempts[1])  # The first attempt has had the most time to make progress.
            self._hedges += 1
            cluster.link.quick_body = SMALL_BODY
        elif flight.keyed and not flight.uncertain:
            flight.key_age = Stopwatch()
        flight.count += 1
        flight.key.sent, plan.rejected_token = True, ""
        plan.next_at = time.monotonic() + self._allowed_silence(server)
        query = dict(request.query)
        if request.server_timeout:
            remaining = max(plan.server_deadline() - time.monotonic(), 0.001)
            query["timeout"] = duration_string(min(request.server_timeout, remaining))
        target = f"{request.path}?{query_string(query)}" if query else request.path
        headers, token = self._headers(), cluster.token.value
        try:
            exchange = cluster.exchange(server, request.method, target, headers, request.body)
        except OSError as e:
            self._get_retries().retry(no_response(server, e))
            return
        pin, tls = headers.get("Mosaik-Server", ""), cluster.trust.context if cluster.trust else None
        attempt = Attempt(exchange, time.monotonic(), pin, token, tls, flight.count == 1)
        if len(request.body) > (SMALL_BODY if flight.pinned else cluster.link.quick_body):
            attempt.upload_until = attempt.started + cluster.link.allowance() + len(request.body) / MIN_RATE
        flight.attempts.append(attempt)
        self._advance(attempt)

    def _watch_upload(self, now: float) -> float:
        """Return until when the latest attempt may still be uploading. Start its probes when they are due."""
        attempt, cluster = self._flight.attempts[-1], self._cluster
        if not attempt.probed and now >= attempt.started + cluster.link.hedge_delay():
            attempt.probed, self._stop_probes = True, self._stop_probes or Flag()
            upload_time = len(self._request.body) / 1e6
            probes = probe_upload(cluster, self._flight, attempt, upload_time, self._stop_probes, self._send_probe)
            cluster.runtime.spawn(probes, "mosaik probes")
        return attempt.upload_until

    async def _send_probe(self, upload: Attempt, probe: Request) -> bool:
        """Send a probe, and report whether its first attempt has won, which counts as progress of the upload."""
        response = await Attempts(self._cluster, probe, upload.upload_until, None, self._admission, is_probe=True).run()
        if response.first:
            self._plan.transferred(upload, self._shutdown)
        return response.first

    def _headers(self) -> dict[str, str]:
        flight, headers = self._flight, {**self._request.headers}
        if self._heartbeat:
            headers["Mosaik-Heartbeat"] = duration_string(self._interval)
        if self._request.body:
            headers["Content-Type"] = "application/json"
            headers["Mosaik-Values"] = "json"
        if flight.pinned:  # If the server is not known yet, its rejection identifies it.
            headers["Idempotency-Key"], headers["Mosaik-Server"] = flight.key.text, self._plan.pin or "unknown"
        elif flight.keyed:
            headers["Idempotency-Key"], headers["Mosaik-Server"] = flight.key.text, "any"
            headers["Mosaik-Idempotency"] = "slot" if flight.key.in_slot else "replicated"
        return headers

    def _allowed_silence(self, server: Server) -> float:
        """Return how long the attempts in flight may be silent before another one starts."""
        if not (self._hedgeable or (self._flight.pinned and server.balanced)):
            return math.inf
        delay = max(self._cluster.link.hedge_delay(), self._request.hedge_after)
        doublings = self._hedges if self._flight.pinned else self._hedges - _FAST_HEDGES
        if doublings > 0:
            delay = max(min(delay * 2 ** min(doublings, 8), MAX_HEDGE_INTERVAL), delay)
        expected = self._interval if self._heartbeat else self._request.wait
        return delay + expected + len(self._request.body) / 1e6

    def _silence_limit(self) -> float:
        """Return when a pinned request gives up its silent server, so that the program can continue at another."""
        cluster = self._cluster
        has_others = len(cluster.servers) > 1 or cluster.servers[0].balanced
        if has_others and self._flight.attempts and self._heartbeat:
            return (
                max(self._active_at, self._flight.attempts[0].started)
                + MAX_SILENCE
                + HEARTBEAT
                + cluster.link.allowance()
                + len(self._request.body) / 1e6
            )
        return math.inf

    def _keep_responsive(self, ready: list[Attempt]) -> None:
        """If an attempt is receiving a successful response or heartbeats, abandon those that are not ahead of it."""
        flight, plan = self._flight, self._plan
        if self._request.may_be_duplicate():
            return
        for attempt in ready:
            if attempt in flight.attempts and attempt.exchange.status == 200:
                for other in [
                    a for a in flight.attempts if a is not attempt and a.downloaded() <= attempt.downloaded()
                ]:
                    flight.abandon(other)
                self._hedges, self._active_at = 0, time.monotonic()
                plan.next_at = self._active_at + self._allowed_silence(attempt.exchange.server)
                if attempt.downloaded():  # A lost packet must not restart a long download.
                    plan.next_at += min(self._active_at - attempt.started, MAX_SILENCE)
                    if self._request.on_progress:
                        self._request.on_progress(attempt.exchange.body)
                attempt.upload_until = 0
                plan.transferred(attempt, self._shutdown)
                return

    def _postpone_hedge(self, ready: list[Attempt]) -> None:
        """Restart the allowed silence if a TLS handshake has advanced. A second handshake would only slow it down."""
        plan = self._plan
        for attempt in ready:
            if attempt in self._flight.attempts and attempt.exchange.starts_tls and not attempt.exchange.status:
                plan.next_at = max(plan.next_at, time.monotonic() + self._allowed_silence(attempt.exchange.server))

    def _reveals_slow_link(self, attempt: Attempt) -> bool:
        """Report whether a response gives the first sample of the round trip, although the server may have waited.

        A server that accepts heartbeats defers its response after one interval, so any further delay is the link's.
        """
        if self._cluster.link.round_trip() or self._request.stream:
            return False
        headers = attempt.exchange.headers
        was_prompt = "mosaik-heartbeat" in headers and "mosaik-deferred" not in headers
        return was_prompt and time.monotonic() > attempt.started + self._interval

    def _advance(self, attempt: Attempt) -> Response | None:
        """Continue an attempt whose socket is ready, and return its response if it has succeeded."""
        exchange = attempt.exchange
        try:
            exchange.advance()
            if self._request.stream and exchange.status == 200:
                status, value = 200, None
            elif exchange.done:
                status, value = parse_response(exchange)
                exchange.close()
            else:
                return None
        except OSError as e:
            self._get_retries().connection_failed(attempt, e)
            return None
        self._flight.attempts.remove(attempt)
        exchange.server.id = exchange.headers.get("mosaik-server", exchange.server.id)
        if (not self._request.wait and (status < 300 or status == 404)) or self._reveals_slow_link(attempt):
            self._cluster.link.record(attempt.started, len(self._request.body), len(exchange.body))
        elif self._request.stream and status == 200:
            self._cluster.link.record_wait(attempt.started)
        if status >= 300:
            self._get_retries().rejected(attempt, status, value)
            return None
        self._cluster.reached.add(self._request.targets())
        self._cluster.token.accepted = True
        self._cluster.prefer(exchange.server)
        response = Response(value, exchange, self._flight.may_be_applied(), attempt.first)
        if self._flight.attempts and self._request.may_be_duplicate() and value and value.get("duplicate"):
            self._duplicate = response
            self._plan.finish(_DUPLICATE_WAIT)
            return None
        return response
