"""What a client has measured about the link to its servers."""

import time

HEARTBEAT = 0.4  # seconds between the heartbeats that the client requests
MAX_SILENCE = 2.0  # seconds without a heartbeat after which a connection that cannot be hedged is given up
SMALL_BODY = 8192  # bytes that cross any supported link within the hedge delay
MIN_RATE = 8000  # bytes per second below which a transfer counts as stalled
_MIN_HEDGE_DELAY, _MAX_HEDGE_DELAY = 0.3, 1.0  # seconds, unless the round trip requires more
_MAX_ALLOWANCE = 8.0  # seconds
_DISTANT_ROUND_TRIP = 0.01  # seconds


class Link:
    """Derives waiting times from earlier responses. Concurrent updates can only cost an extra attempt."""

    def __init__(self) -> None:
        self.quick_body = SMALL_BODY  # size up to which a request is expected to arrive within the hedge delay
        self._latency = 0.0  # moving average, in seconds
        self._round_trips: list[float] = []  # the latest three that did not overlap, so that one outage counts once
        self._round_trip = 0.0  # the shortest of them
        self._sampled_at = 0.0
        self._was_near = False

    def round_trip(self) -> float:
        """Return the round-trip time in seconds, or zero if it is unknown."""
        return self._round_trip

    def allowance(self) -> float:
        """Return the seconds to add to a fixed wait: four round trips, which include a new TLS connection."""
        return min(4 * self._round_trip, _MAX_ALLOWANCE)

    def is_distant(self) -> bool:
        """Report whether the round trip is too long for a local network."""
        return self.round_trip() > _DISTANT_ROUND_TRIP

    def was_always_distant(self) -> bool:
        """Like is_distant, but false for a near server that has become busy."""
        return not self._was_near and self.is_distant()

    def hedge_delay(self) -> float:
        """Return how long a silent attempt runs alone. It grows with the latency, so a busy server is not flooded."""
        return max(min(4 * self._latency, _MAX_HEDGE_DELAY), _MIN_HEDGE_DELAY, self.allowance())

    def record(self, started: float, sent: int, received: int) -> None:
        """Record an exchange that has just ended, with the sizes of its bodies."""
        now = time.monotonic()
        elapsed = now - started
        self._latency += (min(elapsed, _MAX_HEDGE_DELAY) - self._latency) / 8
        if 2 * sent > self.quick_body and elapsed < _MIN_HEDGE_DELAY / 2:
            self.quick_body = 2 * sent
        if started >= self._sampled_at and sent + received <= SMALL_BODY:
            sample = elapsed if self._round_trips else elapsed / 2  # The first exchange also had to connect.
            self._round_trips, self._sampled_at = [*self._round_trips[-2:], sample], now
            self._round_trip = min(self._round_trips)
            self._was_near = self._was_near or elapsed <= _DISTANT_ROUND_TRIP

    def record_wait(self, started: float) -> None:
        """Record a response that the server may have delayed. It can only correct a round trip that is too long.

        A subscriber sends no further requests, and its first sample includes the start of the program.
        """
        if time.monotonic() - started < self.round_trip():
            self.record(started, 0, 0)
