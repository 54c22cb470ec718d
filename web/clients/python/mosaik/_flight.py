"""The attempts of a request that are in flight, and whether any attempt may have been applied."""

import dataclasses
import math
import ssl
import time

from ._cluster import Cluster
from ._errors import Error
from ._greenlets import stop_if_copied
from ._http import Exchange
from ._keys import WriteKey
from ._link import SMALL_BODY
from ._request import Delivery, Request
from ._runtime import Stopwatch, process_id

MAX_IN_FLIGHT = 10  # attempts of one request
_PINNED_WINDOW = 50.0  # seconds to retry after a lost response; a busy server keeps a key for only 60
_REPLICATED_WINDOW = 300.0  # the same for a collection, which keeps a key for 600


@dataclasses.dataclass(eq=False)
class Attempt:
    exchange: Exchange
    started: float
    pin: str  # the Mosaik-Server header
    token: str
    tls: ssl.SSLContext | None
    first: bool
    upload_until: float = 0  # until when a slow upload can explain its silence
    probed: bool = False

    def downloaded(self) -> int:
        """Return how many bytes of a large response have arrived, or 0 for a small one."""
        return len(self.exchange.body) if len(self.exchange.body) > SMALL_BODY else 0


class Flight:
    """Tracks the attempts of one request, so that a write is not applied twice and its error reports its effect."""

    key_age: Stopwatch  # since the first attempt that may have been applied; the first attempt with a key sets it
    uncertain = False  # an attempt without a response may have been applied
    retry_until = math.inf  # no attempt starts later

    def __init__(self, cluster: Cluster, request: Request) -> None:
        self.write = write = request.method != "GET"
        self.delivery = delivery = request.delivery if write else Delivery.REPEATABLE
        self.pinned = pinned = delivery is Delivery.PINNED
        self.keyed = keyed = pinned or delivery is Delivery.REPLICATED
        self.key = request.key if request.key and not pinned else WriteKey()
        if keyed:
            self.key.assign(cluster.slot_scope(request.path, pinned))
        self.attempts: list[Attempt] = []  # in flight, the oldest first
        self.count = 0  # of the attempts that have started

    def check_process(self) -> None:
        """Raise an Error if a fork has copied a write, as under gevent. Both processes would get the same result."""
        stop_if_copied()
        if self.write and self.key.owner != process_id():
            raise Error("canceled", "the process has forked during the call, which continues in the parent", "unknown")

    def may_be_applied(self) -> bool:
        return self.uncertain or bool(self.attempts)

    def can_repin(self) -> bool:
        """Report whether a pinned request can still move to another server."""
        return self.pinned and not self.may_be_applied()

    def may_have_lost_key(self, wait: float) -> bool:
        """Report whether another attempt could apply the write twice, as after this process was frozen or suspended."""
        return self.keyed and self.may_be_applied() and self.key_age.elapsed() > self._key_window() + wait

    def abandon(self, attempt: Attempt) -> None:
        self.attempts.remove(attempt)
        attempt.exchange.close()
        if attempt.exchange.sent and attempt.pin != "unknown":
            self.response_lost()

    def abandon_all(self) -> None:
        for attempt in list(self.attempts):
            self.abandon(attempt)

    def response_lost(self) -> None:
        """Record that an attempt may have been applied. Retries must then end before the servers forget the key."""
        if self.write and not self.uncertain:
            self.uncertain = self.key.uncertain = True
            self.retry_until = time.monotonic() + self._key_window()

    def _key_window(self) -> float:
        return _PINNED_WINDOW if self.pinned else _REPLICATED_WINDOW
