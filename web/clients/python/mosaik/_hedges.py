"""Limits the hedges of a request, so that many silent requests do not exhaust the descriptors of the process."""

import time

from ._admission import Admission
from ._cluster import Cluster
from ._errors import Error
from ._flight import MAX_IN_FLIGHT, Flight
from ._limits import Permit, hedge_permit
from ._plan import Plan

MAX_HEDGE_INTERVAL = 2.0  # seconds


class HedgePermits:
    """The permits of the attempts that a request has in flight beyond those which its admission covers."""

    def __init__(
        self, cluster: Cluster, flight: Flight, plan: Plan, admission: Admission | None, is_probe: bool
    ) -> None:
        """Without an admission, hedges need no permits. A probe borrows its admission, so it never yields that."""
        self._cluster, self._flight, self._plan = cluster, flight, plan
        self._admission, self._is_probe = admission, is_probe
        self._permits: tuple[Permit, ...] = ()
        self._replace_after = MAX_HEDGE_INTERVAL  # the age at which a silent attempt ends if permits are scarce

    def make_room(self, now: float) -> bool:
        """Get a permit for another attempt, or replace the latest of the attempts that need none.

        Postpone the attempt and return false if that one may only be slow.
        """
        admission = self._admission
        if not admission or not admission.free_attempts <= len(self._flight.attempts) < MAX_IN_FLIGHT:
            return True
        self._permits += (hedge_permit(),)
        if admission.limits.try_acquire(self._cluster.runtime, self._permits[-1]):
            return True
        self._permits = self._permits[:-1]
        replaced = self._flight.attempts[admission.free_attempts - 1]
        if now < replaced.started + self._replace_after:
            self._plan.next_at = now + self._cluster.link.hedge_delay()
            return False
        self._replace_after *= 2
        self._flight.abandon(replaced)
        return True

    def release(self, in_flight: int) -> None:
        """Keep only the permits that this number of attempts needs."""
        if self._permits and (admission := self._admission):
            needed = max(in_flight - admission.free_attempts, 0)
            admission.limits.release(*self._permits[needed:])
            self._permits = self._permits[:needed]

    def let_others_pass(self, error: Error) -> None:
        """Yield the permits, because a server has responded that the request must wait for room or for a quorum.

        Another attempt may still succeed, so it ends only if it has been silent for long and other calls are queued.
        """
        admission = self._admission
        if not admission or not admission.may_yield or self._is_probe or self._plan.final:
            return
        if self._flight.attempts:
            is_silent = time.monotonic() >= self._flight.attempts[0].started + self._replace_after
            if not (is_silent and admission.limits.has_queued_calls()):
                return
            self._replace_after *= 2
            self._flight.abandon_all()
        self.release(0)
        admission.yield_permits(is_full=error.status == 429)
