"""The attempts of one request: retries, hedging and failover.

A frozen or partitioned server looks like a slow one. So when an attempt stays silent, the request is also sent
to the next server, and the first response wins. This is called hedging. It needs no health checks, and it therefore
also works behind a load balancer, where the client cannot choose the server.

A large request is also silent while it crosses a slow link, and the buffers of sockets and proxies hide its progress.
So small probes are hedged in its place, and it is sent again only if a later attempt of a probe overtakes the first.
"""

import contextlib
import dataclasses
import enum
import math
import random
import ssl
import time
from collections.abc import Callable, Sequence
from typing import Any

from ._admission import Admission, Lane
from ._cluster import Cluster
from ._encoding import decoded, duration_string, query_string
from ._errors import Error, is_full, is_missing, is_temporary, logger, may_be_outage, response_error
from ._greenlets import stop_if_copied
from ._http import Exchange, Server
from ._keys import WriteKey
from ._limits import Permit, hedge_permit
from ._link import MIN_RATE, SMALL_BODY
from ._runtime import POLL_INTERVAL, Flag, LagMeter, Stopwatch, process_id
from ._shutdown import Shutdown

HEARTBEAT = 0.4  # seconds between the heartbeats that the client requests
MAX_SILENCE = 2.0  # seconds without a heartbeat after which a connection that cannot be hedged is given up
_FAST_HEDGES = 8  # attempts that start at the hedge delay; later ones start at doubling intervals
_MAX_HEDGE_INTERVAL = 2.0  # seconds
_MAX_SOCKET_WAIT = 3600.0  # seconds; wait_sockets needs a finite timeout
_CERT_HAS_EXPIRED = 10  # a verification error of OpenSSL
_MAX_IN_FLIGHT = 10  # attempts of one request
_MAX_REJECTIONS = 20  # by other servers, after which a write concludes that the server it is pinned to is gone
_MAX_SLOT_REJECTIONS = 8  # after which a write concludes that no server accepts its slot
_MIN_FULL_REJECTIONS = 4  # before a write concludes that all servers behind a single URL are full
_FULL_WAIT = 3.0  # seconds that a write looks for a server with space; they include a leader election
_FULL_AVOIDANCE = 10.0  # seconds for which later writes do not start at a full server
_SETTLE_TIME = 2.5  # seconds that a failed write waits for its other attempts, which may still succeed
_DUPLICATE_WAIT = 1.0  # seconds that a duplicate waits for the other attempts, one of which may be the original
_RESPONSE_MARGIN = 0.5  # seconds before the deadline at which a server stops waiting, so that its reason arrives
_PINNED_WINDOW = 50.0  # seconds to retry after a lost response; a busy server keeps a key for only 60
_REPLICATED_WINDOW = 300.0  # the same for a collection, which keeps a key for 600


class Delivery(enum.Enum):
    """How a request is kept from taking effect twice."""

    REPEATABLE = enum.auto()  # A repetition is harmless.
    REPLICATED = enum.auto()  # The collection remembers the idempotency key, so any server can handle an attempt.
    PINNED = enum.auto()  # One server process remembers the key. Each attempt names it, and all others reject it.
    ONCE = enum.auto()  # Another server is tried only if no attempt can have been applied.


@dataclasses.dataclass
class Affinity:
    """Makes a request start at the server at which an earlier request was abandoned."""

    server: int | None = None  # its index


@dataclasses.dataclass
class Request:
    method: str
    path: str  # relative to the API's root
    query: dict[str, Any] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    delivery: Delivery = Delivery.REPLICATED  # ignored for GET
    timeout: float | None = None  # for all attempts; None selects the client's timeout
    extensible: bool = False  # transfers extend timeout if they extend the client's timeout
    excludes_lag: bool = False  # timeout excludes the program's own delays; a started shutdown does that too
    download_timeout: float = 0  # replaces a shorter timeout once a large response is arriving
    optional: dict[str, str] = dataclasses.field(default_factory=dict)  # parameters that are dropped if rejected
    wait: float = 0  # how long the server may take to respond
    hedge_after: float = 0  # the minimum hedge delay
    heartbeat: bool = False  # ask for heartbeats while the server waits; a pinned request always does
    quiet: bool = False  # log no warning about retries
    stream: bool = False  # return as soon as a successful response has its headers
    key: WriteKey | None = None  # the replicated idempotency key, which the caller releases; a new one by default
    stop: Flag | None = None  # abandons the request with StoppedError
    linger: float = 0  # how long after its start the request ignores stop
    affinity: Affinity | None = None
    on_progress: Callable[[bytearray], None] | None = None  # gets what has arrived of a large, successful response
    lane: Lane = Lane.CALL  # selects the limits; the transport recognizes stale reads and pinned requests
    server_timeout: float = 0  # the parameter "timeout", which each attempt reduces to fit the deadline
    call_timeout: float = 0  # the parameter "timeout" of a function call, from which the time in the queue is deducted

    def targets(self) -> Sequence[str]:
        """Return the paths that the request addresses."""
        paths: Sequence[str] = self.query.get("of", [self.path])
        return paths


@dataclasses.dataclass
class Response:
    value: Any
    exchange: Exchange  # still open if the request has stream set
    repeated: bool = False  # another attempt may also have been applied
    first: bool = True  # it is the response to the first attempt


class StoppedError(Exception):
    """The stop flag of a request was set."""


class MustPinError(Exception):
    """The server cannot replicate the idempotency key, and no attempt was applied."""


class Backoff:
    """Exponential backoff with jitter. After about a second, it logs the reason for the retries once."""

    def __init__(self, immediate: int = 0, quiet: bool = False) -> None:
        self._immediate, self._next, self._logged = immediate, 0.05, quiet

    def delay(self, reason: object) -> float:
        """Return the seconds until the next attempt."""
        if self._immediate > 0:
            self._immediate -= 1
            return 0
        if self._next >= 0.8 and not self._logged:
            self._logged = True
            logger.warning("%s; retrying", reason)
        delay, self._next = self._next * random.uniform(0.5, 1), min(2 * self._next, 1.0)
        return delay


@dataclasses.dataclass(eq=False)
class _Attempt:
    exchange: Exchange
    started: float
    pin: str  # the Mosaik-Server header
    optional: dict[str, str]  # the optional parameters that it has
    token: str
    tls: ssl.SSLContext | None
    first: bool
    upload_until: float = 0  # until when a slow upload can explain its silence
    probed: bool = False

    def downloaded(self) -> int:
        """Return how many bytes of a large response have arrived, or 0 for a small one."""
        return len(self.exchange.body) if len(self.exchange.body) > SMALL_BODY else 0


class Attempts:
    """Sends attempts of a request until one gets a final response or the deadline passes."""

    _key_age: Stopwatch  # since the first attempt that may have been applied; the first attempt with a key sets it

    # Most requests succeed at their first attempt and never change this state, so the class has its initial values.
    _backoff: Backoff | None = None
    _lag: LagMeter | None = None
    _replace_after = _MAX_HEDGE_INTERVAL  # the age at which a silent attempt ends if permits are scarce
    _retry_until = math.inf  # no attempt starts later
    _stop_probes: Flag | None = None  # None until an upload is probed
    _active_at = 0.0  # when an attempt last received a heartbeat or a part of a successful response
    _hedges = _rejections = _slot_rejections = 0
    _hedge_permits: tuple[Permit, ...] = ()
    _untrusted: frozenset[Server] = frozenset()  # servers whose certificates are invalid
    _full: tuple[Server, ...] = ()  # the server of each attempt that was rejected for lack of space
    _full_deadline = math.inf  # after which such a rejection is final, unless the write is uncertain
    _uncertain = False  # an attempt without a response may have been applied
    _error: Error | None = None  # of the latest attempt
    _final = False  # no further attempt can change the error
    _must_pin = _reauthenticated = False
    _rejected_token = ""  # since the latest attempt has started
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
        self._deadline = self._initial_deadline = deadline
        self._write = request.method != "GET"
        self._delivery = delivery = request.delivery if self._write else Delivery.REPEATABLE
        self._pinned = pinned = delivery is Delivery.PINNED
        self._keyed = pinned or delivery is Delivery.REPLICATED
        self._hedgeable = not pinned and delivery is not Delivery.ONCE  # any server can handle an attempt
        self._key = request.key if request.key and not pinned else WriteKey()
        if self._keyed:
            self._key.assign(cluster.slot_scope(request.path, pinned))
        self._optional = request.optional  # It is replaced, never changed.
        self._heartbeat = request.heartbeat or pinned
        self._is_poll = self._heartbeat and request.wait != 0 and not pinned
        self._interval = HEARTBEAT * cluster.poll_stretch() if self._is_poll else HEARTBEAT  # between heartbeats
        # This is the server for the next attempt. A write that cannot be hedged must start at a live one.
        self._index = cluster.server_with_space() if self._write and self._hedgeable else cluster.current
        if request.affinity and request.affinity.server is not None:
            self._index = request.affinity.server
        self._pin = cluster.servers[self._index].id
        self._in_flight: list[_Attempt] = []
        self._started = self._next_at = time.monotonic()
        self._count = 0

    async def run(self) -> Response:
        cluster, request, in_flight = self._cluster, self._request, self._in_flight
        has_checks = request.stop or request.excludes_lag or self._shutdown  # They cannot interrupt a wait.
        try:
            if self._is_poll:
                cluster.polls.add(self)
            while True:
                if has_checks:
                    self._check_stop()
                if self._hedge_permits:
                    self._release_hedge_permits(len(in_flight))
                now = time.monotonic()
                upload_until = self._watch_upload(now) if in_flight and in_flight[-1].upload_until else 0
                next_at = upload_until if upload_until > self._next_at else self._next_at
                if self._final or next_at > self._retry_until or next_at > self._deadline:
                    next_at = math.inf
                if request.server_timeout and max(now, next_at) >= self._server_deadline():
                    next_at = math.inf
                if now >= next_at:
                    if not self._count or await self._prepare_retry(now):
                        if cluster.token.needs_read(self._rejected_token):
                            await cluster.token.read(cluster.runtime.suspends)
                        self._check_process()
                        self._start()
                    continue
                until = self._deadline
                if self._pinned:
                    until = min(until, max(self._silence_limit(), upload_until))
                if now >= until or (next_at == math.inf and not in_flight):
                    raise self._failure()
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
            if self._hedge_permits:
                self._release_hedge_permits(0)
            if self._key is not request.key:
                self._key.release()

    def _check_process(self) -> None:
        """Raise an Error if a fork has copied a write, as under gevent. Both processes would get the same result."""
        stop_if_copied()
        if self._write and self._key.owner != process_id():
            raise Error("canceled", "the process has forked during the call, which continues in the parent", "unknown")

    def _check_stop(self) -> None:
        """Raise an exception if the stop flag or the shutdown ends the request."""
        request, shutdown = self._request, self._shutdown
        if request.excludes_lag or (shutdown and shutdown.started):
            self._exclude_lag()
        stopped = request.stop and request.stop.is_set()
        if stopped and (not self._in_flight or time.monotonic() >= self._started + request.linger):
            raise StoppedError
        if shutdown and shutdown.expired():
            raise self._failure()

    async def _prepare_retry(self, now: float) -> bool:
        """Get the permits for a retry or a hedge that is due, and return whether it can start at once."""
        if self._may_have_lost_key():
            self._final = True
            return False
        if self._admission and self._admission.has_yielded and not self._is_probe:
            if not await self._admission.resume(self._deadline):
                raise self._failure()
            if self._lag:
                self._lag.skip()
            return False
        return self._make_room(now)

    def _exclude_lag(self) -> None:
        """Postpone the time limits of the request and of the releases that are queued behind it."""
        self._lag = self._lag or LagMeter()
        if lag := self._lag.check():
            self._started += lag
            self._deadline += lag
            if self._admission:
                self._admission.restart_queue_timeout()

    def _make_room(self, now: float) -> bool:
        """Get a permit for another attempt, or replace the latest of the attempts that need none.

        Postpone the attempt and return false if that one may only be slow.
        """
        admission = self._admission
        if not admission or not admission.free_attempts <= len(self._in_flight) < _MAX_IN_FLIGHT:
            return True
        self._hedge_permits += (hedge_permit(),)
        if admission.limits.try_acquire(self._cluster.runtime, self._hedge_permits[-1]):
            return True
        self._hedge_permits = self._hedge_permits[:-1]
        replaced = self._in_flight[admission.free_attempts - 1]
        if now < replaced.started + self._replace_after:
            self._next_at = now + self._cluster.link.hedge_delay()
            return False
        self._replace_after *= 2
        self._abandon(replaced)
        return True

    def _release_hedge_permits(self, in_flight: int) -> None:
        """Keep only the permits that this number of attempts needs."""
        if admission := self._admission:
            needed = max(in_flight - admission.free_attempts, 0)
            admission.limits.release(*self._hedge_permits[needed:])
            self._hedge_permits = self._hedge_permits[:needed]

    def _let_others_pass(self, error: Error) -> None:
        """Yield the permits, because a server has responded that the request must wait for room or for a quorum.

        Another attempt may still succeed, so it ends only if it has been silent for long and other calls are queued.
        """
        admission = self._admission
        if not admission or not admission.may_yield or self._is_probe or self._final:
            return
        if self._in_flight:
            is_silent = time.monotonic() >= self._in_flight[0].started + self._replace_after
            if not (is_silent and admission.limits.has_queued_calls()):
                return
            self._replace_after *= 2
            for attempt in list(self._in_flight):
                self._abandon(attempt)
        self._release_hedge_permits(0)
        admission.yield_permits(is_full=error.status == 429)

    def _server_deadline(self) -> float:
        """Return when a server must stop waiting, so that its response arrives before the deadline."""
        cluster, request = self._cluster, self._request
        timeout = cluster.timeout if request.timeout is None else request.timeout
        return self._deadline - min(_RESPONSE_MARGIN + cluster.link.allowance(), timeout / 4)

    def _check_interval(self) -> float:
        """Return the longest time between two checks of the stop conditions."""
        stop = self._request.stop
        if self._lag:
            return POLL_INTERVAL
        idle = self._heartbeat and self._in_flight and time.monotonic() > self._started + HEARTBEAT
        if self._request.wait and idle and not (stop and stop.is_set()):
            # An idle long poll wakes up only for its heartbeats, but a pool's grace period may be shorter than those.
            return (HEARTBEAT if self._shutdown else self._interval) + POLL_INTERVAL
        return POLL_INTERVAL

    def _start(self) -> None:
        cluster, request = self._cluster, self._request
        server = cluster.servers[self._index]
        if not self._pinned:
            self._index = (self._index + 1) % len(cluster.servers)
        if self._in_flight:
            if len(self._in_flight) >= _MAX_IN_FLIGHT:
                self._abandon(self._in_flight[1])  # The first attempt has had the most time to make progress.
            self._hedges += 1
            cluster.link.quick_body = SMALL_BODY
        elif self._keyed and not self._uncertain:
            self._key_age = Stopwatch()
        self._count += 1
        self._key.sent, self._rejected_token = True, ""
        self._next_at = time.monotonic() + self._allowed_silence(server)
        query = {**request.query, **self._optional}
        if request.server_timeout:
            remaining = max(self._server_deadline() - time.monotonic(), 0.001)
            query["timeout"] = duration_string(min(request.server_timeout, remaining))
        target = f"{request.path}?{query_string(query)}" if query else request.path
        headers, token = self._headers(), cluster.token.value
        try:
            exchange = cluster.exchange(server, request.method, target, headers, request.body)
        except OSError as e:
            self._retry(_no_response(server, e))
            return
        pin, tls = headers.get("Mosaik-Server", ""), cluster.trust.context if cluster.trust else None
        attempt = _Attempt(exchange, time.monotonic(), pin, self._optional, token, tls, self._count == 1)
        if len(request.body) > (SMALL_BODY if self._pinned else cluster.link.quick_body):
            attempt.upload_until = attempt.started + cluster.link.allowance() + len(request.body) / MIN_RATE
        self._in_flight.append(attempt)
        self._advance(attempt)

    def _watch_upload(self, now: float) -> float:
        """Return until when the latest attempt may still be uploading. Start its probes when they are due."""
        attempt, cluster = self._in_flight[-1], self._cluster
        if not attempt.probed and now >= attempt.started + cluster.link.hedge_delay():
            attempt.probed, self._stop_probes = True, self._stop_probes or Flag()
            cluster.runtime.spawn(self._probe_upload(attempt, self._stop_probes), "mosaik probes")
        return attempt.upload_until

    async def _probe_upload(self, attempt: _Attempt, stop: Flag) -> None:
        """Probe the server of an upload until that ends or the server fails. It runs concurrently with the request."""
        cluster, link = self._cluster, self._cluster.link
        index = cluster.servers.index(attempt.exchange.server)
        silence = len(self._request.body) / 1e6 - link.hedge_delay()
        if link.is_distant():  # The first probe needs a new connection while the upload overflows the link's queue.
            silence = max(silence, MAX_SILENCE + link.allowance())
        with contextlib.suppress(Exception):  # If the error persists, the next attempt reports it.
            while attempt in self._in_flight and time.monotonic() < attempt.upload_until:
                probe = Request("GET", "about", hedge_after=silence, stop=stop, affinity=Affinity(index))
                response = await Attempts(
                    cluster, probe, attempt.upload_until, None, self._admission, is_probe=True
                ).run()
                if not response.first:
                    break
                self._transferred(attempt)
                silence = MAX_SILENCE + link.allowance()  # A lost packet must not restart the upload.
                await cluster.runtime.wait_flag(stop, HEARTBEAT)
        attempt.upload_until = 0

    def _transferred(self, attempt: _Attempt) -> None:
        """Restart the default timeout after progress, up to the time that the bodies need at the minimum rate."""
        cluster, request = self._cluster, self._request
        if self._shutdown and (attempt.upload_until or attempt.downloaded()):  # A heartbeat is no progress.
            self._shutdown.progressed()
        if attempt.downloaded() and not self._final:
            self._deadline = max(self._deadline, self._started + request.download_timeout)
        if cluster.default_timeout and (request.timeout is None or request.extensible) and not self._final:
            limit = self._initial_deadline + (len(request.body) + attempt.downloaded()) / MIN_RATE
            self._deadline = max(self._deadline, min(time.monotonic() + cluster.timeout, limit))

    def _may_be_applied(self) -> bool:
        return self._uncertain or bool(self._in_flight)

    def _may_be_duplicate(self) -> bool:
        return self._write and ("step" in self._request.query or "source" in self._request.query)

    def _may_have_lost_key(self) -> bool:
        """Report whether another attempt could apply the write twice, as after this process was frozen or suspended."""
        window = self._key_window() + self._request.wait
        return self._keyed and self._may_be_applied() and self._key_age.elapsed() > window

    def _key_window(self) -> float:
        return _PINNED_WINDOW if self._pinned else _REPLICATED_WINDOW

    def _headers(self) -> dict[str, str]:
        headers = {**self._request.headers}
        if self._heartbeat:
            headers["Mosaik-Heartbeat"] = duration_string(self._interval)
        if self._request.body:
            headers["Content-Type"] = "application/json"
            headers["Mosaik-Values"] = "json"
        if self._pinned:  # If the server is not known yet, its rejection identifies it.
            headers["Idempotency-Key"], headers["Mosaik-Server"] = self._key.text, self._pin or "unknown"
        elif self._keyed:
            headers["Idempotency-Key"], headers["Mosaik-Server"] = self._key.text, "any"
            headers["Mosaik-Idempotency"] = "slot" if self._key.in_slot else "replicated"
        return headers

    def _allowed_silence(self, server: Server) -> float:
        """Return how long the attempts in flight may be silent before another one starts."""
        if not (self._hedgeable or (self._pinned and server.balanced)):
            return math.inf
        delay = max(self._cluster.link.hedge_delay(), self._request.hedge_after)
        doublings = self._hedges if self._pinned else self._hedges - _FAST_HEDGES
        if doublings > 0:
            delay = max(min(delay * 2 ** min(doublings, 8), _MAX_HEDGE_INTERVAL), delay)
        expected = self._interval if self._heartbeat else self._request.wait
        return delay + expected + len(self._request.body) / 1e6

    def _silence_limit(self) -> float:
        """Return when a pinned request gives up its silent server, so that the program can continue at another."""
        cluster = self._cluster
        has_others = len(cluster.servers) > 1 or cluster.servers[0].balanced
        if has_others and self._in_flight and self._heartbeat:
            return (
                max(self._active_at, self._in_flight[0].started)
                + MAX_SILENCE
                + HEARTBEAT
                + cluster.link.allowance()
                + len(self._request.body) / 1e6
            )
        return math.inf

    def _keep_responsive(self, ready: list[_Attempt]) -> None:
        """If an attempt is receiving a successful response or heartbeats, abandon those that are not ahead of it."""
        if self._may_be_duplicate():
            return
        for attempt in ready:
            if attempt in self._in_flight and attempt.exchange.status == 200:
                for other in [
                    a for a in self._in_flight if a is not attempt and a.downloaded() <= attempt.downloaded()
                ]:
                    self._abandon(other)
                self._hedges, self._active_at = 0, time.monotonic()
                self._next_at = self._active_at + self._allowed_silence(attempt.exchange.server)
                if attempt.downloaded():  # A lost packet must not restart a long download.
                    self._next_at += min(self._active_at - attempt.started, MAX_SILENCE)
                    if self._request.on_progress:
                        self._request.on_progress(attempt.exchange.body)
                attempt.upload_until = 0
                self._transferred(attempt)
                return

    def _postpone_hedge(self, ready: list[_Attempt]) -> None:
        """Restart the allowed silence if a TLS handshake has advanced. A second handshake would only slow it down."""
        for attempt in ready:
            if attempt in self._in_flight and attempt.exchange.starts_tls and not attempt.exchange.status:
                self._next_at = max(self._next_at, time.monotonic() + self._allowed_silence(attempt.exchange.server))

    def _advance(self, attempt: _Attempt) -> Response | None:
        """Continue an attempt whose socket is ready, and return its response if it has succeeded."""
        exchange = attempt.exchange
        try:
            exchange.advance()
            if self._request.stream and exchange.status == 200:
                status, value = 200, None
            elif exchange.done:
                status, value = _parse_response(exchange)
                exchange.close()
            else:
                return None
        except OSError as e:
            self._abandon(attempt)
            if isinstance(e, ssl.SSLCertVerificationError) and not self._trust_has_changed(attempt):
                self._untrusted |= {exchange.server}
                self._final = self._final or len(self._untrusted) == len(self._cluster.servers)
            self._retry(_no_response(exchange.server, e))
            return None
        self._in_flight.remove(attempt)
        exchange.server.id = exchange.headers.get("mosaik-server", exchange.server.id)
        if not self._request.wait and (status < 300 or status == 404):
            self._cluster.link.record(attempt.started, len(self._request.body), len(exchange.body))
        elif self._request.stream and status == 200:
            self._cluster.link.record_wait(attempt.started)
        if status >= 300:
            self._failed(attempt, self._response_error(status, value))
            return None
        self._cluster.reached.add(self._request.targets())
        self._cluster.token.accepted = True
        self._cluster.prefer(exchange.server)
        response = Response(value, exchange, self._may_be_applied(), attempt.first)
        if self._in_flight and self._may_be_duplicate() and value and value.get("duplicate"):
            self._duplicate, self._final = response, True
            self._deadline = min(self._deadline, time.monotonic() + _DUPLICATE_WAIT + self._cluster.link.allowance())
            return None
        return response

    def _trust_has_changed(self, attempt: _Attempt) -> bool:
        """Read the CA file again, and report whether the next attempt trusts other certificate authorities."""
        if trust := self._cluster.trust:
            trust.reload()
        return trust is not None and trust.context is not attempt.tls

    def _response_error(self, status: int, body: Any) -> Error:
        """Return the error of a response, and record whether it found the collection."""
        error, reached, targets = response_error(status, body), self._cluster.reached, self._request.targets()
        if error.code == "aborted" or is_missing(error):
            reached.add(targets)
        elif may_be_outage(error) and reached.has(targets):
            error.code = "unavailable"
        return error

    def _failed(self, attempt: _Attempt, error: Error) -> None:
        """Decide what follows an error response."""
        server, responder = attempt.exchange.server, attempt.exchange.headers.get("mosaik-server", "")
        if self._key.in_slot and error.field == "Mosaik-Idempotency":
            self._slot_rejected(server, error, spent="mosaik-idempotency" in attempt.exchange.headers)
            return
        if self._pinned and error.status == 409 and error.effect == "unknown" and responder not in ("", attempt.pin):
            error.effect = "none"  # Another server has rejected this attempt without applying it.
            self._misdirected(server, responder, error)
            return
        if error.status == 400 and error.field in attempt.optional:
            self._optional = {name: value for name, value in self._optional.items() if name != error.field}
            self._index, self._next_at = self._cluster.servers.index(server), time.monotonic()
            return
        if error.effect == "unknown":
            self._response_lost()
        if error.status == 401 and self._cluster.token.reject(attempt.token):
            self._rejected_token = attempt.token
            if self._cluster.token.accepted:  # The next token may not have been issued yet.
                error._body["renewable"] = True
            if error.effect == "none" and not self._reauthenticated:
                self._reauthenticated, self._error, self._next_at = True, error, time.monotonic()
                if self._request.stream and self._request.affinity:
                    self._index = self._cluster.servers.index(server)
                return
        # The server that a request is pinned to would only replay its error, but a proxy's error does not come from it.
        repeatable = not self._pinned or "code" not in error._body or (error.effect == "none" and error.status != 504)
        # After a 401, the server continues the request, and keeps the result for an attempt with a valid token.
        if is_temporary(error) and error.effect != "applied" and (repeatable or error.status == 401):
            self._retry(error)
            self._let_others_pass(error)
            return
        error._body["replicated"] = "mosaik-idempotency" in attempt.exchange.headers
        if is_full(error) and not error._body["replicated"]:
            self._record_full(server)
            if self._may_find_space():
                self._retry(error)
                return
        self._cluster.prefer(server)
        if error._body["replicated"] or error.effect == "applied" or not self._write:
            raise error  # This is the outcome of all attempts.
        self._must_pin = bool(error._body.get("pin"))
        self._finish(error)

    def _record_full(self, server: Server) -> None:
        now = time.monotonic()
        server.full_until = now + _FULL_AVOIDANCE
        self._full += (server,)
        self._full_deadline = min(self._full_deadline, now + _FULL_WAIT + self._cluster.link.allowance())

    def _may_find_space(self) -> bool:
        """Report whether a write that a full server has rejected should be sent to another server."""
        if self._may_be_applied():  # Only a server with space can report the outcome.
            return not self._pinned
        if time.monotonic() >= self._full_deadline:
            return False
        count = len(self._cluster.servers)
        return len(set(self._full)) < count if count > 1 else len(self._full) < _MIN_FULL_REJECTIONS

    def _slot_rejected(self, server: Server, error: Error, spent: bool) -> None:
        """Continue without the slot if that is safe. spent reports that no attempt with the slot can take effect."""
        cluster, key = self._cluster, self._key
        self._slot_rejections += 1  # A load balancer may have hidden an attempt, so one rejection proves nothing.
        exhausted = self._slot_rejections >= _MAX_SLOT_REJECTIONS
        if not spent:
            key.discard_slot()
        if not spent and (key.uncertain or self._may_be_applied()):
            if not (key.uncertain or self._uncertain):
                return  # The attempts in flight may also be rejected, which proves that none was applied.
            self._response_lost()
            error = Error("unavailable", f"{server.url} cannot tell whether the write was applied: {error}")
            self._retry(error)
            if exhausted:
                key.uncertain = False  # The caller decides whether to repeat the write.
                self._finish(error)
            return
        if spent or exhausted:
            while self._in_flight:  # Their responses would not reflect the attempts without the slot.
                self._in_flight.pop().exchange.close()
            key.leave_slot(self._pinned)
        self._index, self._next_at = cluster.servers.index(server), time.monotonic()

    def _misdirected(self, server: Server, responder: str, error: Error) -> None:
        """Handle the rejection of a write that names another server."""
        self._rejections += 1
        if self._rejections > 1 and not self._uncertain:  # A restart explains only one rejection.
            server.balanced = True
        if self._rejections >= _MAX_REJECTIONS:
            self._finish(error)
            return
        # Behind a load balancer, switching on every rejection could chase the rotation forever.
        if not self._may_be_applied() and (not server.balanced or self._rejections % 5 == 0 or not self._pin):
            self._pin = responder
        self._next_at = time.monotonic()
        # If no time is left for another attempt, the reason of the previous server explains the failure.
        if not (self._request.server_timeout and self._error and self._error.status == 503):
            self._error = error

    def _retry(self, error: Error) -> None:
        """Schedule another attempt after a temporary failure."""
        if self._final and self._error:
            return
        if not error.status and self._error and self._error.status in (503, 507):
            error = self._error  # The response names the cause of the outage, unlike a server that is down.
        self._error = error
        if self._delivery is Delivery.ONCE and (self._may_be_applied() or self._count >= len(self._cluster.servers)):
            self._final = True
        if self._pinned and not self._may_be_applied():
            self._index = (self._index + 1) % len(self._cluster.servers)
            self._pin = self._cluster.servers[self._index].id
        self._backoff = self._backoff or Backoff(immediate=len(self._cluster.servers), quiet=self._request.quiet)
        self._next_at = min(self._next_at, time.monotonic() + self._backoff.delay(error))

    def _finish(self, error: Error) -> None:
        """Start no further attempts, and give those in flight some time to succeed."""
        self._error, self._final = error, True
        self._deadline = min(self._deadline, time.monotonic() + _SETTLE_TIME + self._cluster.link.allowance())

    def _abandon(self, attempt: _Attempt) -> None:
        self._in_flight.remove(attempt)
        attempt.exchange.close()
        if attempt.exchange.sent and attempt.pin != "unknown":
            self._response_lost()

    def _response_lost(self) -> None:
        if self._write and not self._uncertain:
            self._uncertain = self._key.uncertain = True
            self._retry_until = time.monotonic() + self._key_window()

    def _failure(self) -> Exception:
        """Abandon all attempts, and return the exception for the request."""
        error = self._error
        if error is None or (self._in_flight and not self._final and not error.status):
            server = self._in_flight[0].exchange.server if self._in_flight else self._cluster.servers[self._index]
            error = _no_response(server, TimeoutError("timed out"))
            self._cluster.responded_at = 0
        for attempt in list(self._in_flight):
            self._abandon(attempt)
        if self._must_pin and not self._uncertain:
            return MustPinError()
        if error.effect != "applied":  # A response describes only its own attempt.
            error.effect = "unknown" if self._uncertain else "none"
        return error


def _no_response(server: Server, cause: OSError) -> Error:
    advice = ""
    if isinstance(cause, ssl.SSLCertVerificationError):
        expired = cause.verify_code == _CERT_HAS_EXPIRED
        advice = "; renew the server's certificate" if expired else "; pass the CA's certificate as ca_file"
    error = Error("unavailable", f"no response from {server.url}: {cause}{advice}")
    error.__cause__ = cause
    return error


def _parse_response(exchange: Exchange) -> tuple[int, Any]:
    """Return the status and the decoded body of a complete response."""
    status, text = exchange.status, exchange.body
    if 300 <= status < 400:
        location = exchange.headers.get("location", "another URL")
        return status, {"message": f"the request was redirected to {location}; connect to that server"}
    try:
        if "mosaik-deferred" in exchange.headers:  # The status follows the heartbeats.
            result = decoded(text)
            if result.get("replicated"):
                exchange.headers = {**exchange.headers, "mosaik-idempotency": "replicated"}
            return result["status"], result.get("body")
        return status, None if status == 204 else decoded(text)
    except ValueError as e:
        if status < 300:
            raise ConnectionError(f"the response is incomplete or is not JSON: {bytes(text[:80])!r}") from e
        return status, {"message": text.decode(errors="replace")[:500]}  # an error page from a proxy
