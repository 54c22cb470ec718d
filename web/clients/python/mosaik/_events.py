"""Event streams: subscriptions that resume at any server, and the responses of streaming functions."""

import contextlib
import dataclasses
import json
import math
import time
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from typing import Any

from ._backoff import Backoff
from ._encoding import parameters, quoted
from ._errors import Error, is_temporary, response_error
from ._http import Exchange
from ._latest import UnreadEvents
from ._link import MAX_SILENCE
from ._request import Affinity, Delivery, Request, Response, StoppedError
from ._runtime import POLL_INTERVAL, Flag, Runtime, process_id
from ._transport import Transport

_MAX_RECONNECTS = 20  # to reach a certain server through a load balancer
_MIN_READ_AHEAD, _MAX_READ_AHEAD = 0.01, 1.0  # seconds; see _latest_events
_MAX_FAILOVER = 1.5  # seconds without a connection after which a subscription is offline, unless the link is slow
_MAX_ELECTION = 0.5  # seconds for which an "offline" from a server is held back, because "online" may follow
_ACCEPT_EVENTS = {"Accept": "text/event-stream"}


@dataclasses.dataclass(frozen=True)
class Event:
    """An event of a subscription.

    kind is "put", "deleted", "expired", "evicted" or "cleared"; for lists "inserted", "replaced" or "removed"; and for
    streams "item". A "reset" is followed by all current elements and then by "ready". A "gap" reports lost items and
    the reason. "offline" and "online" report the availability of the collection or stream.
    """

    of: str  # the subscribed path, such as maps/visits
    kind: str
    key: Any = None
    new: Any = None
    old: Any = None
    at: int | None = None  # position in a list
    value: Any = None  # an item of a stream, or the status
    sender: str = ""  # the node that sent the item; "from" in the HTTP API
    lost: int | None = None  # number of items in a gap; None if unknown
    why: str = ""


def _event(data: Mapping[str, Any]) -> Event:
    known = {field.name: data[field.name] for field in dataclasses.fields(Event) if field.name in data}
    return Event(**{**known, "sender": data.get("from", "")})


def _parse(fields: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the data of an event, an item of the kind "comment", or None for a heartbeat that has only an ID."""
    if "data" in fields:
        data: dict[str, Any] = json.loads(fields["data"])
        return data
    return {"of": "", "kind": "comment", "text": fields[""]} if "" in fields else None


class _ConnectionLostError(ConnectionError):
    """An event stream has failed. Any other OSError comes from the program, such as from a signal handler."""


class _EventReader:
    """Parses the server-sent events of a response."""

    def __init__(
        self, runtime: Runtime, response: Response, max_silence: float, stop: Flag | None = None, comments: bool = False
    ) -> None:
        """With comments, a comment is an event that has a field without a name."""
        self._comments = comments
        self._runtime, self._exchange, self._max_silence, self._stop = runtime, response.exchange, max_silence, stop
        self._fields: dict[str, str] = {}  # of the incomplete event
        self.last_id = ""

    async def next(self, wait: bool = True) -> dict[str, str] | None:
        """Return the fields of the next event, or None at the end. Raise _ConnectionLostError after a failure.

        Without wait, also return None if no complete event has arrived.
        """
        fields = self._fields
        while (line := await self._line(wait)) is not None:
            name, _, value = line.partition(": ")
            if name or (line and self._comments):
                fields[name] = value
            elif not line and ("data" in fields or "id" in fields or "" in fields):
                self._fields, self.last_id = {}, fields.get("id") or self.last_id
                return fields
        return None

    async def _line(self, wait: bool) -> str | None:
        exchange, searched = self._exchange, 0
        if exchange.owner != process_id():  # Reading would steal events from the parent.
            raise _ConnectionLostError("the connection belongs to the parent process")
        while (end := exchange.body.find(b"\n", searched)) < 0:
            searched = len(exchange.body)
            if exchange.done:
                return None
            if wait:
                await self._await_data()
            elif not await self._runtime.wait_sockets({exchange.fileno(): exchange.want}, 0):
                return None
            try:
                exchange.advance()
            except OSError as e:
                raise _ConnectionLostError(str(e)) from e
        line = exchange.body[:end].decode().rstrip("\r")
        del exchange.body[: end + 1]
        return line

    async def _await_data(self) -> None:
        until, interval = time.monotonic() + self._max_silence, POLL_INTERVAL if self._stop else 3600
        wanted = {self._exchange.fileno(): self._exchange.want}
        while not (self._stop and self._stop.is_set()):
            if await self._runtime.wait_sockets(wanted, min(max(until - time.monotonic(), 0), interval)):
                return
            if time.monotonic() >= until:
                raise _ConnectionLostError(f"no heartbeat for {self._max_silence:.2g} s")
        raise StoppedError


async def _latest_events(reader: _EventReader, first: dict[str, Any]) -> AsyncGenerator[dict[str, Any]]:
    """Yield first and the remaining events. Read ahead, so that items are replaced instead of aging in the socket.

    Reading ahead takes at most half of the time, so that a fast stream cannot starve the caller.
    """
    unread, read_at = UnreadEvents(), time.monotonic()

    async def read(wait: bool) -> bool:
        fields = await reader.next(wait)
        if fields and (data := _parse(fields)):
            unread.put(data, len(fields.get("data", "")))
        return fields is not None

    yield first
    try:
        while unread or await read(wait=True):
            now = time.monotonic()
            if now - read_at >= _MIN_READ_AHEAD:
                until, more = now + min(now - read_at, _MAX_READ_AHEAD), True
                while more and not unread.is_full() and time.monotonic() < until:
                    more = await read(wait=False)
                read_at = time.monotonic()
            if unread:
                yield unread.take()
    except _ConnectionLostError:
        while unread:  # The next connection resumes after these events.
            yield unread.take()
        raise


async def _reconnect(transport: Transport, request: Request, previous: Exchange) -> Response:
    """Send a request to the server process of a previous response, or to another one if that is unavailable."""
    cluster, process = transport.cluster, previous.headers.get("mosaik-server")
    affinity = Affinity(cluster.servers.index(previous.server))
    request = dataclasses.replace(request, affinity=affinity, hedge_after=MAX_SILENCE)
    response = await transport.send(request)
    until = time.monotonic() + MAX_SILENCE + cluster.link.allowance()
    for _ in range(_MAX_RECONNECTS):
        exchange = response.exchange
        misdirected = exchange.server is previous.server and exchange.headers.get("mosaik-server") != process
        if not misdirected or time.monotonic() >= until:
            break
        exchange.close()
        response = await transport.send(request)
    return response


async def resumable_events(
    transport: Transport,
    path: str,
    query: dict[str, Any],
    stop: Flag | None = None,
    outages: _Availability | None = None,
) -> AsyncGenerator[dict[str, Any]]:
    """Yield the data of a stream's events, and resume at the next server whenever the connection is lost.

    A connection to a server that has confirmed its quorum starts with an event of the kind "connected". With outages,
    "unreachable" reports that a lost connection was not replaced in time, and "comment" has the text of a comment.

    Only the previous server has the items that a subscriber of a stream misses. So the subscriber returns to a server
    that has ended the response, which a server does when the token expires.
    """
    cluster, headers, backoff = transport.cluster, dict(_ACCEPT_EVENTS), Backoff(immediate=1)
    has_streams = any(of.startswith("streams/") for of in query.get("of", ()))
    ended: Exchange | None = None
    while True:
        previous, ended = ended, None
        report_at = outages.report_at if outages else math.inf
        request = Request("GET", path, query, headers=headers, wait=1, heartbeat=True, stream=True, stop=stop)
        if report_at < math.inf:
            request.timeout = max(report_at - time.monotonic(), POLL_INTERVAL)
        try:
            response = await (_reconnect(transport, request, previous) if previous else transport.send(request))
        except Error as e:
            if not is_temporary(e):
                raise
            remaining = report_at - time.monotonic()
            if remaining <= 0:
                yield {"kind": "unreachable", "why": str(e)}
            else:
                await transport.runtime.sleep(min(backoff.delay(e), remaining))
            continue
        server, connected = response.exchange.server, time.monotonic()
        silence = MAX_SILENCE + cluster.link.allowance()
        reader = _EventReader(transport.runtime, response, silence, stop, comments=outages is not None)
        try:
            yield {"kind": "connected"}
            while fields := await reader.next():
                data = _parse(fields)
                if not data:
                    continue
                if has_streams and "slot" in data:
                    async with contextlib.aclosing(_latest_events(reader, data)) as events:
                        async for event in events:
                            yield event
                else:
                    yield data
            reason = f"{server.url} closed the connection"
            if has_streams and (not previous or time.monotonic() > connected + 1):
                ended = response.exchange
        except _ConnectionLostError as e:
            reason = f"no response from {server.url}: {e}"
        finally:
            response.exchange.close()
        if outages:
            allowance = cluster.link.allowance()
            # After an end, a timeout would lose the items that only that server has.
            outages.lost(MAX_SILENCE + allowance if ended else max(_MAX_FAILOVER, allowance))
        if reader.last_id:
            headers["Last-Event-ID"] = reader.last_id
        if cluster.servers[cluster.current] is server:
            cluster.move_to((cluster.current + 1) % len(cluster.servers))
        if time.monotonic() > connected + 1:
            backoff = Backoff(immediate=1)
        await transport.runtime.sleep(backoff.delay(reason))


class _Availability:
    """Adds the "offline" and "online" events of collections that no server can send, and hides short elections."""

    def __init__(self, of: Sequence[str], changes: bool, requested: bool) -> None:
        """If the events are requested, they also cover a subscription to changes, and an outage at the start."""
        self.collections = [path for path in of if path != "status" and not path.startswith("streams/")]
        # When the failover in progress, or the wait for the first connection, counts as an outage.
        self.report_at = time.monotonic() + _MAX_FAILOVER if requested else math.inf
        self._reported = self.collections if requested or not changes else []  # go offline when no server is reachable
        self._held: dict[str, tuple[float, str]] = {}  # by collection, when its "offline" is due, and the reason
        self._offline: set[str] = set()  # collections whose latest event was "offline"
        self._recovering: set[str] = set()  # those of them that are catching up on the current connection
        self._loading: set[str] = set()  # collections between "reset" and "ready"

    def lost(self, failover: float) -> None:
        """Allow some seconds to replace a lost connection. A connection without a quorum does not restart them."""
        self.report_at = min(self.report_at, time.monotonic() + failover)

    def events(self, data: Mapping[str, Any]) -> Iterator[Event]:
        """Yield the events for an item of resumable_events."""
        kind, path = data["kind"], data.get("of", "")
        if kind == "connected":
            self._recovering, self._held = set(self._offline), {}
        elif kind == "unreachable":
            self.report_at = math.inf
            self._recovering.clear()
            for path in [*self._reported, *self._held]:
                self._held[path] = (0, data["why"])
        elif data.get("text") != "catching up":  # That comment does not prove that the server has a quorum.
            if kind == "offline" and path in self.collections:
                due = min(time.monotonic() + _MAX_ELECTION, self.report_at)
                self._recovering.discard(path)
                self._held.setdefault(path, (due, data["why"]))
            elif kind == "online" and path in self.collections:
                self._held.pop(path, None)
                if path in self._offline:
                    self._recovering.add(path)
            elif kind != "comment":
                if kind == "reset":
                    self._loading.add(path)
                elif kind == "ready":
                    self._loading.discard(path)
                yield _event(data)
            if not self._held:
                self.report_at = math.inf
        for path, (due, why) in list(self._held.items()):
            if path not in self._offline and time.monotonic() >= due:
                self._offline.add(path)
                yield Event(path, "offline", why=why)
        if self._recovering and self._is_current(data):
            for path in sorted(self._recovering - self._loading):
                self._recovering.remove(path)
                self._offline.remove(path)
                yield Event(path, "online")

    def _is_current(self, data: Mapping[str, Any]) -> bool:
        """Report whether an item shows that the missed changes have arrived."""
        return data.get("text") == "caught up" or (data["kind"] == "online" and data["of"] in self._recovering)


async def subscribe(
    transport: Transport, of: Sequence[str], changes: bool, availability: bool = False
) -> AsyncGenerator[Event]:
    """Yield the events of the paths. See Network.follow."""
    tracker, query = _Availability(of, changes, availability), {**parameters(changes=changes), "of": of}
    outages = tracker if tracker.collections else None
    async with contextlib.aclosing(resumable_events(transport, "follow", query, outages=outages)) as events:
        async for data in events:
            for event in tracker.events(data):
                yield event


async def stream_call(transport: Transport, function: str, argument: Any) -> AsyncGenerator[Any]:
    """Call a streaming function once, and yield its items."""
    transport.cluster.token.renew_early()  # The call cannot resume after its token has expired.
    request = Request(
        "POST",
        "functions/" + quoted(function),
        body=transport.encoder.value(argument),
        headers=_ACCEPT_EVENTS,
        delivery=Delivery.ONCE,
        timeout=math.inf,
        wait=math.inf,
        stream=True,
    )
    response = await transport.send(request)
    reader = _EventReader(transport.runtime, response, math.inf)
    try:
        while fields := await reader.next():
            data = json.loads(fields["data"])
            if fields.get("event") == "error":
                raise response_error(200, data["error"])
            yield data
    except _ConnectionLostError as e:
        raise Error("unavailable", f"the connection to {response.exchange.server.url} was lost: {e}", "unknown") from e
    finally:
        response.exchange.close()
