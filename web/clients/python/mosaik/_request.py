"""What a caller passes to the transport, and what it gets back."""

import dataclasses
import enum
from collections.abc import Callable, Sequence
from typing import Any

from ._admission import Lane
from ._http import Exchange
from ._keys import WriteKey
from ._runtime import Flag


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

    def may_be_duplicate(self) -> bool:
        """Report whether a server can respond that this write is a duplicate, even of another of its own attempts."""
        return self.method != "GET" and ("step" in self.query or "source" in self.query)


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
