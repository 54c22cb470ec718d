"""Decides what follows a failed attempt: a retry, a failover, or the end of the request."""

import ssl
import time
from typing import Any

from ._backoff import Backoff
from ._cluster import Cluster
from ._errors import Error, is_full, is_missing, is_temporary, may_be_outage, response_error
from ._flight import Attempt, Flight
from ._hedges import HedgePermits
from ._http import Server
from ._plan import Plan
from ._request import Delivery, MustPinError, Request
from ._responses import no_response
from ._space import SpaceSearch

_MAX_REJECTIONS = 20  # by other servers, after which a write concludes that the server it is pinned to is gone
_MAX_SLOT_REJECTIONS = 8  # after which a write concludes that no server accepts its slot
_SETTLE_TIME = 2.5  # seconds that a failed write waits for its other attempts, which may still succeed


class Retries:
    """Remembers the failures of one request, and changes its plan after each."""

    def __init__(self, cluster: Cluster, request: Request, flight: Flight, plan: Plan, permits: HedgePermits) -> None:
        self._cluster, self._request = cluster, request
        self._flight, self._plan, self._permits = flight, plan, permits
        self._backoff = Backoff(immediate=len(cluster.servers), quiet=request.quiet)
        self._space = SpaceSearch(cluster)
        self._untrusted: set[Server] = set()  # servers whose certificates are invalid
        self._error: Error | None = None  # of the latest attempt
        self._rejections = 0  # by servers to which the write is not pinned
        self._slot_rejections = 0
        self._must_pin = self._reauthenticated = False

    def connection_failed(self, attempt: Attempt, cause: OSError) -> None:
        """Decide what follows an attempt that has ended without a response."""
        server = attempt.exchange.server
        self._flight.abandon(attempt)
        if isinstance(cause, ssl.SSLCertVerificationError) and not self._trust_has_changed(attempt):
            self._untrusted.add(server)
            self._plan.final = self._plan.final or len(self._untrusted) == len(self._cluster.servers)
        self.retry(no_response(server, cause))

    def rejected(self, attempt: Attempt, status: int, body: Any) -> None:
        """Decide what follows an error response. Raise its error if that is the outcome of all attempts."""
        flight, plan, error = self._flight, self._plan, self._response_error(status, body)
        server, responder = attempt.exchange.server, attempt.exchange.headers.get("mosaik-server", "")
        if flight.key.in_slot and error.field == "Mosaik-Idempotency":
            self._slot_rejected(server, error, spent="mosaik-idempotency" in attempt.exchange.headers)
            return
        if flight.pinned and error.status == 409 and error.effect == "unknown" and responder not in ("", attempt.pin):
            error.effect = "none"  # Another server has rejected this attempt without applying it.
            self._misdirected(server, responder, error)
            return
        if error.effect == "unknown":
            flight.response_lost()
        if error.status == 401 and self._cluster.token.reject(attempt.token):
            plan.rejected_token = attempt.token
            if self._cluster.token.accepted:  # The next token may not have been issued yet.
                error._body["renewable"] = True
            if error.effect == "none" and not self._reauthenticated:
                self._reauthenticated, self._error, plan.next_at = True, error, time.monotonic()
                if self._request.stream and self._request.affinity:
                    plan.index = self._cluster.servers.index(server)
                return
        # The server that a request is pinned to would only replay its error, but a proxy's error does not come from it.
        repeatable = not flight.pinned or "code" not in error._body or (error.effect == "none" and error.status != 504)
        # After a 401, the server continues the request, and keeps the result for an attempt with a valid token.
        if is_temporary(error) and error.effect != "applied" and (repeatable or error.status == 401):
            self.retry(error)
            self._permits.let_others_pass(error)
            return
        error._body["replicated"] = "mosaik-idempotency" in attempt.exchange.headers
        if is_full(error) and not error._body["replicated"]:
            self._space.record_full(server)
            if self._space.may_find_space(flight):
                self.retry(error)
                return
        self._cluster.prefer(server)
        if error._body["replicated"] or error.effect == "applied" or not flight.write:
            raise error  # This is the outcome of all attempts.
        self._must_pin = bool(error._body.get("pin"))
        self._finish(error)

    def retry(self, error: Error) -> None:
        """Schedule another attempt after a temporary failure."""
        flight, plan = self._flight, self._plan
        if plan.final and self._error:
            return
        if error.status and not flight.attempts:
            plan.revoke_extension()
        if not error.status and self._error and self._error.status in (503, 507):
            error = self._error  # The response names the cause of the outage, unlike a server that is down.
        self._error = error
        if flight.delivery is Delivery.ONCE and (flight.may_be_applied() or flight.count >= len(self._cluster.servers)):
            plan.final = True
        if flight.can_repin():
            plan.pin_next_server()
        plan.next_at = min(plan.next_at, time.monotonic() + self._backoff.delay(error))

    def failure(self) -> Exception:
        """Abandon all attempts, and return the exception for the request."""
        flight, plan, error = self._flight, self._plan, self._error
        if error is None or (flight.attempts and not plan.final and not error.status):
            server = flight.attempts[0].exchange.server if flight.attempts else self._cluster.servers[plan.index]
            error = no_response(server, TimeoutError("timed out"))
            self._cluster.responded_at = 0
        flight.abandon_all()
        if self._must_pin and not flight.uncertain:
            return MustPinError()
        if error.effect != "applied":  # A response describes only its own attempt.
            error.effect = "unknown" if flight.uncertain else "none"
        return error

    def _trust_has_changed(self, attempt: Attempt) -> bool:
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

    def _slot_rejected(self, server: Server, error: Error, spent: bool) -> None:
        """Continue without the slot if that is safe. spent reports that no attempt with the slot can take effect."""
        flight, key = self._flight, self._flight.key
        self._slot_rejections += 1  # A load balancer may have hidden an attempt, so one rejection proves nothing.
        exhausted = self._slot_rejections >= _MAX_SLOT_REJECTIONS
        if not spent:
            key.discard_slot()
        if not spent and (key.uncertain or flight.may_be_applied()):
            if not (key.uncertain or flight.uncertain):
                return  # The attempts in flight may also be rejected, which proves that none was applied.
            flight.response_lost()
            error = Error("unavailable", f"{server.url} cannot tell whether the write was applied: {error}")
            self.retry(error)
            if exhausted:
                key.uncertain = False  # The caller decides whether to repeat the write.
                self._finish(error)
            return
        if spent or exhausted:
            while flight.attempts:  # Their responses would not reflect the attempts without the slot.
                flight.attempts.pop().exchange.close()
            key.leave_slot(flight.pinned)
        self._plan.repeat_at(server)

    def _misdirected(self, server: Server, responder: str, error: Error) -> None:
        """Handle the rejection of a write that names another server."""
        flight, plan = self._flight, self._plan
        self._rejections += 1
        if self._rejections > 1 and not flight.uncertain:  # A restart explains only one rejection.
            server.balanced = True
        if self._rejections >= _MAX_REJECTIONS:
            self._finish(error)
            return
        # Behind a load balancer, switching on every rejection could chase the rotation forever.
        if flight.can_repin() and (not server.balanced or self._rejections % 5 == 0 or not plan.pin):
            plan.pin = responder
        plan.next_at = time.monotonic()
        # If no time is left for another attempt, the reason of the previous server explains the failure.
        if not (self._request.server_timeout and self._error and self._error.status == 503):
            self._error = error

    def _finish(self, error: Error) -> None:
        """Make the error final, unless an attempt in flight succeeds."""
        self._error = error
        self._plan.finish(_SETTLE_TIME)
